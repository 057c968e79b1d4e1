/* x/overview: the unhealthy services and nodes, and a summary of all other services.
 *
 * The response stays small for any catalog: it has full rows for the worst services, four values
 * for each of many others, and totals for the rest. */
#include <math.h>
#include <stdlib.h>

#include "api/console/consumers.h"
#include "api/console/failure_groups.h"
#include "api/console/handlers.h"
#include "api/console/health/health_request.h"
#include "api/console/last_recovery.h"
#include "api/console/listing.h"
#include "api/console/service_cause.h"
#include "api/console/service_outage.h"
#include "api/console/service_row.h"
#include "api/endpoints/common.h"
#include "api/gateways/route_table.h"
#include "api/kubernetes/outdated_syncs.h"
#include "base/clock.h"
#include "base/log/metrics.h"
#include "base/text/json_emit.h"
#include "registry/history/history.h"
#include "registry/zones/zone.h"

enum { UNHEALTHY_MAX = 100, UNHEALTHY_MARKS = 64, SUMMARIES_MAX = 1200 };

void console_overview_find(struct api_req *r, struct api_resource *res)
{
    (void)health_request_find_rough(r, res); /* @res reports a failure */
    health_request_scans_all(r, res);
    handler_depend(r, res, REG_W_ROUTE_USE, slice_of(NULL, 0)); /* screens follow splits by it */
    res->keep_ms = 1000; /* grace periods, lookups and metrics change without a write */
}

/* ---- unhealthy services and nodes ---- */

struct unhealthy {
    const struct view *view;
    const struct health_service *cause; /* NULL if there is none among the listed services */
    struct failure_group group;
};

/* Write the services whose cause is @cause, each followed by its own dependents. Causes form no
 * cycles, so the depth is at most UNHEALTHY_MAX. */
static void put_caused_by(struct api_req *r,
                          struct json *j,
                          const struct unhealthy *rows,
                          uint32_t n,
                          const struct health_service *cause)
{
    for (uint32_t i = 0; i < n; i++) {
        if (rows[i].cause == cause) {
            json_obj(j);
            service_put_members(r, j, rows[i].view, UNHEALTHY_MARKS);
            if (rows[i].group.kind != NULL) {
                json_emit(j, "Group:{Kind:?,Name:?}", J(rows[i].group.kind), J(rows[i].group.name));
            }
            json_obj_end(j);
            put_caused_by(r, j, rows, n, rows[i].view->service);
        }
    }
}

/* Returns the number of unhealthy services. */
static uint32_t put_unhealthy_services(struct api_req *r,
                                       struct json *j,
                                       const struct view *views,
                                       uint32_t n)
{
    const int64_t now_ms = request_time_ms(r);
    struct unhealthy rows[UNHEALTHY_MAX];
    const struct view *listed_views[UNHEALTHY_MAX];
    uint32_t listed = 0;
    uint32_t total = 0;
    const struct health_snapshot *snapshot = health_request_snapshot(r);
    struct view departed[UNHEALTHY_MAX + 1];
    /* The list is limited, so it begins with the registered services that are unavailable. */
    for (uint32_t i = 0; i < n; i++) {
        if (service_outage_of(r, &views[i]).is_unavailable && total++ < UNHEALTHY_MAX) {
            listed_views[listed++] = &views[i];
        }
    }
    for (uint32_t i = 0; i < snapshot->n_departures; i++) {
        if (service_outage_of_departure(r, &snapshot->departures[i], &departed[listed]) &&
            total++ < UNHEALTHY_MAX) {
            listed_views[listed] = &departed[listed];
            listed++;
        }
    }
    for (uint32_t i = 0; i < n; i++) {
        if (service_is_unhealthy(r, &views[i], now_ms) &&
            !service_outage_of(r, &views[i]).is_unavailable && total++ < UNHEALTHY_MAX) {
            listed_views[listed++] = &views[i];
        }
    }
    const struct failure_group *groups = failure_groups_find(r, views, n, listed_views, listed);
    for (uint32_t i = 0; i < listed; i++) {
        rows[i] = (struct unhealthy){.view = listed_views[i], .group = groups[i]};
        const struct health_service *cause = service_cause(r, rows[i].view);
        for (uint32_t k = 0; k < listed; k++) {
            rows[i].cause = listed_views[k]->service == cause ? cause : rows[i].cause;
        }
    }
    json_arr_member(j, "Needs");
    put_caused_by(r, j, rows, listed, NULL);
    json_emit(j, "],NeedsTotal:?", J(total));
    return total;
}

