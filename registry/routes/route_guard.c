/* Each served route is compared with each protected route of each publisher. A guard matches the
 * requests that the two have in common, or more, and forwards them as the served route does.
 *
 * Guards are compared too, so that one of them gets the scopes of all publishers. That ends,
 * because each further guard is stricter than the route that it precedes. */
#include "registry/routes/route_guard.h"

#include <stdio.h>

#include "base/hash.h"
#include "registry/routes/route_closure.h"
#include "registry/routes/route_guard_order.h"
#include "registry/routes/route_merge_private.h"
#include "registry/routes/route_overlap.h"

enum {
    STEPS_PER_US = 16,
    GUARD_SCOPES_MAX = 32,
    REMARKS_MAX = 4, /* they leave room for the errors of invalid routes */
    ALL_METHODS = (1 << ROUTE_VERBS) - 1
};

struct guard_search {
    const struct guard_input *input;
    struct route_list *served;
    size_t length_max;              /* of @served */
    struct hash_map served_effects; /* guard_effect() of each route before the guards */
    struct hash_map pinned_ids;
    VECTOR(uint64_t) effects; /* of each served route */
    unsigned n_remarks;
    struct buf hosts, other_hosts, path, scopes, id; /* of one guard */
    /* The current publisher. */
    const struct publisher *publisher;
    struct hash_map own_effects;
    VECTOR(struct reg_route) protections; /* the @n_missing that are not served come first */
    size_t n_missing;
    bool has_one_host_list; /* all of its routes have the same hosts */
};

/* Returns a hash of all that decides which requests @route serves, and with which restrictions. */
static uint64_t guard_effect(const struct reg_route *route)
{
    uint64_t hash = hash64(hash64(0, route->path), route->hosts.raw);
    hash = hash64(hash64(hash, route->scopes.raw), route->labels.raw);
    const uint64_t flags = (uint64_t)route->match | (uint64_t)route->closure << 2 |
                           (uint64_t)(route->auth == ROUTE_AUTH_REQUIRED) << 4 |
                           (uint64_t)route->disabled << 5 |
                           (uint64_t)reg_route_is_import(route) << 6;
    return hash ^ hash64_mix(flags | (uint64_t)route->methods << 16 |
                             (uint64_t)(uint32_t)route->priority << 32);
}

/* Returns @route as gateways get it. Only a preview replaces its hosts. */
static struct reg_route guard_view(const struct guard_search *s, const struct reg_route *route)
{
    struct reg_route view = *route;
    view.hosts = s->input->ignores_hosts ? (struct reg_list){{NULL, 0}} : view.hosts;
    return view;
}

/* ---- one guard ---- */

/* Returns the guard of @route for the requests of @requests, with the restrictions of that route.
 * It has no ID yet, and its texts are valid until the next call. */
static struct reg_route guard_derive(struct guard_search *s,
                                     const struct reg_route *route,
                                     const struct reg_route *requests)
{
    struct reg_route guard = *route;
    guard.auth = ROUTE_AUTH_REQUIRED;
    guard.scopes = route_join_scopes(&s->scopes, route->scopes, requests->scopes);
    guard.hosts = route_common_hosts(&s->hosts, route, requests);
    guard.methods = route_common_methods(route->methods, requests->methods);
    if (reg_route_is_import(requests) && !reg_route_is_import(route)) {
        /* The guard is an import too. As a base path, it would follow the route. */
        guard.source = requests->source == ROUTE_BASE_PATH ? ROUTE_PATH_LIST : requests->source;
    } else if (route->source == ROUTE_KV) {
        guard.source = ROUTE_BODY;
    }
    guard_narrow_path(&guard, requests, route, &s->path);
    must_have(&s->scopes);
    must_have(&s->hosts);
    must_have(&s->path);
    return guard;
}

/* Removes the hosts of @own from @guard, unless it matches every host. */
static void guard_remove_hosts(struct guard_search *s,
                               struct reg_route *guard,
                               const struct reg_route *own)
{
    struct buf storage = BUF_INIT;
    struct reg_list_builder rest;
    struct slice host;
    reg_list_begin(&rest, &storage);
    for (struct rd it = reg_list_iter(guard->hosts); reg_list_next(&it, &host);) {
        if (!reg_list_has(own->hosts, host, false)) {
            reg_list_add(&rest, host);
        }
    }
    guard->hosts = reg_list_end(&rest);
    must_have(&storage);
    buf_fini(&s->other_hosts);
    s->other_hosts = storage;
}

