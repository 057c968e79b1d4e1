/* PUT /v1/routes/gateways/NAME and ...?release, and what is seen of gateways that poll. */
#include "api/gateways/reports/gateway_write.h"

#include "api/endpoints/common.h"
#include "api/gateways/reports/gateway_record.h"
#include "api/gateways/handlers.h"
#include "base/clock.h"
#include "base/date.h"
#include "base/text/json_emit.h"
#include "base/vector.h"
#include "registry/routes/route_check.h"

/* ---- what is written ---- */

/* What it does not run: refused, or waiting. */
struct newer_in {
    uint64_t index;
    struct slice since;
    struct slice error;
};
struct report_in {
    struct slice format;
    uint64_t index;
    struct slice since;
    const struct newer_in *refused;
    const struct newer_in *waiting;
    struct slice applied; /* the value of that member, or empty */
    bool each_index;
    bool lists_instances;
    const struct polled_indexes *polled; /* or NULL */
    uint64_t replaces;                   /* the ModifyIndex that the key must have; 0: any */
};

static const struct decode_field newer_fields[] = {
    DECODE_FIELD("Index", U64, struct newer_in, index),
    DECODE_FIELD("Since", STR, struct newer_in, since),
    DECODE_FIELD("Error", TEXT, struct newer_in, error),
};
static const struct decode_object newer_object = {
    "GatewayNewer", sizeof(struct newer_in), newer_fields, 3, false, false};
static const struct decode_field report_fields[] = {
    DECODE_FIELD("Format", STR, struct report_in, format),
    DECODE_FIELD("Index", U64, struct report_in, index),
    DECODE_FIELD("Since", STR, struct report_in, since),
    DECODE_SUB("Refused", OBJECT, struct report_in, refused, &newer_object),
    DECODE_SUB("Waiting", OBJECT, struct report_in, waiting, &newer_object),
    /* What GET shows may be sent back. */
    DECODE_SKIP("Name"),
    DECODE_SKIP("State"),
    DECODE_SKIP("Seen"),
    DECODE_SKIP("Released"),
    DECODE_SKIP("Applied"),
};
static const struct decode_object report_object = {
    "GatewayReport", sizeof(struct report_in),
    report_fields,   sizeof report_fields / sizeof report_fields[0],
    false,           false};

/* The report that a key with this value is. */
static bool report_of(const struct reg_kv *stored, struct gateway_record *out)
{
    const struct reg_kv e = {.key = SLICE_LIT(GATEWAY_PREFIX "x"),
                             .value = stored->value,
                             .modify_index = stored->modify_index};
    return gateway_record_read(&e, out);
}

/* The index that a raw member is; 0: there is none. */
static uint64_t report_index(struct slice raw)
{
    return slice_to_u64_or(slice_digits(raw), UINT64_MAX, 0);
}

/* @given, else what the report before says of the same index (@same), else now. */
static int64_t since_of(struct slice given, struct slice same, int64_t now_ns)
{
    int64_t ns;
    return date_parse(given, &ns) == 0 || gateway_record_date(same, &ns) ? ns : now_ns;
}

/* The date in the stored object @o, if that is about @index. */
static struct slice since_at(struct slice o, uint64_t index)
{
    return report_index(gateway_record_member(o, REPORT_INDEX)) == index
               ? gateway_record_member(o, REPORT_SINCE)
               : slice_of(NULL, 0);
}

/* The member @m, unless @in says that there is none. @before: what the key has there now. */
static void put_newer(struct json *j,
                      enum report_member m,
                      const struct newer_in *in,
                      struct slice before,
                      int64_t now_ns)
{
    if (in == NULL) {
        return;
    }
    json_emit(j, "?:{Index:?,Since:?,Error:?}", J(report_members[m]), J(in->index),
              J_DATE(since_of(in->since, since_at(before, in->index), now_ns)),
              J(slice_of(in->error.p,
                         in->error.len < GATEWAY_ERROR_MAX ? in->error.len : GATEWAY_ERROR_MAX)));
}

static void encode_flags(struct json *j, bool reports_each_index, bool lists_instances)
{
    if (reports_each_index) {
        json_emit(j, "?:?", J(REPORT_EACH_INDEX), J_BOOL(true));
    }
    if (lists_instances) {
        json_emit(j, "?:?", J(REPORT_INSTANCES), J_BOOL(true));
    }
}

/* Returns true if @in holds back a change that another updater of the gateway has applied according
 * to @was. A hold of removals has the index 0, because it concerns no change of routes. */
static bool report_waits_for_applied_change(const struct report_in *in,
                                            const struct gateway_record *was)
{
    return in->waiting != NULL && in->index > 0 && in->index < in->waiting->index &&
           was->raw[REPORT_WAITING].len == 0 &&
           report_index(was->raw[REPORT_INDEX]) >= in->waiting->index;
}

