/* GET /v1/routes/gateways, and the number of gateways in each state. */
#include "api/gateways/reports/gateway_report.h"

#include "api/endpoints/common.h"
#include "api/gateways/handlers.h"
#include "api/gateways/reports/gateway_release.h"
#include "base/clock.h"
#include "base/text/json_emit.h"

const char *const gateway_state_names[GATEWAY_STATES] = {"current", "refused", "waiting", "silent",
                                                         "outdated"};

void gateway_reports_count(struct reg_reader *rd, int64_t now_ns, unsigned n[GATEWAY_STATES])
{
    struct job_reports reports;
    struct gateway_record p;
    const struct gateway_due due = gateway_due_of(rd, now_ns);
    memset(n, 0, GATEWAY_STATES * sizeof *n);
    job_reports_begin(&reports, rd, &gateway_jobs, now_ns);
    while (gateway_record_next(&reports, &p)) {
        n[gateway_record_state(&p, due)]++;
    }
    job_reports_end(&reports);
}

void routes_gateways_find(struct api_req *r, struct api_resource *res)
{
    const struct slice prefix = SLICE_LIT(GATEWAY_PREFIX);
    res->index = reg_index(r->reader, REG_W_PREFIX, prefix);
    handler_watch(res, REG_W_PREFIX, prefix);
    res->private_body = true; /* a gateway becomes silent without a write */
}

void routes_gateways_render(struct api_req *r, struct buf *out)
{
    const int64_t now_ns = clock_wall_ns();
    struct json j = json_to(out);
    struct job_reports reports;
    struct gateway_record p;
    const struct acl *as = reg_read_as(r->reader, NULL); /* the caller needs no key:read */
    const struct gateway_due due = gateway_due_of(r->reader, now_ns);
    json_arr(&j);
    job_reports_begin(&reports, r->reader, &gateway_jobs, now_ns);
    while (gateway_record_next(&reports, &p)) {
        if (acl_may(r->acl, ACL_SERVICE, p.name, ACL_READ)) {
            gateway_release_read(r, &p);
            json_emit(&j, "{Name:?,State:?", J(p.name),
                      J(gateway_state_names[gateway_record_state(&p, due)]));
            gateway_record_members(&j, &p);
            json_obj_end(&j);
        } else {
            reg_read_hide(r->reader);
        }
    }
    job_reports_end(&reports);
    json_arr_end(&j);
    (void)reg_read_as(r->reader, as);
}