/* Returns the route in whose place the publisher's own order has @protection. That is the first
 * prefix that would hide a regular expression, or else @protection itself. */
static struct reg_route guard_find_anchor(const struct guard_search *s,
                                          const struct reg_route *protection)
{
    struct reg_route anchor = *protection;
    for (size_t i = 0; i < s->publisher->n_routes && protection->match == ROUTE_REGEX; i++) {
        const struct reg_route own = guard_view(s, &s->publisher->routes[i]);
        if (!own.disabled && guard_is_promoted(protection, &own) &&
            reg_route_rank(&own) < reg_route_rank(&anchor)) {
            anchor = own;
        }
    }
    return anchor;
}

/* Removes the requests that the publisher itself exempts from @published, its protected route.
 * Returns false if none remain. A closed route without a certain order has no exemptions. */
static bool guard_remove_exempt(struct guard_search *s,
                                struct reg_route *guard,
                                const struct reg_route *route,
                                const struct reg_route *published)
{
    const struct reg_route protection = guard_view(s, published);
    const struct reg_route anchor = guard_find_anchor(s, &protection);
    *s->input->steps_left -= (int64_t)s->publisher->n_routes;
    for (size_t i = 0; i < s->publisher->n_routes && protection.closure != ROUTE_CLOSES_OWN; i++) {
        const struct reg_route own = guard_view(s, &s->publisher->routes[i]);
        if (!(route_covers_path(&own, guard) || route_covers_path(&own, route)) ||
            !guard_accompanies(&own, guard) || !guard_precedes(&own, &protection) ||
            !guard_precedes(&own, &anchor) ||
            (s->input->ignores_hosts && !route_covers_hosts(&s->publisher->routes[i], published))) {
            continue;
        }
        const uint16_t methods = guard->methods != 0 ? guard->methods : ALL_METHODS;
        const bool has_methods =
            own.methods == 0 || (guard->methods != 0 && (methods & ~own.methods) == 0);
        if (route_covers_hosts(&own, guard)) {
            guard->methods = methods & (uint16_t)~own.methods;
            if (has_methods || guard->methods == 0) {
                return false;
            }
        } else if (has_methods) {
            guard_remove_hosts(s, guard, &own);
        }
    }
    return true;
}

/* Returns true if another served route receives the requests of @guard before @route does. */
static bool guard_is_shadowed(struct guard_search *s,
                              const struct reg_route *guard,
                              const struct reg_route *route)
{
    *s->input->steps_left -= (int64_t)s->served->routes.len;
    for (size_t i = 0; i < s->served->routes.len; i++) {
        const struct reg_route other = guard_view(s, &s->served->routes.items[i]);
        /* A prefix can promote an expression past a broader one. */
        const bool has_fixed_order = route->match != ROUTE_REGEX || other.match != ROUTE_REGEX ||
                                     other.priority > route->priority ||
                                     route_covers(route, &other);
        if (has_fixed_order && route_covers(&other, guard) && guard_accompanies(&other, guard) &&
            guard_precedes(&other, route)) {
            return true;
        }
    }
    return false;
}

/* Returns the instances of the publisher to which @route can send requests. A partial route of
 * Fabio reaches only the instances that have a route to the same pool. */
static struct group_members guard_receivers(struct guard_search *s, const struct reg_route *route)
{
    struct route_groups *groups = s->input->groups;
    bool is_in_pool = !route->is_partial || route->source != ROUTE_FABIO;
    for (size_t i = 0; i < s->publisher->n_routes && !is_in_pool; i++) {
        is_in_pool = slice_eq(s->publisher->routes[i].pool, route->pool);
    }
    if (!is_in_pool) {
        return (struct group_members){.count = 0};
    }
    if (route->subset.len > 0) {
        return route_groups_get(groups, s->publisher->hash, route_group_of_tag(route->subset));
    }
    const struct group_members share = route_groups_get(groups, s->publisher->hash, GROUP_SHARE);
    const struct group_members reserve =
        route_groups_get(groups, s->publisher->hash, GROUP_RESERVE);
    return (struct group_members){.count = share.count + reserve.count,
                                  .is_live = share.is_live || reserve.is_live};
}