/* @stored: the key as it is now; its value may be empty. */
static void encode_report(struct buf *out, const struct report_in *in, const struct reg_kv *stored)
{
    const struct slice before = stored->value;
    const int64_t now_ns = clock_wall_ns();
    struct gateway_record was;
    (void)report_of(stored, &was); /* what is missing stays empty */
    struct json j = json_to(out);
    json_emit(&j, "{Format:?,Index:?,Since:?,Seen:?", J(in->format), J(in->index),
              J_DATE(since_of(in->since, since_at(before, in->index), now_ns)), J_DATE(now_ns));
    encode_flags(&j, in->each_index, in->lists_instances);
    if (in->polled != NULL) {
        json_emit(&j, "?:?,?:?", J(REPORT_ROUTES_INDEX), J(in->polled->routes),
                  J(REPORT_CLUSTERS_INDEX), J(in->polled->clusters));
    }
    put_newer(&j, REPORT_REFUSED, in->refused, was.raw[REPORT_REFUSED], now_ns);
    put_newer(&j, REPORT_WAITING, in->waiting, was.raw[REPORT_WAITING], now_ns);
    if (in->applied.len > 0) {
        json_key(&j, report_members[REPORT_APPLIED]);
        json_raw(&j, in->applied);
    }
    if (in->waiting != NULL && since_at(was.raw[REPORT_WAITING], in->waiting->index).len > 0) {
        json_emit(&j, "?:?", J(REPORT_WAITING_INDEX), J(was.waiting_index));
    }
    if (in->waiting != NULL && was.raw[REPORT_RELEASED].len > 0) {
        json_key(&j, report_members[REPORT_RELEASED]); /* it has not heard of that yet */
        json_raw(&j, was.raw[REPORT_RELEASED]);
    } else if (report_waits_for_applied_change(in, &was)) {
        json_emit(&j, "?:?", J(report_members[REPORT_RELEASED]), J(in->waiting->index));
    }
    json_obj_end(&j);
}

/* The report @before, whose gateway may take what waits. False: nothing does. */
static bool encode_release(struct buf *out, const struct reg_kv *before)
{
    struct gateway_record p;
    struct json j = json_to(out);
    if (!report_of(before, &p) || p.raw[REPORT_WAITING].len == 0) {
        return false;
    }
    p.raw[REPORT_RELEASED] = gateway_record_member(p.raw[REPORT_WAITING], REPORT_INDEX);
    json_obj(&j);
    gateway_record_members(&j, &p);
    encode_flags(&j, p.reports_each_index, p.lists_instances);
    json_emit(&j, "?:?,?:?", J(REPORT_SEEN_INDEX), J(p.seen_index), J(REPORT_WAITING_INDEX),
              J(p.waiting_index));
    json_obj_end(&j);
    return true;
}

/* Deletions of reports that count no more, as many as go with the new one at @key. Returns how many
 * keys there are that count. */
static unsigned clear_forgotten(struct api_req *r,
                                struct slice key,
                                struct reg_txn_op *ops,
                                unsigned *n_ops)
{
    const int64_t now_ns = clock_wall_ns();
    struct reg_iter it;
    struct reg_kv e;
    struct gateway_record p;
    unsigned living = 0;
    reg_kvs(r->reader, &it, SLICE_LIT(GATEWAY_PREFIX), slice_of(NULL, 0));
    for (unsigned seen = 0; seen < 2 * GATEWAYS_MAX && reg_kvs_next(&it, &e); seen++) {
        const bool is_report = gateway_record_read(&e, &p);
        gateway_record_measure(r->reader, &p, now_ns);
        if (!is_report || !gateway_record_forgotten(&p)) {
            living++;
        } else if (*n_ops < REG_TXN_OPS_MAX && !slice_eq(e.key, key)) {
            ops[(*n_ops)++] = (struct reg_txn_op){
                .kind = REG_TXN_KV,
                .kv = {
                    .verb = REG_KV_DELETE_CAS, .key = api_copy(r, e.key), .index = e.modify_index}};
        }
    }
    reg_iter_end(&it);
    return living;
}

/* ---- storing ---- */

struct refusal {
    int status; /* 0: there is none */
    const char *text;
};

/* The command that stores @in as the report of @name; without @in, one that lets go what waits
 * there.
 */
