/* PUT /v1/routes/gateways/NAME and ...?release, and the reports of gateways that poll. */
#include "api/gateways/reports/gateway_write.h"

#include "api/endpoints/common.h"
#include "api/gateways/handlers.h"
#include "api/gateways/reports/gateway_release.h"
#include "base/clock.h"
#include "base/date.h"
#include "base/text/json_emit.h"
#include "base/vector.h"
#include "registry/feature.h"
#include "registry/routes/route_check.h"

/* ---- encoding ---- */

/* The newer routes that a gateway has rejected, or holds back. */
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
    /* A client may send back the result of a GET. */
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

/* Returns true if the stored @object has the member Index with the value @index. */
static bool report_has_index(struct slice object, uint64_t index)
{
    return object.len > 0 && job_report_number(object, "Index", UINT64_MAX, 0) == index;
}

/* Returns the date @given, or else the date in the JSON string @stored, or else the present. */
static int64_t report_since(struct slice given, struct slice stored, int64_t now_ns)
{
    int64_t ns;
    return date_parse(given, &ns) == 0 ||
                   (stored.len > 2 && date_parse(slice_of(stored.p + 1, stored.len - 2), &ns) == 0)
               ? ns
               : now_ns;
}

/* Writes @in as the member @m, unless it is NULL. @stored is the member's previous value. */
static void report_put_newer(struct json *j,
                             enum report_member m,
                             const struct newer_in *in,
                             struct slice stored,
                             int64_t now_ns)
{
    if (in == NULL) {
        return;
    }
    const struct slice since = report_has_index(stored, in->index)
                                   ? gateway_record_member(stored, REPORT_SINCE)
                                   : slice_of(NULL, 0);
    json_emit(j, "?:{Index:?,Since:?,Error:?}", J(report_members[m]), J(in->index),
              J_DATE(report_since(in->since, since, now_ns)),
              J(slice_of(in->error.p, MIN(in->error.len, (size_t)GATEWAY_ERROR_MAX))));
}

/* Returns true if @in holds back a change that another updater of the gateway has applied according
 * to @was. A hold of removals has the index 0, because it concerns no change of routes. */
static bool report_waits_for_applied_change(const struct report_in *in,
                                            const struct gateway_record *was)
{
    return in->index > 0 && in->index < in->waiting->index && was->raw[REPORT_WAITING].len == 0 &&
           gateway_record_index(was) >= in->waiting->index;
}

/* Writes the members that continue the hold of the previous report @was. Without @has_release_keys,
 * the report must also replace a release that the report of another copy has removed. */
static void report_put_hold(struct json *j,
                            const struct report_in *in,
                            const struct gateway_record *was,
                            bool has_release_keys)
{
    if (report_has_index(was->raw[REPORT_WAITING], in->waiting->index)) {
        json_emit(j, "?:?", J(REPORT_WAITING_INDEX), J(was->waiting_index));
    }
    if (has_release_keys && was->raw[REPORT_WAITING].len > 0) {
        json_emit(j, "?:?", J(REPORT_HOLD_INDEX), J(was->hold_index));
    }
    if (was->raw[REPORT_RELEASED].len > 0) { /* from before FEATURE_RELEASE_KEYS */
        json_emit(j, "?:?", J(report_members[REPORT_RELEASED]), J_RAW(was->raw[REPORT_RELEASED]));
    } else if (!has_release_keys && report_waits_for_applied_change(in, was)) {
        json_emit(j, "?:?", J(report_members[REPORT_RELEASED]), J(in->waiting->index));
    }
}

