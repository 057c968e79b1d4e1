/* GET /v1/x/explain: a verdict for each instance, then words for those that are shown, the ones
 * that fall out first before the others. */
#include "api/explain/explain.h"

#include <stdlib.h>

#include "api/console/handlers.h"
#include "api/console/health/health_request.h"
#include "api/console/location.h"
#include "api/endpoints/common.h"
#include "api/explain/deregistered.h"
#include "api/gateways/gateway_record.h"
#include "api/gateways/route_render.h"
#include "base/net/http_client.h"
#include "base/text/json.h"
#include "registry/acl/visibility.h"

enum {
    SHOWN = 200, /* instances in an answer, unless ?limit= says otherwise */
    SHOWN_MAX = 10000,
    TAGS_SHOWN = 100,
    GONE_MS = 3600 * 1000 /* who went longer ago was not taken away by mistake */
};

static const char *const as_names[] = {"http", "dns", "gateway"};

/* ---- what is asked ---- */

/* What is wrong with the parameters, or NULL. */
static const char *explain_parse(struct api_req *r, struct explain *x)
{
    struct slice as = {NULL, 0};
    struct slice gateway;
    *x = (struct explain){.r = r, .format = SLICE_LIT("nginx")};
    if (!api_param(r, "service", &x->service) || x->service.len == 0) {
        return "Missing ?service: specify the name of the service";
    }
    (void)api_param(r, "tag", &x->tag); /* else any */
    if (api_param(r, "as", &as) && as.len > 0) {
        while (x->as < EXPLAIN_GATEWAY && !slice_is(as, as_names[x->as])) {
            x->as++;
        }
        if (!slice_is(as, as_names[x->as])) {
            return "Invalid value for ?as: must be http, dns or gateway";
        }
    }
    if (api_param(r, "gateway", &gateway) && gateway.len > 0 && !explain_gateway(x, gateway)) {
        return "Invalid value for ?gateway: must be the name of a gateway that has reported, or a "
               "format of /v1/routes/render/";
    }
    x->only_passing = x->as != EXPLAIN_DNS || r->server->dns_only_passing;
    return route_render_fault(r);
}

void explain_find(struct api_req *r, struct api_resource *res)
{
    const struct slice gateways = SLICE_LIT(GATEWAY_PREFIX);
    struct explain x;
    struct reg_iter it;
    struct reg_service any;
    const char *fault = explain_parse(r, &x);
    struct slice accessor;
    if (fault != NULL) {
        res->status = 400;
        res->error = fault;
        return;
    }
    if (!api_find_allowed(res, api_denial(r, ACL_SERVICE, x.service, ACL_READ)) ||
        (api_param(r, "accessor", &accessor) && accessor.len > 0 &&
         !api_find_allowed(res, api_denial(r, ACL_ACL, slice_of(NULL, 0), ACL_READ)))) {
        return;
    }
    handler_depend(r, res, REG_W_SERVICE, x.service);
    if (x.as == EXPLAIN_GATEWAY) {
        handler_depend(r, res, REG_W_ROUTE_USE, slice_of(NULL, 0));
        handler_depend(r, res, REG_W_PREFIX, gateways);
    }
    res->private_body = true; /* whose rights it is about, and who falls silent, has no index */
    reg_instances(r->reader, &it, x.service);
    const bool exists = reg_instances_next_on_any_node(&it, &any); /* as in catalog/services */
    reg_iter_end(&it);
    res->is_long = true; /* for who is gone */
    if (!api_is_long_read(r)) {
        return;
    }
    if (!exists) {
        res->status = 404;
        res->error = explain_absence(&x);
        res->missing = true;
    } else if (!explain_rights(&x)) {
        res->status = 404;
        res->error = "No token with this accessor ID exists";
    }
}

/* ---- the answer ---- */

struct explain_row {
    struct slice node, id;
    enum explain_stage stage;
};

struct explain_rows {
    struct buf *list; /* struct explain_row */
    unsigned n;
    unsigned left[STAGES + 1]; /* so many have passed this stage */
};

static void explain_gather(struct explain *x, struct explain_rows *rows)
{
    struct reg_iter it;
    struct reg_service s;
    reg_instances(x->r->reader, &it, x->service);
    while (reg_instances_next(&it, &s)) {
        const struct explain_row row = {s.node, s.id, explain_judge(x, &s)};
        for (unsigned i = 0; i < (unsigned)row.stage; i++) {
            rows->left[i]++;
        }
        buf_add(rows->list, &row, sizeof row);
        rows->n++;
    }
    reg_iter_end(&it);
}

/* The first to fall out first; then by node and id, as they were gathered. */
static int explain_cmp(const void *a, const void *b)
{
    const struct explain_row *x = a;
    const struct explain_row *y = b;
    const int by_node = slice_cmp(x->node, y->node);
    return x->stage != y->stage ? (int)x->stage - (int)y->stage
           : by_node != 0       ? by_node
                                : slice_cmp(x->id, y->id);
}

