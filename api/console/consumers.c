/* Applies the caller's ACL filters to the merged lookup statistics (registry/lookups/demand.h). */
#include "api/console/consumers.h"

#include <sys/param.h>

#include "api/endpoints/common.h"
#include "api/gateways/route_table.h"
#include "base/net/host.h"
#include "base/net/ip.h"
#include "base/text/json_emit.h"
#include "registry/feature.h"
#include "registry/history/history.h"
#include "registry/query/members.h"
#include "registry/routes/route.h"

enum { UNIDENTIFIED_SHOWN_MAX = 20 };

/* The addresses from which a service may have made lookups that are not attributed to it. */
struct unidentified {
    const struct demand_row *rows[UNIDENTIFIED_SHOWN_MAX];
    unsigned n;
    unsigned n_proxies; /* they come first */
};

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

static size_t consumers_find_unidentified(const struct demand_view *view,
                                          enum demand_kind kind,
                                          const struct demand_row **rows)
{
    return view == NULL ? 0 : demand_find(view, demand_subject(kind, SLICE_LIT("")), rows);
}

/* Returns the name for a consumer whose own name the caller cannot read. */
static struct slice consumers_public_name(struct api_req *r, const struct demand_row *row)
{
    const struct demand_row *proxies;
    const size_t n = consumers_find_unidentified(lookups_of(r), DEMAND_PROXIES, &proxies);
    struct buf *name = api_buf(r);
    for (size_t i = 0; i < MIN(n, (size_t)UNIDENTIFIED_SHOWN_MAX) && name->len == 0; i++) {
        if (memcmp(proxies[i].address, row->address, sizeof row->address) == 0) {
            buf_add_str(name, DEMAND_UNKNOWN_VIA);
        }
    }
    demand_add_address(name, row->address);
    return buf_slice(name);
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
            add_consumer(rows, &row[i], consumers_public_name(r, &row[i]), false);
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
            routed = route_is_active(r, &route) && !route.claim.is_retained;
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

/* Adds the host with @address to @out, if it is a shared host with an unidentified client. */
static void unidentified_add_host(const struct demand_view *view,
                                  struct slice address,
                                  struct unidentified *out)
{
    struct ip ip;
    char text[IP_TEXT_SIZE];
    const uint32_t *positions;
    if (!ip_parse(address, &ip)) {
        return;
    }
    const uint64_t asker = demand_subject(DEMAND_SERVICE, slice_str(ip_format(ip_unmap(ip), text)));
    for (unsigned i = out->n_proxies; i < out->n; i++) {
        if (out->rows[i]->asker == asker) {
            return;
        }
    }
    const uint64_t subject = demand_subject(DEMAND_SHARED_HOSTS, SLICE_LIT(""));
    const size_t n = demand_find_asker(view, asker, &positions);
    for (size_t i = 0; i < n; i++) {
        if (view->rows[positions[i]].subject == subject) {
            out->rows[out->n++] = &view->rows[positions[i]];
            return;
        }
    }
}

/* Finds at most @max addresses. Any service can be behind a proxy. */
static struct unidentified unidentified_of(struct api_req *r, struct slice service, unsigned max)
{
    const struct demand_view *view = lookups_of(r);
    struct unidentified out = {.n = 0};
    const struct demand_row *rows;
    if (service.len == 0 || !acl_may(r->acl, ACL_SERVICE, service, ACL_READ)) {
        return out;
    }
    const size_t n_proxies = consumers_find_unidentified(view, DEMAND_PROXIES, &rows);
    for (; out.n < MIN(n_proxies, (size_t)max); out.n++) {
        out.rows[out.n] = &rows[out.n];
    }
    out.n_proxies = out.n;
    if (consumers_find_unidentified(view, DEMAND_SHARED_HOSTS, &rows) == 0) {
        return out;
    }
    struct reg_iter it;
    struct reg_service s;
    struct reg_node node;
    reg_instances(r->reader, &it, service);
    while (out.n < max && reg_instances_next(&it, &s)) {
        if (!acl_may(r->acl, ACL_NODE, s.node, ACL_READ)) {
            continue;
        }
        if (s.address.len > 0) {
            unidentified_add_host(view, host_of(s.address), &out);
        } else if (reg_node_find(r->reader, s.node, &node)) {
            unidentified_add_host(view, host_of(node.address), &out);
        }
    }
    reg_iter_end(&it);
    return out;
}

bool dependencies_are_uncertain(struct api_req *r, struct slice service)
{
    return unidentified_of(r, service, 1).n > 0;
}

/* Writes the member "Unidentified", and returns its length. The clients of a proxy can have looked
 * up any service, so its address needs service:read for all. */
static unsigned unidentified_put(struct api_req *r, struct json *j, struct slice service)
{
    const struct unidentified all = unidentified_of(r, service, UNIDENTIFIED_SHOWN_MAX);
    const bool shows_proxies = r->acl == NULL || acl_check_all(r->acl, ACL_SERVICE, ACL_READ);
    json_arr_member(j, "Unidentified");
    for (unsigned i = 0; i < all.n; i++) {
        const bool is_proxy = i < all.n_proxies;
        json_emit(j, "{Reason:?,Address:?,Last:?}", J(is_proxy ? "proxy" : "shared-host"),
                  J(!is_proxy || shows_proxies ? all.rows[i]->name : ""),
                  J_TIME_MS(all.rows[i]->last_s * 1000));
    }
    json_arr_end(j);
    return all.n;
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
 * running behind a partition. */
static bool lacks_agent_lookups(const struct api_req *r)
{
    uint32_t all = 0;
    uint32_t failed = 0;
    if (r->server->members != NULL) {
        r->server->members->count(r->server->members, &all, &failed);
    }
    return failed > 0;
}

void consumers_put_scope(struct api_req *r, struct json *j)
{
    dependencies_put_scope(r, j, slice_of(NULL, 0));
}

void dependencies_put_scope(struct api_req *r, struct json *j, struct slice service)
{
    const struct demand_view *view = lookups_of(r);
    json_emit(j, "Lookups:{Available:?", J_BOOL(view != NULL));
    (void)put_server_names(r, j, "Servers", true);
    const unsigned missing = put_server_names(r, j, "Missing", false);
    const bool truncated = view != NULL && (view->gaps & LOOKUP_GAP_TRUNCATED) != 0;
    const bool lacks_agents = view != NULL && lacks_agent_lookups(r);
    const bool has_unidentified = service.len > 0 && unidentified_put(r, j, service) > 0;
    json_emit(j, "AgentsMissing:?,Complete:?,Truncated:?,Updated:?}", J_BOOL(lacks_agents),
              J_BOOL(view != NULL && view->merged && missing == 0 && !truncated && !lacks_agents &&
                     !has_unidentified),
              J_BOOL(truncated), J_TIME_MS(view != NULL ? view->updated_s * 1000 : 0));
}
