/* GET /v1/x/gateways: when each gateway last had the newest routes, and why it lacks them now.
 * The data comes from the gateways' reports (api/gateways/reports/gateway_report.h). */
#include "api/console/gateways.h"

#include "api/console/handlers.h"
#include "api/console/health/health_request.h"
#include "api/endpoints/common.h"
#include "api/gateways/route_table.h"
#include "base/clock.h"
#include "base/text/json_emit.h"
#include "registry/history/history.h"

unsigned gateways_visible(struct api_req *r, struct gateway_record **out)
{
    const int64_t now_ns = request_time_ms(r) * 1000000;
    struct buf *list = api_buf(r);
    struct gateway_record gateway;
    struct job_reports reports;
    /* A report is stored as a key, but needs service:read on the gateway's name instead. */
    const struct acl *acl = reg_read_as(r->reader, NULL);
    job_reports_begin(&reports, r->reader, &gateway_jobs, now_ns);
    while (gateway_record_next(&reports, &gateway)) {
        if (acl_may(r->acl, ACL_SERVICE, gateway.name, ACL_READ)) {
            buf_add(list, &gateway, sizeof gateway);
        }
    }
    job_reports_end(&reports);
    (void)reg_read_as(r->reader, acl);
    *out = (void *)list->p;
    return (unsigned)(list->len / sizeof gateway);
}

const char *gateways_problem(struct api_req *r,
                             const struct gateway_record *gateway,
                             enum gateway_state state)
{
    struct buf *text = api_buf(r);
    gateway_record_explain(text, gateway, state);
    return handler_printf(r, "%.*s", SLICE_ARGS(buf_slice(text)));
}

void gateways_find(struct api_req *r, struct api_resource *res)
{
    handler_depend(r, res, REG_W_PREFIX, SLICE_LIT(GATEWAY_PREFIX));
    handler_depend(r, res, REG_W_ROUTES, slice_of(NULL, 0));
    res->private_body = true; /* a gateway becomes silent without a write */
}

/* Returns the last time at which the gateway had the newest routes. */
static int64_t synced_ns(const struct gateway_record *gateway)
{
    int64_t ns;
    for (int member = REPORT_REFUSED; member <= REPORT_WAITING; member++) {
        if (job_report_date(gateway->raw[member], "Since", &ns)) {
            return ns;
        }
    }
    return gateway->seen_ns;
}

/* Counts the enabled routes that have not changed since the index that the gateway runs. */
static uint64_t count_gateway_routes(const struct route_table *table,
                                     const struct gateway_record *gateway)
{
    const uint64_t index = gateway_record_index(gateway);
    uint64_t n = 0;
    for (unsigned i = 0; i < table->n; i++) {
        n += !table->routes[i].disabled && table->routes[i].modify_index <= index;
    }
    return n;
}

void gateways_render(struct api_req *r, struct buf *out)
{
    const bool historical = reg_read_is_historical(r->reader); /* only the present is known */
    const struct route_table *table = historical ? NULL : route_table(r);
    struct gateway_record *gateways;
    const unsigned n = table != NULL ? gateways_visible(r, &gateways) : 0;
    const struct gateway_due due =
        n > 0 ? gateway_due_of(r->reader, clock_wall_ns()) : (struct gateway_due){0};
    struct json j = json_to(out);
    json_arr(&j);
    for (unsigned i = 0; i < n; i++) {
        const enum gateway_state state = gateway_record_state(&gateways[i], due);
        json_emit(&j, "{Name:?,Kind:?,State:?", J(gateways[i].name),
                  J_RAW(gateways[i].raw[REPORT_FORMAT]), J(gateway_state_names[state]));
        json_emit(&j, "Synced:?,Routes:?,Error:?}", J_TIME_MS(synced_ns(&gateways[i]) / 1000000),
                  J(count_gateway_routes(table, &gateways[i])),
                  J(gateways_problem(r, &gateways[i], state)));
    }
    json_arr_end(&j);
    out->failed = out->failed || (table == NULL && !historical);
}