/* What the stage is called, and what it means to fall out there; NULL: this answer has it not. */
static const char *explain_stage_name(const struct explain *x,
                                      enum explain_stage stage,
                                      const char **otherwise)
{
    static const struct {
        const char *name, *otherwise;
    } rows[STAGES] = {
        [STAGE_REGISTERED] = {"registered", ""},
        [STAGE_ALIVE] = {"node alive", "node unreachable"},
        [STAGE_MAINTENANCE] = {"not in maintenance", "in maintenance"},
        [STAGE_CHECKS] = {"checks passing", "check failing"},
        [STAGE_TAG] = {"any tag", "tag missing"},
        [STAGE_SEEN] = {"allowed by ACLs", "denied by ACLs"},
        [STAGE_TOLD] = {"valid address", "no valid address"},
        [STAGE_ROUTE] = {"usable route", "no usable route"},
        [STAGE_GATEWAY] = {"gateways updated", "gateway out of date"},
    };
    const bool has = stage < STAGE_SEEN || (stage == STAGE_SEEN && x->as != EXPLAIN_GATEWAY) ||
                     (stage == STAGE_SEEN && x->judges_rights) ||
                     (stage == STAGE_TOLD && x->as != EXPLAIN_HTTP) ||
                     (stage > STAGE_TOLD && x->as == EXPLAIN_GATEWAY);
    *otherwise = rows[stage].otherwise;
    return has ? rows[stage].name : NULL;
}

/* The place of @stage among those that the answer has. */
static unsigned explain_stage_at(const struct explain *x, enum explain_stage stage)
{
    const char *ignored;
    unsigned at = 0;
    for (int i = 0; i < (int)stage; i++) {
        at += explain_stage_name(x, (enum explain_stage)i, &ignored) != NULL;
    }
    return at;
}

static void explain_put_stages(const struct explain *x,
                               struct json *j,
                               const struct explain_rows *rows)
{
    json_key(j, "Stages");
    json_arr(j);
    for (int i = 0; i < STAGES; i++) {
        const char *otherwise;
        const char *name = explain_stage_name(x, (enum explain_stage)i, &otherwise);
        if (name == NULL) {
            continue;
        }
        struct buf *text = api_buf(x->r);
        buf_add_str(text, i == STAGE_TAG && x->tag.len > 0 ? "tag " : name);
        buf_add_slice(text, i == STAGE_TAG ? x->tag : slice_of(NULL, 0));
        json_obj(j);
        json_put_str(j, "Name", buf_slice(text));
        json_put_cstr(j, "Else", otherwise);
        json_put_u64(j, "Left", rows->left[i]);
        json_obj_end(j);
    }
    json_arr_end(j);
}

static void explain_put_place(struct explain *x, struct json *j, const struct reg_service *s)
{
    struct buf *text = api_buf(x->r);
    struct reg_node node;
    if (reg_node_find(x->r->reader, s->node, &node)) { /* else it is not shown */
        location_address(text, s, &node);
    }
    json_put_str(j, "Address", buf_slice(text));
}

static void explain_put_instance(struct explain *x, struct json *j, const struct explain_row *row)
{
    struct reg_service s;
    struct explain_reason reason;
    if (!reg_service_find(x->r->reader, row->node, row->id, &s)) {
        return; /* within the same bracket it was there */
    }
    explain_tell(x, &s, row->stage, &reason);
    json_obj(j);
    json_put_str(j, "ID", s.id);
    json_put_str(j, "Node", s.node);
    explain_put_place(x, j, &s);
    json_put_bool(j, "In", row->stage == STAGES);
    json_put_u64(j, "Stage", explain_stage_at(x, row->stage));
    json_put_cstr(j, "State", reg_state_name(reason.state));
    json_put_str(j, "Why", buf_slice(reason.why));
    json_put_str(j, "By", buf_slice(reason.by));
    json_put_str(j, "Fix", buf_slice(reason.remedy.text));
    json_put_str(j, "Command", buf_slice(reason.remedy.command));
    json_put_ms(j, "Since", reason.since_ms);
    json_obj_end(j);
}

/* What the client would ask. */
static void explain_put_ask(const struct explain *x, struct json *j)
{
    struct api_req *r = x->r;
    struct buf *ask = api_buf(r);
    struct buf *path = api_buf(r);
    if (x->as == EXPLAIN_DNS) {
        struct buf *name = api_buf(r);
        buf_add_slice(name, x->tag);
        buf_add_str(name, x->tag.len > 0 ? "." : "");
        buf_add_slice(name, x->service);
        buf_printf(name, ".service.%s", r->server->domain);
        buf_printf(ask, "dig @%s -p %u ",
                   r->server->here.dns == NULL ? "127.0.0.1" : r->server->here.dns,
                   (unsigned)r->server->dns_port);
        remedy_word(ask, buf_slice(name));
        buf_add_str(ask, " SRV");
    } else {
        buf_add_str(path, x->as == EXPLAIN_HTTP ? "/v1/health/service/" : "/v1/routes/render/");
        http_escape_path(path, x->as == EXPLAIN_HTTP ? x->service : x->format);
        buf_add_str(path, x->as == EXPLAIN_HTTP ? "?passing" : "?endpoints=inline&service=");
        if (x->as == EXPLAIN_GATEWAY) {
            http_escape_query(path, x->service);
        } else if (x->tag.len > 0) {
            buf_add_str(path, "&tag=");
            http_escape_query(path, x->tag);
        }
        buf_add_char(path, '\0');
        remedy_curl(r, ask, NULL, buf_ok(path) ? path->p : "");
    }
    json_put_str(j, "Ask", buf_slice(ask));
}

