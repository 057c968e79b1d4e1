/* GET /v1/x/gateways: what gateways have reported (gateways/gateway_report.h), as people ask for
 * it: until when did each keep up, and what keeps it from doing so? */
#include "api/console/gateways.h"

#include "api/console/handlers.h"
#include "api/endpoints/common.h"
#include "api/gateways/route_table.h"
#include "base/clock.h"
#include "registry/history/history.h"

void gateways_find(struct api_req *r, struct api_resource *res)
{
    handler_depend(r, res, REG_W_PREFIX, SLICE_LIT(GATEWAY_PREFIX));
    handler_depend(r, res, REG_W_ROUTES, slice_of(NULL, 0));
    res->private_body = true; /* who falls silent writes nothing */
}

/* The member @m of the object @o, which is text; "" if there is none. */
static void gateways_add_text(struct buf *out, struct slice o, const char *name)
{
    struct rj_value v;
    struct slice key;
    if (!rj_parse(o, &v) || v.type != RJ_OBJECT) {
        return;
    }
    struct rj_iter it = rj_iter(&v);
    while (rj_next(&it, &key, &v)) {
        if (slice_is(key, name) && v.type == RJ_STRING) {
            rj_text(&v, out);
        }
    }
}

void gateways_tell_fault(const struct gateway_record *g, int64_t now_ns, struct buf *out)
{
    switch (gateway_record_state(g, now_ns)) {
        case GATEWAY_REFUSED:
            buf_add_str(out, "rejected the new configuration: ");
            gateways_add_text(out, g->raw[REPORT_REFUSED], "Error");
            break;
        case GATEWAY_WAITING:
            buf_add_str(out, "is delaying the new configuration until other gateways have run it");
            break;
        case GATEWAY_SILENT:
            buf_add_str(out, "has not reported for 15 minutes");
            break;
        case GATEWAY_CURRENT:
        case GATEWAY_STATES:
            break;
    }
}

/* Until when it had the newest routes. */
static int64_t gateways_synced_ns(const struct gateway_record *g)
{
    int64_t ns;
    for (int m = REPORT_REFUSED; m <= REPORT_WAITING; m++) {
        if (gateway_record_date(gateway_record_member(g->raw[m], REPORT_SINCE), &ns)) {
            return ns;
        }
    }
    return g->seen_ns;
}

/* So many of the routes it can have, by the index that it runs. */
static uint64_t gateways_count_routes(const struct route_table *t, const struct gateway_record *g)
{
    uint64_t index = 0;
    uint64_t n = 0;
    (void)handler_uint(g->raw[REPORT_INDEX], &index); /* else it has none */
    for (unsigned i = 0; t != NULL && i < t->n; i++) {
        n += !t->routes[i].disabled && t->routes[i].modify_index <= index;
    }
    return n;
}

static void gateways_put(struct json *j,
                         const struct gateway_record *g,
                         const struct route_table *t,
                         int64_t now_ns)
{
    struct buf fault = BUF_INIT;
    gateways_tell_fault(g, now_ns, &fault);
    json_obj(j);
    json_put_str(j, "Name", g->name);
    json_key(j, "Kind");
    json_raw(j, g->raw[REPORT_FORMAT]);
    json_put_cstr(j, "State", gateway_state_names[gateway_record_state(g, now_ns)]);
    json_put_ms(j, "Synced", gateways_synced_ns(g) / 1000000);
    json_put_u64(j, "Routes", gateways_count_routes(t, g));
    json_put_str(j, "Error", buf_slice(&fault));
    json_obj_end(j);
    j->b->failed = j->b->failed || !buf_ok(&fault);
    buf_fini(&fault);
}

void gateways_render(struct api_req *r, struct buf *out)
{
    const int64_t now_ns = clock_wall_ns();
    const bool past = reg_read_is_historical(r->reader); /* they live only now */
    const struct route_table *t = past ? NULL : route_table(r);
    struct json j = json_to(out);
    struct reg_iter it;
    struct gateway_record g;
    unsigned seen = 0;
    const struct acl *as = reg_read_as(r->reader, NULL); /* keys are not what the caller asks for */
    json_arr(&j);
    reg_kvs(r->reader, &it, SLICE_LIT(GATEWAY_PREFIX), slice_of(NULL, 0));
    while (!past && gateway_record_next(&it, &seen, now_ns, &g)) {
        if (acl_may(r->acl, ACL_SERVICE, g.name, ACL_READ)) {
            gateways_put(&j, &g, t, now_ns);
        }
    }
    reg_iter_end(&it);
    (void)reg_read_as(r->reader, as);
    json_arr_end(&j);
    out->failed = out->failed || (t == NULL && !past);
}