static void report_encode_value(struct buf *out,
                                const struct report_in *in,
                                const struct gateway_record *was,
                                bool has_release_keys)
{
    const int64_t now_ns = clock_wall_ns();
    const struct slice since =
        gateway_record_index(was) == in->index ? was->raw[REPORT_SINCE] : slice_of(NULL, 0);
    struct json j = json_to(out);
    json_emit(&j, "{Format:?,Index:?,Since:?,Seen:?", J(in->format), J(in->index),
              J_DATE(report_since(in->since, since, now_ns)), J_DATE(now_ns));
    gateway_record_flags(&j, in->each_index, in->lists_instances);
    if (in->polled != NULL) {
        json_emit(&j, "?:?,?:?", J(REPORT_ROUTES_INDEX), J(in->polled->routes),
                  J(REPORT_CLUSTERS_INDEX), J(in->polled->clusters));
    }
    report_put_newer(&j, REPORT_REFUSED, in->refused, was->raw[REPORT_REFUSED], now_ns);
    report_put_newer(&j, REPORT_WAITING, in->waiting, was->raw[REPORT_WAITING], now_ns);
    if (in->applied.len > 0) {
        json_emit(&j, "?:?", J(report_members[REPORT_APPLIED]), J_RAW(in->applied));
    }
    if (in->waiting != NULL) {
        report_put_hold(&j, in, was, has_release_keys);
    }
    json_obj_end(&j);
}

/* Appends the command that stores @in for @name. Returns false if there are too many gateways. */
static bool report_command(struct api_req *r,
                           struct slice name,
                           const struct report_in *in,
                           struct buf *command)
{
    struct gateway_record was;
    struct buf *value = api_buf(r);
    const struct job_write write = {&gateway_jobs, name, value, .cas_index = in->replaces};
    reg_read_begin(r->reader);
    const struct acl *caller = reg_read_as(r->reader, NULL);
    (void)gateway_record_find(r->reader, name, &was); /* a first report continues an empty one */
    report_encode_value(value, in, &was,
                        reg_reader_feature_version(r->reader) >= FEATURE_RELEASE_KEYS);
    const bool fits = job_report_command(r, &write, command);
    (void)reg_read_as(r->reader, caller);
    reg_read_end(r->reader);
    return fits;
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
    struct buf *command = api_buf(r);
    if (report_command(r, r->tail, r->user, command)) {
        api_propose(r, command, on_stored);
    } else {
        api_reply_error(r, 507, "The limit of %d reporting gateways has been reached",
                        GATEWAYS_MAX);
    }
}

/* The store is fresh. */
static void report_release_hold(struct api_req *r)
{
    struct gateway_record held;
    struct buf *command = api_buf(r);
    reg_read_begin(r->reader);
    const struct acl *caller = reg_read_as(r->reader, NULL);
    const bool has_hold =
        gateway_record_find(r->reader, r->tail, &held) && held.raw[REPORT_WAITING].len > 0;
    if (has_hold) {
        gateway_release_command(r, held, command);
    }
    (void)reg_read_as(r->reader, caller);
    reg_read_end(r->reader);
    if (has_hold) {
        api_propose(r, command, on_stored);
    } else {
        api_reply_error(r, 404, "No gateway with this name has a held change");
    }
}

/* Converts the header X-Rollcall-Applied, "INDEX[,SERVICE...]", to the member Applied. Returns
 * false if it is invalid. */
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
        api_await_fresh(r, false, report_release_hold);
        return;
    }
    if (!handler_decode(r, &report_object, in)) {
        return;
    }
    if (route_check_name(in->format, "Format", 32, &e) != 0) {
        api_reply_error(r, 400, "Invalid report: %s", e.text);
        return;
    }
    if (!report_read_applied(r, in)) {
        api_reply_error(r, 400,
                        "Invalid report: X-Rollcall-Applied must be INDEX[,SERVICE...], in at most "
                        "%d bytes",
                        GATEWAY_APPLIED_MAX);
        return;
    }
    in->each_index = slice_is(api_header(r, "X-Rollcall-Each-Index"), "true");
    in->lists_instances = slice_is(api_header(r, "X-Rollcall-Instances"), "true");
    r->user = in;
    api_await_fresh(r, false, store_report);
}

/* ---- gateways that poll ---- */

enum { POLL_GAP_S = 10 };

/* Reads the report of @name, inside a read transaction. Returns false if there is none. */
static bool poll_find_report(struct api_req *r, struct slice name, struct gateway_record *out)
{
    struct errmsg ignored;
    const struct acl *as = reg_read_as(r->reader, NULL);
    const bool found = route_check_name(name, "", GATEWAY_NAME_MAX, &ignored) == 0 &&
                       gateway_record_find(r->reader, name, out);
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
    if (!due || !report_command(r, kept->poll.name, &in, cmd) || !api_has_capacity(r, cmd)) {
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