static struct refusal report_command(struct api_req *r,
                                     struct slice name,
                                     const struct report_in *in,
                                     struct buf *cmd)
{
    struct buf *key = api_buf(r);
    struct buf *value = api_buf(r);
    struct reg_txn_op *ops = api_alloc(r, REG_TXN_OPS_MAX * sizeof *ops);
    unsigned n_ops = 1;
    bool good = true;
    struct reg_kv before = {.value = {NULL, 0}};
    buf_add_str(key, GATEWAY_PREFIX);
    buf_add_slice(key, name);
    reg_read_begin(r->reader);
    const struct acl *as = reg_read_as(r->reader, NULL);
    const bool known = reg_kv_find(r->reader, buf_slice(key), &before);
    if (in != NULL) {
        encode_report(value, in, &before);
    } else {
        good = encode_release(value, &before);
    }
    const unsigned living = clear_forgotten(r, buf_slice(key), ops, &n_ops);
    (void)reg_read_as(r->reader, as);
    reg_read_end(r->reader);
    if (!good) {
        return (struct refusal){404, "No gateway with this name has a held change"};
    }
    if (!known && living >= GATEWAYS_MAX) {
        return (struct refusal){507, "The limit of 1024 reporting gateways has been reached"};
    }
    ops[0] = (struct reg_txn_op){
        .kind = REG_TXN_KV,
        .kv = {.verb = REG_KV_SET, .key = buf_slice(key), .value = buf_slice(value)}};
    if (in != NULL && in->replaces != 0) {
        ops[0].kv.verb = REG_KV_CAS;
        ops[0].kv.index = in->replaces;
    }
    reg_command_txn(cmd, &(struct reg_txn){.ops = ops, .n = n_ops});
    cmd->failed = cmd->failed || !buf_ok(key) || !buf_ok(value);
    return (struct refusal){0, NULL};
}

/* ---- PUT ---- */

static void on_stored(struct api_req *r, int status, const struct reg_result *result)
{
    if (status == 0 && result->status == 0 && !result->ok) {
        api_reply_error(r, 409, "A concurrent request changed the gateway reports; try again");
    } else {
        handler_on_true(r, status, result);
    }
}

/* The store is fresh. */
static void store_report(struct api_req *r)
{
    struct buf *cmd = api_buf(r);
    const struct refusal no = report_command(r, r->tail, r->user, cmd);
    if (no.status != 0) {
        api_reply_error(r, no.status, "%s", no.text);
    } else {
        api_propose(r, cmd, on_stored);
    }
}

/* Converts the header X-Rollcall-Applied, "INDEX[,SERVICE...]", to the member Applied. Returns false
 * if it is invalid. */
static bool report_read_applied(struct api_req *r, struct report_in *in)
{
    struct slice rest = api_header(r, "X-Rollcall-Applied");
    if (rest.len == 0) {
        return true;
    }
    uint64_t index;
    const struct slice digits = slice_digits(rest);
    if (rest.len > GATEWAY_APPLIED_MAX || !slice_to_u64(digits, INT64_MAX, &index)) {
        return false;
    }
    struct buf *member = api_buf(r);
    struct json j = json_to(member);
    json_emit(&j, "{Index:?,Except:[", J(index));
    for (size_t at = digits.len, end = 0; at < rest.len; at = end) {
        const char *next = memchr(rest.p + at + 1, ',', rest.len - at - 1);
        end = next != NULL ? (size_t)(next - rest.p) : rest.len;
        if (rest.p[at] != ',') {
            return false;
        }
        json_str(&j, slice_of(rest.p + at + 1, end - at - 1));
    }
    json_emit(&j, "]}");
    in->applied = buf_slice(member);
    return buf_ok(member);
}

void routes_gateway_put(struct api_req *r)
{
    struct errmsg e;
    struct report_in *in = api_alloc(r, sizeof *in);
    if (route_check_name(r->tail, "the gateway's name", GATEWAY_NAME_MAX, &e) != 0) {
        api_reply_error(r, 400, "Invalid report: %s", e.text);
        return;
    }
    if (!api_allowed(r, ACL_SERVICE, r->tail, ACL_WRITE)) {
        return;
    }
    if (api_flag(r, "release")) {
        in = NULL;
    } else if (!handler_decode(r, &report_object, in)) {
        return;
    } else if (route_check_name(in->format, "Format", 32, &e) != 0) {
        api_reply_error(r, 400, "Invalid report: %s", e.text);
        return;
    } else if (!report_read_applied(r, in)) {
        api_reply_error(r, 400,
                        "Invalid report: X-Rollcall-Applied must be INDEX[,SERVICE...], in at most "
                        "%d bytes",
                        GATEWAY_APPLIED_MAX);
        return;
    } else {
        in->each_index = slice_is(api_header(r, "X-Rollcall-Each-Index"), "true");
        in->lists_instances = slice_is(api_header(r, "X-Rollcall-Instances"), "true");
    }
    r->user = in;
    api_await_fresh(r, false, store_report);
}

/* ---- gateways that ask by themselves ---- */

enum { POLL_GAP_S = 10 };