/* Returns the number of unhealthy nodes. */
static uint32_t put_unhealthy_nodes(struct api_req *r, struct json *j)
{
    const struct health_service *nodes = health_request_snapshot(r)->nodes;
    uint32_t total = 0;
    json_arr_member(j, "UnhealthyNodes");
    for (const struct health_instance *x = nodes->instances; x < nodes->instances + nodes->n; x++) {
        const struct slice name = health_instance_node(nodes, x);
        if (x->state != REG_IS_MAINTAINED && acl_may(r->acl, ACL_NODE, name, ACL_READ) &&
            total++ < UNHEALTHY_MAX) {
            struct reg_node node;
            const struct slice zone =
                reg_node_find(r->reader, name, &node) ? zone_of_node(&node) : slice_of(NULL, 0);
            json_emit(j, "{Node:?,Zone:?,State:?,Why:?,Since:?}", J(name), J(zone),
                      J(reg_state_name(x->state)), J(health_instance_reason(nodes, x)),
                      J_TIME_MS(health_instance_since(r->reader, x)));
        }
    }
    json_emit(j, "],UnhealthyNodesTotal:?", J(total));
    return total;
}

/* ---- all services ---- */

static void put_summaries(struct json *j, const struct view *views, uint32_t n)
{
    json_arr_member(j, "Roll");
    for (uint32_t i = 0; i < n && i < SUMMARIES_MAX; i++) {
        json_emit(j, "[?,?,?,?]", J(views[i].service->name), J(views[i].state), J(views[i].healthy),
                  J(views[i].total));
    }
    json_arr_end(j);
}

/* Write the most recent recovery. A historical snapshot is rough, so it has null. */
static void put_last_recovery(struct api_req *r,
                              struct json *j,
                              const struct view *views,
                              uint32_t n)
{
    const struct recovery last = last_recovery(r, views, reg_read_is_historical(r->reader) ? 0 : n);
    json_key(j, "Last");
    if (last.service == NULL) {
        json_nil(j);
    } else {
        json_emit(j, "{Service:?,Ended:?}", J(last.service->name),
                  J_TIME_MS(last.instance->since_ms));
    }
}

/* ---- suggestions ---- */

/* Write a sentence with a link to the console's @screen, filtered by @query. */
static void put_suggestion(struct json *j, const char *screen, const char *query, const char *text)
{
    json_emit(j, "{Text:?,Go:[?],Query:{q:?}}", J(text), J(screen), J(query));
}

static unsigned count_route_conflicts(struct api_req *r)
{
    const struct route_table *table = route_table(r);
    bool *marks = table == NULL ? NULL : calloc(table->n + 1, sizeof *marks);
    unsigned count = 0;
    if (marks != NULL && route_conflicts_mark(table, r->acl, marks)) {
        for (unsigned i = 0; i < table->n; i++) {
            count += marks[i];
        }
    }
    free(marks);
    return count;
}

static void put_suggestions(struct api_req *r, struct json *j, const struct view *views, uint32_t n)
{
    unsigned unchecked = 0;
    for (uint32_t i = 0; i < n; i++) {
        unchecked += views[i].unchecked > 0;
    }
    if (unchecked > 0) {
        const char *text =
            handler_printf(r, "%u %s without a health check", unchecked,
                           unchecked == 1 ? "service has an instance" : "services have instances");
        put_suggestion(j, "services", SEARCH_TERM_UNCHECKED, text);
    }
    const unsigned conflicts = count_route_conflicts(r);
    if (conflicts > 0) {
        const char *text =
            handler_printf(r, "%u route%s in conflict: service names decide which route is used",
                           conflicts, conflicts == 1 ? " is" : "s are");
        put_suggestion(j, "routes", "conflict", text);
    }
}