/* Gives @guard its ID, and closes it if a route cannot have that many scopes. */
static void guard_finish(struct guard_search *s, struct reg_route *guard)
{
    if (reg_list_count(guard->scopes) > GUARD_SCOPES_MAX) {
        struct reg_list_builder scopes;
        buf_reset(&s->scopes);
        reg_list_begin(&scopes, &s->scopes);
        reg_list_add(&scopes, SLICE_LIT(ROUTE_SCOPE_CLOSED));
        guard->scopes = reg_list_end(&scopes);
        guard->closure = ROUTE_CLOSES_PATH;
    }
    buf_reset(&s->id);
    buf_printf(&s->id, "%.*s" ROUTE_GUARD_ID "%012llx", SLICE_ARGS(guard->id),
               (unsigned long long)(hash64_mix(guard_effect(guard)) >> 16));
    must_have(&s->scopes);
    must_have(&s->id);
    guard->id = buf_slice(&s->id);
}

/* A guard can list only known methods. If it spares some, the route at @position is replaced with
 * a copy that has no unknown ones, so that those reach the protected route. */
static void guard_limit_methods(struct guard_search *s, size_t position)
{
    struct reg_route copy = s->served->routes.items[position];
    copy.methods = ALL_METHODS;
    s->served->routes.items[position].disabled = true;
    (void)route_list_add(s->served, &copy);
}

static void guard_report(struct guard_search *s,
                         const struct reg_route *route,
                         const struct reg_route *protection,
                         uint8_t source)
{
    char text[ROUTE_PATH_MAX + 200];
    (void)snprintf(text, sizeof text,
                   "another version of the service protects %.*s%s, so that protection applies "
                   "while its instances can receive the requests",
                   SLICE_ARGS(protection->path), protection->match == ROUTE_PREFIX ? "*" : "");
    if (s->n_remarks++ < REMARKS_MAX) {
        merge_add_remark(s->input->merge, route->id, source, text);
    }
}

/* Applies the @published protection to the @requests that the route at @position would receive. A
 * guard is added once one of the instances is not critical, and stays until they are deregistered.
 */
static void guard_add_if_needed(struct guard_search *s,
                                size_t position,
                                const struct reg_route *published,
                                const struct reg_route *requests)
{
    const struct reg_route route = guard_view(s, &s->served->routes.items[position]);
    if (route.disabled || !guard_overlaps(&route, requests)) {
        return;
    }
    const struct group_members receivers = guard_receivers(s, &route);
    if (receivers.count == 0) {
        return;
    }
    struct reg_route guard = guard_derive(s, &route, requests);
    const bool had_all_methods = guard.methods == 0;
    if (guard_is_shadowed(s, &guard, &route) ||
        !guard_remove_exempt(s, &guard, &route, published)) {
        return;
    }
    const bool is_known = guard_is_shadowed(s, &guard, &route);
    if (!is_known) {
        guard_finish(s, &guard);
        const struct reg_route *added = route_list_add(s->served, &guard);
        if (!receivers.is_live && !merge_is_stored(s->input->merge, added->id)) {
            route_list_pop(s->served);
            return;
        }
        guard_report(s, &route, published, guard.source);
    }
    if (had_all_methods && guard.methods != 0) {
        guard_limit_methods(s, position);
    }
}

/* A protected prefix also protects its path without the final slash, which a parameter can match.
 */
static void guard_compare_pair(struct guard_search *s,
                               size_t position,
                               const struct reg_route *published)
{
    const struct reg_route route = guard_view(s, &s->served->routes.items[position]);
    struct reg_route requests = guard_view(s, published);
    guard_add_if_needed(s, position, published, &requests);
    if (route.match == ROUTE_TEMPLATE && requests.match == ROUTE_PREFIX && requests.path.len > 1 &&
        requests.path.p[requests.path.len - 1] == '/') {
        requests.match = ROUTE_EXACT;
        requests.path.len--;
        guard_add_if_needed(s, position, published, &requests);
    }
}

/* ---- all guards ---- */

static bool guard_has_pinned_route(const struct guard_search *s, const struct reg_route *route)
{
    const struct slice id =
        route->closure != ROUTE_NOT_CLOSED ? route_rejected_id(route) : route->id;
    return hash_map_find(&s->pinned_ids, hash64(0, id)) != NULL;
}