/* Reads the report of @name, inside a read transaction. Returns false if there is none. */
static bool poll_find_report(struct api_req *r, struct slice name, struct gateway_record *out)
{
    struct reg_kv e;
    struct errmsg ignored;
    struct buf *key = api_buf(r);
    buf_add_str(key, GATEWAY_PREFIX);
    buf_add_slice(key, name);
    const struct acl *as = reg_read_as(r->reader, NULL);
    const bool found = route_check_name(name, "", GATEWAY_NAME_MAX, &ignored) == 0 &&
                       reg_kv_find(r->reader, buf_slice(key), &e) && gateway_record_read(&e, out);
    if (found) {
        gateway_record_measure(r->reader, out, clock_wall_ns());
    }
    (void)reg_read_as(r->reader, as);
    return found;
}

uint64_t gateway_poll_routes_index(struct api_req *r, struct slice name)
{
    struct gateway_record report;
    if (!poll_find_report(r, name, &report)) {
        return 0;
    }
    return report.is_polled ? report.polled.routes : gateway_record_index(&report);
}

/* Applies @p to @indexes, which are those of the report @was. Returns true if that is news.
 *
 * A change of routes or splits is stored at once, because a command may wait for it. An Envoy
 * without clusters is starting, and may never get its routes. Only polls for routes create a
 * report and keep it from becoming silent. */
static bool poll_update(struct api_req *r,
                        const struct gateway_poll *p,
                        const struct gateway_record *was,
                        struct polled_indexes *indexes)
{
    if (!p->is_for_clusters) {
        const bool has_changed = indexes->routes != p->runs;
        indexes->routes = p->runs;
        return has_changed || was->age_ms > GATEWAY_PERIOD_S * INT64_C(1000);
    }
    const uint64_t before = indexes->clusters;
    *indexes = (struct polled_indexes){p->runs > 0 ? indexes->routes : 0, p->runs};
    return was->is_polled && before != p->runs &&
           (p->runs == 0 || before < reg_index(r->reader, REG_W_ROUTES, slice_of(NULL, 0)) ||
            was->age_ms > POLL_GAP_S * INT64_C(1000));
}

/* Fills @in for the poll @p, inside a read transaction. Returns false if there is no news. The
 * clusters have the instances and their weights, so a split alone needs no newer routes. */
static bool poll_make_report(struct api_req *r, const struct gateway_poll *p, struct report_in *in)
{
    struct gateway_record was;
    const bool is_known = poll_find_report(r, p->name, &was);
    *in = (struct report_in){.format = p->format, .index = p->runs, .each_index = true};
    was = is_known ? was : (struct gateway_record){.is_polled = false};
    struct polled_indexes *indexes = api_alloc(r, sizeof *indexes);
    *indexes = was.polled;
    if (!poll_update(r, p, &was, indexes)) {
        return false;
    }
    const bool has_routes = indexes->routes >= gateway_last_route_change(r->reader);
    in->index = has_routes ? indexes->clusters : MIN(indexes->routes, indexes->clusters);
    in->lists_instances = true;
    in->polled = indexes;
    in->replaces = was.is_polled ? was.seen_index : 0;
    return true;
}

struct poll_continuation {
    struct gateway_poll poll;
    api_call_fn then;
    void *user; /* the request's filter, which the response still needs */
    unsigned attempts_left;
};

static void on_noted(struct api_req *r, int status, const struct reg_result *result);

static void poll_store(struct api_req *r, struct poll_continuation *kept)
{
    struct report_in in;
    struct buf *cmd = api_buf(r);
    reg_read_begin(r->reader);
    const bool due = poll_make_report(r, &kept->poll, &in);
    reg_read_end(r->reader);
    if (!due || report_command(r, kept->poll.name, &in, cmd).status != 0 ||
        !api_has_capacity(r, cmd)) {
        kept->then(r);
        return;
    }
    r->user = kept;
    api_propose(r, cmd, on_noted);
}

/* The polls for routes and for clusters can change the report at the same time. After any other
 * failure, the gateway gets its response without a report. */
static void on_noted(struct api_req *r, int status, const struct reg_result *result)
{
    struct poll_continuation *kept = r->user;
    r->user = kept->user;
    if (status == 0 && result->status == 0 && !result->ok && --kept->attempts_left > 0) {
        poll_store(r, kept);
    } else {
        kept->then(r);
    }
}

void gateway_poll_note(struct api_req *r, const struct gateway_poll *p, api_call_fn then)
{
    struct errmsg ignored;
    if (route_check_name(p->name, "", GATEWAY_NAME_MAX, &ignored) != 0 ||
        !acl_may(r->acl, ACL_SERVICE, p->name, ACL_WRITE)) {
        then(r);
        return;
    }
    struct poll_continuation *kept = api_alloc(r, sizeof *kept);
    *kept = (struct poll_continuation){*p, then, r->user, .attempts_left = 2};
    poll_store(r, kept);
}