/* ---- metrics of this server ---- */

struct server_metrics {
    double write_ms, gateway_ms, checks; /* NAN if unknown */
};

static void on_metric(void *arg, const struct metric_point *p)
{
    struct server_metrics *m = arg;
    if (strcmp(p->spec->name, "consul.raft.commitTime") == 0 && p->count > 0) {
        m->write_ms = p->quantiles[2];
    } else if (strcmp(p->spec->name, "rollcall.gateways.told") == 0 && p->count > 0) {
        m->gateway_ms = p->quantiles[2];
    } else if (strcmp(p->spec->name, "rollcall.check.probe") == 0) {
        m->checks = (double)p->count;
    }
}

static void put_metric(struct json *j, const char *key, double value)
{
    json_key(j, key);
    if (isfinite(value)) {
        json_f64(j, round(value * 100) / 100);
    } else {
        json_nil(j);
    }
}

static void put_metrics(struct api_req *r, struct json *j)
{
    struct server_metrics m = {NAN, NAN, NAN};
    struct metrics_interval interval = {.seconds = 1};
    if (!reg_read_is_historical(r->reader)) {
        metrics_read(clock_mono_ms(), clock_wall_ns(), &interval, on_metric, &m);
    }
    json_obj_member(j, "Figures");
    put_metric(j, "WriteP99Ms", m.write_ms);
    put_metric(j, "ChangeToGatewayP99Ms", m.gateway_ms);
    put_metric(j, "ChecksPerSecond", m.checks / interval.seconds);
    json_obj_end(j);
}

/* Returns true if @acl grants read access to anything. The console asks for a login otherwise. */
static bool can_read_anything(const struct acl *acl)
{
    bool can_read = acl == NULL;
    for (enum acl_resource i = 0; !can_read && i < ACL_RESOURCES; i++) {
        can_read = i < ACL_NAMED ? acl_check(acl, i, slice_of(NULL, 0), ACL_READ)
                                 : acl_check_any(acl, i, ACL_READ);
    }
    return can_read;
}

void console_overview_render(struct api_req *r, struct buf *out)
{
    const struct slice any = {NULL, 0};
    uint32_t n;
    struct view *views = view_all(health_request_snapshot(r), r->acl, &n);
    if (views == NULL) {
        out->failed = true;
        return;
    }
    uint64_t instances = 0;
    for (uint32_t i = 0; i < n; i++) {
        instances += views[i].total;
    }
    struct json j = json_to(out);
    json_emit(&j, "{Time:?,Services:?,Instances:?", J_TIME_MS(request_time_ms(r)), J(n),
              J(instances));
    uint32_t unhealthy = put_unhealthy_services(r, &j, views, n);
    unhealthy += put_unhealthy_nodes(r, &j);
    put_summaries(&j, views, n);
    put_last_recovery(r, &j, views, n);
    struct outdated_syncs syncs = outdated_syncs_empty(r);
    outdated_syncs_add_all(&syncs);
    outdated_syncs_put(&syncs, &j);
    json_arr_member(&j, "Tidy");
    if (unhealthy == 0 && !reg_read_is_historical(r->reader)) {
        put_suggestions(r, &j, views, n);
    }
    json_arr_end(&j);
    put_metrics(r, &j);
    consumers_put_scope(r, &j);
    listing_put_access(r, &j, LISTING_INSTANCE_RESOURCES, any, any);
    json_emit(&j, "CanReadAnything:?", J_BOOL(can_read_anything(r->acl)));
    json_obj_end(&j);
    free(views);
}