static void guard_select_publisher(struct guard_search *s, const struct publisher *publisher)
{
    s->publisher = publisher;
    s->protections.len = s->n_missing = 0;
    s->has_one_host_list = true;
    hash_map_clear(&s->own_effects);
    *s->input->steps_left -= (int64_t)publisher->n_routes;
    for (size_t i = 0; i < publisher->n_routes; i++) {
        const struct reg_route route = publisher->routes[i];
        s->has_one_host_list =
            s->has_one_host_list && slice_eq(route.hosts.raw, publisher->routes[0].hosts.raw);
        const uint64_t effect = guard_effect(&route);
        const bool is_served = hash_map_find(&s->served_effects, effect) != NULL;
        (void)hash_map_put(&s->own_effects, effect, true); /* it may be known */
        /* A served route of this kind already precedes every weaker route of its service. */
        const bool applies = route.closure == ROUTE_CLOSES_OWN ? !is_served : !route.disabled;
        if (route.auth != ROUTE_AUTH_REQUIRED || !applies || guard_has_pinned_route(s, &route)) {
            continue;
        }
        stored_must(vector_push(&s->protections, &route) ? 0 : E_NOMEM, "routes");
        if (!is_served) {
            s->protections.items[s->protections.len - 1] = s->protections.items[s->n_missing];
            s->protections.items[s->n_missing++] = route;
        }
    }
    stored_must(s->own_effects.failed ? E_NOMEM : 0, "routes");
}

static bool guard_is_within_limits(const struct guard_search *s)
{
    return *s->input->steps_left > 0 && s->served->routes.len < s->length_max;
}

/* If the publisher has both routes, and both are served, their order is the one that it chose. A
 * preview can join routes that had different hosts, also pinned ones. */
static void guard_compare_route(struct guard_search *s, size_t position)
{
    const struct reg_route route = s->served->routes.items[position];
    const bool joins_hosts = s->input->ignores_hosts;
    const bool is_own = hash_map_find(&s->own_effects, s->effects.items[position]) != NULL &&
                        (!joins_hosts || s->has_one_host_list);
    const size_t n = is_own ? s->n_missing : s->protections.len;
    *s->input->steps_left -= 1 + (int64_t)n;
    for (size_t i = 0; i < n && route.closure == ROUTE_NOT_CLOSED && guard_is_within_limits(s);
         i++) {
        const struct reg_route *protection = &s->protections.items[i];
        const bool overrides =
            route.source == ROUTE_KV && (!joins_hosts || route_covers_hosts(&route, protection));
        if (!overrides && !guard_is_as_strict(&route, protection)) {
            guard_compare_pair(s, position, protection);
        }
    }
}

/* Compares the served routes that have not been compared yet with all publishers. */
static void guard_compare_new_routes(struct guard_search *s)
{
    const size_t first = s->effects.len;
    const size_t end = s->served->routes.len;
    for (size_t i = first; i < end; i++) {
        const uint64_t effect = guard_effect(&s->served->routes.items[i]);
        stored_must(vector_push(&s->effects, &effect) ? 0 : E_NOMEM, "routes");
    }
    for (size_t k = 0; k < s->input->n_publishers && guard_is_within_limits(s); k++) {
        guard_select_publisher(s, &s->input->publishers[k]);
        for (size_t i = first; i < end && s->protections.len > 0; i++) {
            guard_compare_route(s, i);
        }
    }
}

bool route_guards_add(struct route_list *served, const struct guard_input *input)
{
    struct guard_search s = {
        .input = input, .served = served, .length_max = served->routes.len + ROUTE_GUARDS_MAX};
    const int64_t steps_before = *input->steps_left;
    for (size_t i = 0; i < served->routes.len; i++) {
        const struct reg_route *route = &served->routes.items[i];
        (void)hash_map_put(&s.served_effects, guard_effect(route), true); /* it may be known */
        if (route->source == ROUTE_KV) {
            (void)hash_map_put(&s.pinned_ids, hash64(0, route_original_id(route->id)), true);
        }
    }
    stored_must(s.served_effects.failed || s.pinned_ids.failed ? E_NOMEM : 0, "routes");
    while (s.effects.len < served->routes.len && guard_is_within_limits(&s)) {
        guard_compare_new_routes(&s);
    }
    input->merge->to->cost_us += (unsigned)((steps_before - *input->steps_left) / STEPS_PER_US);
    hash_map_fini(&s.served_effects);
    hash_map_fini(&s.pinned_ids);
    hash_map_fini(&s.own_effects);
    vector_fini(&s.effects);
    vector_fini(&s.protections);
    buf_fini(&s.hosts);
    buf_fini(&s.other_hosts);
    buf_fini(&s.path);
    buf_fini(&s.scopes);
    buf_fini(&s.id);
    return guard_is_within_limits(&s);
}