/* Not every answer by DNS has all that are in it. */
static void explain_put_note(const struct explain *x, struct json *j, unsigned in)
{
    const struct api_server *server = x->r->server;
    struct buf *text = api_buf(x->r);
    if (x->as == EXPLAIN_DNS && server->dns_addresses != 0 && in > server->dns_addresses) {
        buf_printf(text,
                   "A response contains at most %u addresses, in random order (a_record_limit). ",
                   server->dns_addresses);
    }
    if (x->as == EXPLAIN_DNS && server->dns_udp_answers != 0 && in > server->dns_udp_answers) {
        buf_printf(text,
                   "Clients without EDNS receive %u records over UDP, in random order "
                   "(udp_answer_limit). This limit does not apply over TCP.",
                   server->dns_udp_answers);
    }
    json_put_str(j, "Note", buf_slice(text));
}

/* Who was taken off the list of late: an answer that is short of them looks complete. */
static void explain_put_gone(const struct explain *x, struct json *j)
{
    struct buf *undo = api_buf(x->r);
    struct deregistered gone;
    deregistered_find(x->r, x->service, request_time_ms(x->r) - GONE_MS, &gone);
    if (gone.n > 0 && !slice_ieq(x->service, SLICE_LIT("consul"))) { /* the leader manages these */
        deregistered_undo_command(&gone, x->service, undo);
    }
    json_key(j, "Gone");
    deregistered_write(&gone, j);
    json_put_u64(j, "GoneTotal", gone.total);
    json_put_str(j, "Undo", buf_slice(undo));
}

static int explain_cmp_tags(const void *a, const void *b)
{
    return slice_cmp(*(const struct slice *)a, *(const struct slice *)b);
}

/* Those that one may ask for, each once. */
static void explain_put_tags(const struct explain *x, struct json *j)
{
    struct slice tags[TAGS_SHOWN];
    unsigned n = 0;
    struct reg_iter it;
    struct reg_service s;
    reg_instances(x->r->reader, &it, x->service);
    while (n < TAGS_SHOWN && reg_instances_next(&it, &s)) {
        struct rd tag = reg_list_iter(s.tags);
        while (n < TAGS_SHOWN && reg_list_next(&tag, &tags[n])) {
            unsigned same = 0;
            while (same < n && !slice_eq(tags[same], tags[n])) {
                same++;
            }
            n += same == n;
        }
    }
    reg_iter_end(&it);
    qsort(tags, n, sizeof *tags, explain_cmp_tags);
    json_key(j, "Tags");
    json_arr(j);
    for (unsigned i = 0; i < n; i++) {
        json_str(j, tags[i]);
    }
    json_arr_end(j);
}

static unsigned explain_limit(const struct api_req *r)
{
    struct slice v;
    uint64_t n;
    return api_param(r, "limit", &v) && v.len > 0 && handler_uint(v, &n)
               ? (unsigned)(n < SHOWN_MAX ? n : SHOWN_MAX)
               : SHOWN;
}

void explain_render(struct api_req *r, struct buf *out)
{
    struct explain x;
    struct explain_rows rows = {.list = api_buf(r)};
    struct json j = json_to(out);
    (void)explain_parse(r, &x); /* find has refused what is wrong */
    (void)explain_rights(&x);
    if (x.as == EXPLAIN_GATEWAY) {
        explain_gateways(&x);
    }
    explain_gather(&x, &rows);
    struct explain_row *row = (struct explain_row *)(void *)rows.list->p;
    out->failed = out->failed || !buf_ok(rows.list);
    if (rows.n > 1 && buf_ok(rows.list)) {
        qsort(row, rows.n, sizeof *row, explain_cmp);
    }
    json_obj(&j);
    json_put_str(&j, "Service", x.service);
    json_put_cstr(&j, "As", as_names[x.as]);
    json_put_u64(&j, "In", rows.left[STAGES - 1]);
    json_put_u64(&j, "Total", rows.n);
    explain_put_ask(&x, &j);
    explain_put_note(&x, &j, rows.left[STAGES - 1]);
    explain_put_tags(&x, &j);
    explain_put_gone(&x, &j);
    explain_put_stages(&x, &j, &rows);
    json_key(&j, "Instances");
    json_arr(&j);
    for (unsigned i = 0; i < rows.n && i < explain_limit(r) && buf_ok(out); i++) {
        explain_put_instance(&x, &j, &row[i]);
    }
    json_arr_end(&j);
    json_obj_end(&j);
}
