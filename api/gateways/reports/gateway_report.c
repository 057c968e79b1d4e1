/* GET /v1/routes/gateways, and the numbers of it. */
#include "api/gateways/reports/gateway_report.h"

#include "api/endpoints/common.h"
#include "api/gateways/reports/gateway_record.h"
#include "api/gateways/handlers.h"
#include "base/clock.h"
#include "base/text/json_emit.h"

const char *const gateway_state_names[GATEWAY_STATES] = {"current", "refused", "waiting", "silent",
                                                         "outdated"};

void gateway_reports_count(struct reg_reader *rd, int64_t now_ns, unsigned n[GATEWAY_STATES])
{
    struct reg_iter it;
    struct gateway_record p;
    unsigned seen = 0;
    const struct gateway_due due = gateway_due_of(rd, now_ns);
    memset(n, 0, GATEWAY_STATES * sizeof *n);
    reg_kvs(rd, &it, SLICE_LIT(GATEWAY_PREFIX), slice_of(NULL, 0));
    while (gateway_record_next(&it, &seen, now_ns, &p)) {
        n[gateway_record_state(&p, due)]++;
    }
    reg_iter_end(&it);
}

void routes_gateways_find(struct api_req *r, struct api_resource *res)
{
    const struct slice prefix = SLICE_LIT(GATEWAY_PREFIX);
    res->index = reg_index(r->reader, REG_W_PREFIX, prefix);
    handler_watch(res, REG_W_PREFIX, prefix);
    res->private_body = true; /* who falls silent writes nothing */
}

void routes_gateways_render(struct api_req *r, struct buf *out)
{
    const int64_t now_ns = clock_wall_ns();
    struct json j = json_to(out);
    struct reg_iter it;
    struct gateway_record p;
    unsigned seen = 0;
    const struct acl *as = reg_read_as(r->reader, NULL); /* keys are not what the caller asks for */
    const struct gateway_due due = gateway_due_of(r->reader, now_ns);
    json_arr(&j);
    reg_kvs(r->reader, &it, SLICE_LIT(GATEWAY_PREFIX), slice_of(NULL, 0));
    while (gateway_record_next(&it, &seen, now_ns, &p)) {
        if (acl_may(r->acl, ACL_SERVICE, p.name, ACL_READ)) {
            json_emit(&j, "{Name:?,State:?", J(p.name),
                      J(gateway_state_names[gateway_record_state(&p, due)]));
            gateway_record_members(&j, &p);
            json_obj_end(&j);
        } else {
            reg_read_hide(r->reader);
        }
    }
    reg_iter_end(&it);
    json_arr_end(&j);
    (void)reg_read_as(r->reader, as);
}
