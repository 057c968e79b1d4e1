/* Applies the caller's ACL filters to the merged lookup statistics (registry/lookups/demand.h). */
#include "api/console/consumers.h"

#include "api/gateways/route_table.h"
#include "base/text/json_emit.h"
#include "registry/feature.h"
#include "registry/history/history.h"
#include "registry/query/members.h"
#include "registry/routes/route.h"

static void release_view(void *arg)
{
    struct api_req *r = arg;
    demand_view_unref(r->lookups);
    r->lookups = NULL;
}

/* Returns the statistics, or NULL if there are none. A request uses one view, so that its scope
 * describes all of its rows and their names stay valid. */
static const struct demand_view *lookups_of(struct api_req *r)
{
    if (r->lookups == NULL && !reg_read_is_historical(r->reader)) {
        r->lookups = demand_view(r->server->store);
        api_at_end(r, release_view, r);
    }
    return reg_read_is_historical(r->reader) ? NULL : r->lookups;
}

static bool name_is_visible(const struct api_req *r, const struct demand_row *row)
{
    static const enum acl_resource resources[] = {[DEMAND_BY_SERVICE] = ACL_SERVICE,
                                                  [DEMAND_BY_TOKEN] = ACL_ACL,
                                                  [DEMAND_BY_NODE] = ACL_NODE};
    return row->by == DEMAND_BY_ADDRESS ||
           acl_may(r->acl, resources[row->by], slice_str(row->name), ACL_READ);
}

static void add_consumer(struct buf *rows,
                         const struct demand_row *row,
                         struct slice name,
                         bool service)
{
    const struct reader_count_row out = {.name = name,
                                         .is_service = service,
                                         .how = demand_way_names[row->way],
                                         .per_minute = row->per_minute,
                                         .last_ms = row->last_s * 1000};
    buf_add(rows, &out, sizeof out);
}

static unsigned finish_rows(const struct buf *rows, const struct reader_count_row **out)
{
    *out = (const void *)rows->p;
    return buf_ok(rows) ? (unsigned)(rows->len / sizeof **out) : 0;
}

static void add_consumers(struct api_req *r, uint64_t subject, struct buf *rows)
{
    const struct demand_view *view = lookups_of(r);
    const struct demand_row *row;
    const size_t n = view == NULL ? 0 : demand_find(view, subject, &row);
    for (size_t i = 0; i < n && i < CONSUMERS_SHOWN_MAX; i++) {
        if (name_is_visible(r, &row[i])) {
            add_consumer(rows, &row[i], slice_str(row[i].name), row[i].by == DEMAND_BY_SERVICE);
        } else {
            struct buf *address = api_buf(r);
            demand_add_address(address, row[i].address);
            add_consumer(rows, &row[i], buf_slice(address), false);
        }
    }
}

unsigned consumers_of(struct api_req *r, struct slice service, const struct reader_count_row **out)
{
    struct buf *rows = api_buf(r);
    struct reg_route route;
    struct reg_iter it;
    if (acl_may(r->acl, ACL_SERVICE, service, ACL_READ)) {
        add_consumers(r, demand_subject(DEMAND_SERVICE, service), rows);
        reg_routes(r->reader, &it, service);
        bool routed = false;
        while (!routed && reg_routes_next(&it, &route)) {
            routed = route_is_active(r, &route);
        }
        if (routed) { /* a gateway reads the routes of all services */
            add_consumers(r, demand_subject(DEMAND_ROUTES, service), rows);
        }
        reg_iter_end(&it);
    }
    return finish_rows(rows, out);
}

unsigned consumers_of_key(struct api_req *r, struct slice key, const struct reader_count_row **out)
{
    struct buf *rows = api_buf(r);
    if (acl_may(r->acl, ACL_KEY, key, ACL_READ)) {
        add_consumers(r, demand_subject(DEMAND_KEYS, key), rows);
    }
    return finish_rows(rows, out);
}

unsigned dependencies_of(struct api_req *r,
                         struct slice service,
                         const struct reader_count_row **out)
{
    const struct demand_view *view = lookups_of(r);
    struct buf *rows = api_buf(r);
    const uint32_t *positions;
    size_t n = 0;
    if (view != NULL && acl_may(r->acl, ACL_SERVICE, service, ACL_READ)) {
        n = demand_find_asker(view, demand_subject(DEMAND_SERVICE, service), &positions);
    }
    for (size_t i = 0; i < n && i < CONSUMERS_SHOWN_MAX; i++) {
        const struct demand_row *row = &view->rows[positions[i]];
        if (row->by == DEMAND_BY_SERVICE && row->service != NULL &&
            acl_may(r->acl, ACL_SERVICE, slice_str(row->service), ACL_READ)) {
            add_consumer(rows, row, slice_str(row->service), true);
        }
    }
    return finish_rows(rows, out);
}

/* Writes the names of the included or the missing servers. As in agent/members, a name needs
 * node:read. Returns the number of such servers, with the hidden ones. */
static unsigned put_server_names(struct api_req *r, struct json *j, const char *key, bool included)
{
    const struct demand_view *view = lookups_of(r);
    unsigned n = 0;
    json_arr_member(j, key);
    for (unsigned i = 0; view != NULL && i <= view->n_servers; i++) {
        const char *name = i == 0 ? r->server->node : view->servers[i - 1].name;
        if (included == (i == 0 || view->servers[i - 1].included)) {
            n++;
            if (acl_may(r->acl, ACL_NODE, slice_str(name), ACL_READ)) {
                json_cstr(j, name);
            }
        }
    }
    json_arr_end(j);
    return n;
}

/* Returns true if a client agent may serve lookups that no server counts. A failed agent can be
 * running behind a partition, and an older server ignores the reports. */
static bool lacks_agent_lookups(const struct api_req *r, const struct demand_view *view)
{
    uint32_t all = 0;
    uint32_t failed = 0;
    if (r->server->members != NULL) {
        r->server->members->count(r->server->members, &all, &failed);
    }
    return (view->gaps & LOOKUP_GAP_OLD_AGENTS) != 0 || failed > 0 ||
           (all > 0 && reg_feature_version(r->server->store) < FEATURE_AGENT_LOOKUPS);
}

void consumers_put_scope(struct api_req *r, struct json *j)
{
    const struct demand_view *view = lookups_of(r);
    json_emit(j, "Lookups:{Available:?", J_BOOL(view != NULL));
    (void)put_server_names(r, j, "Servers", true);
    const unsigned missing = put_server_names(r, j, "Missing", false);
    const bool truncated = view != NULL && (view->gaps & LOOKUP_GAP_TRUNCATED) != 0;
    const bool lacks_agents = view != NULL && lacks_agent_lookups(r, view);
    json_emit(j, "AgentsMissing:?,Complete:?,Truncated:?,Updated:?}", J_BOOL(lacks_agents),
              J_BOOL(view != NULL && view->merged && missing == 0 && !truncated && !lacks_agents),
              J_BOOL(truncated), J_TIME_MS(view != NULL ? view->updated_s * 1000 : 0));
}
