/* Without the token's previous rights, only a configuration that is entirely hidden is refused. */
#include "api/gateways/route_access.h"

#include "api/endpoints/common.h"
#include "api/gateways/route_query.h"
#include "base/hash.h"
#include "registry/acl/acl_book.h"
#include "registry/acl/acl_grant.h"
#include "registry/history/acl_previous.h"
#include "registry/history/history.h"
#include "registry/query/visibility.h"
#include "registry/routes/route_fallback.h"

/* The findings for routes, or for instances. */
struct access_findings {
    bool visible;
    bool hidden;
    bool possibly_lost; /* a hidden record is older than the known rights */
    bool lost;
};

struct access_check {
    struct api_req *r;
    struct acl_previous previous;
    struct access_findings routes, instances;
};

/* @node is NULL for a route. */
static bool access_allows(const struct acl *acl, struct slice service, const struct slice *node)
{
    return node != NULL ? reg_instance_is_visible(acl, service, *node)
                        : acl_may(acl, ACL_SERVICE, service, ACL_READ);
}

/* Records the visibility of a route or an instance, and returns true if it is lost. */
static bool access_examine(struct access_check *check,
                           struct slice service,
                           const struct slice *node,
                           uint64_t create_index)
{
    const struct acl_previous *previous = &check->previous;
    struct access_findings *findings = node != NULL ? &check->instances : &check->routes;
    if (access_allows(check->r->acl, service, node)) {
        findings->visible = true;
        return false;
    }
    findings->hidden = true;
    findings->possibly_lost |= create_index < previous->unknown_until;
    for (unsigned i = 0; i < previous->count && create_index < previous->versions[i].until; i++) {
        if (access_allows(previous->versions[i].acl, service, node)) {
            return true;
        }
    }
    return false;
}

static bool access_examine_fallback(struct access_check *check, const struct reg_route *route)
{
    struct reg_reader *reader = check->r->reader;
    struct buf key = BUF_INIT;
    struct reg_kv entry;
    struct rj_iter list;
    struct route_fallback_instance instance;
    bool lost = false;
    route_fallback_key(&key, route->service);
    if (buf_ok(&key) && reg_kv_find(reader, buf_slice(&key), &entry) &&
        route_fallback_open(reader, route->service, &list)) {
        while (!lost && route_fallback_next(&list, route->subset, route->port, &instance)) {
            lost = access_examine(check, route->service, &instance.node, entry.create_index);
        }
    }
    buf_fini(&key);
    return lost;
}

/* Unhealthy instances are included, because the gateway policy reads their metadata. */
static bool access_examine_instances(struct access_check *check, const struct reg_route *route)
{
    struct reg_reader *reader = check->r->reader;
    struct reg_iter instances;
    struct reg_service instance;
    const struct acl *caller = reg_read_as(reader, NULL);
    bool lost = check->r->server->has_route_fallback && access_examine_fallback(check, route);
    reg_instances(reader, &instances, route->service);
    while (!lost && reg_instances_next(&instances, &instance)) {
        lost = access_examine(check, route->service, &instance.node, instance.create_index);
    }
    reg_iter_end(&instances);
    (void)reg_read_as(reader, caller);
    return lost;
}

/* Returns true if the token can read no service except @gateway, which it needs for reports. */
static bool access_is_only_for_reports(struct api_req *r, struct slice gateway)
{
    struct acl_rules rules = ACL_RULES_INIT;
    struct acl *others = NULL;
    struct reg_acl token;
    struct errmsg ignored;
    if (gateway.len > 0 &&
        reg_acl_find(r->reader, REG_ACL_TOKEN, slice_str(r->who->accessor), &token) &&
        acl_grant(r->reader, &token, handler_datacenter(r), &rules, &ignored) == 0) {
        acl_rules_add(&rules, ACL_SERVICE, false, gateway, ACL_DENY);
        others = acl_new(&rules, acl_mode(r->reader, r->server->acl).allow);
    }
    const bool only = others != NULL && !acl_check_any(others, ACL_SERVICE, ACL_READ);
    acl_free(others);
    acl_rules_fini(&rules);
    return only;
}

/* Returns true if a route that the token could read was removed, which explains an empty result. */
static bool access_sees_removal(struct api_req *r)
{
    struct reg_iter removals;
    struct reg_route_gone removal;
    bool found = false;
    reg_routes_gone(r->reader, &removals);
    while (!found && reg_routes_gone_next(&removals, &removal)) {
        found = removal.service.len > 0 && access_allows(r->acl, removal.service, NULL);
    }
    reg_iter_end(&removals);
    return found;
}

static const char *access_denial(const struct access_check *check, struct slice gateway)
{
    struct api_req *r = check->r;
    if (check->routes.lost || check->instances.lost) {
        return handler_printf(r,
                              "Permission denied: the token has lost %s:read for a part of the "
                              "gateway's configuration. Restore the permission, or use a new token "
                              "to remove that part",
                              check->routes.lost ? "service" : "node");
    }
    if (!check->routes.visible && check->routes.hidden &&
        (check->routes.possibly_lost || access_is_only_for_reports(r, gateway)) &&
        !access_sees_removal(r)) {
        return "Permission denied: the token lacks service:read for every service that has a route";
    }
    return !check->instances.visible && check->instances.possibly_lost
               ? "Permission denied: the token lacks node:read for every instance of the routes"
               : NULL;
}

struct route_access route_access_check(struct api_req *r,
                                       const struct route_table *table,
                                       bool with_instances)
{
    if (table == NULL || reg_instances_are_all_visible(r->acl) ||
        reg_read_is_historical(r->reader)) {
        return (struct route_access){.denial = NULL};
    }
    struct route_access result = {.fingerprint = acl_hash(r->acl)};
    struct access_check check = {.r = r};
    struct route_query query;
    route_query_get(r, &query);
    acl_previous_read(r->reader, slice_str(r->who->accessor), handler_datacenter(r),
                      &check.previous);
    with_instances = with_instances && !acl_check_all(r->acl, ACL_NODE, ACL_READ) &&
                     (check.previous.count > 0 || check.previous.unknown_until > 0);
    bool *examined = api_alloc(r, table->n_places + 1);
    bool *lost_places = api_alloc(r, table->n_places + 1);
    for (unsigned i = 0; i < table->n; i++) {
        const struct reg_route *route = &table->routes[i];
        const unsigned place = table->places[i];
        const bool lost = access_examine(&check, route->service, NULL, route->create_index);
        /* The other filters are ignored, because they would reveal a hidden route's contents. */
        if (route->disabled || !route_query_assigns(&query, route)) {
            continue;
        }
        check.routes.lost |= lost;
        lost_places[place] |=
            lost && access_examine(&check, route->service, NULL, route->modify_index);
        if (with_instances && !examined[place] && access_allows(r->acl, route->service, NULL)) {
            examined[place] = true;
            lost_places[place] = access_examine_instances(&check, route);
            check.instances.lost |= lost_places[place];
            result.fingerprint += lost_places[place] ? hash64(HASH64_INIT, route->service) : 0;
        }
    }
    result.denial = access_denial(&check, query.gateway);
    result.lost_places = check.routes.lost || check.instances.lost ? lost_places : NULL;
    acl_previous_fini(&check.previous);
    return result;
}
