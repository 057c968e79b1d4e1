/* Each served route is compared with each protected route of each publisher. A guard matches the
 * requests that the two have in common, or more, and forwards them as the served route does.
 *
 * Guards are compared too, so that one of them gets the scopes of all publishers. That ends,
 * because each further guard is stricter than the route that it precedes. */
#include "registry/routes/route_guard.h"

#include <stdio.h>

#include "base/hash.h"
#include "registry/routes/route_closure.h"
#include "registry/routes/route_merge_private.h"
#include "registry/routes/route_overlap.h"

enum { STEPS_PER_US = 32 };

struct guard_search {
    const struct guard_input *input;
    struct route_list *served;
    size_t length_max;              /* of @served */
    struct hash_map served_effects; /* guard_effect() of each route before the guards */
    struct hash_map pinned_ids;
    VECTOR(uint64_t) effects; /* of each served route */
    struct buf hosts, scopes, id;
    /* The current publisher. */
    const struct publisher *publisher;
    struct hash_map own_effects;
    VECTOR(struct reg_route) protections; /* the @n_missing that are not served come first */
    size_t n_missing;
};

/* ---- comparisons ---- */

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

/* Returns true if @a requires the authentication and the scopes of @b. */
static bool guard_is_as_strict(const struct reg_route *a, const struct reg_route *b)
{
    struct slice scope;
    for (struct rd it = reg_list_iter(b->scopes); reg_list_next(&it, &scope);) {
        if (!reg_list_has(a->scopes, scope, false)) {
            return false;
        }
    }
    return a->auth == ROUTE_AUTH_REQUIRED || b->auth != ROUTE_AUTH_REQUIRED;
}

static struct slice guard_gateway(const struct reg_route *route)
{
    struct slice name = {NULL, 0};
    return reg_map_get(route->labels, "gateway", &name) ? name : slice_of(NULL, 0);
}

/* Returns true if each gateway that serves @b also serves @a. */
static bool guard_accompanies(const struct reg_route *a, const struct reg_route *b)
{
    const struct slice gateway = guard_gateway(a);
    return !a->disabled && (!reg_route_is_import(a) || reg_route_is_import(b)) &&
           (gateway.len == 0 || slice_eq(gateway, guard_gateway(b)));
}

/* Returns true if @route is a regular expression that precedes the weaker prefix @broad, which
 * would otherwise hide it (api/gateways/rules/protection.c). */
static bool guard_is_promoted(const struct reg_route *route, const struct reg_route *broad)
{
    return route->match == ROUTE_REGEX && broad->match == ROUTE_PREFIX &&
           route->priority == broad->priority && route_covers(broad, route) &&
           !guard_is_as_strict(broad, route);
}

/* Returns true if @a comes before @b in the matching order, whatever their IDs. */
static bool guard_precedes(const struct reg_route *a, const struct reg_route *b)
{
    if (guard_is_promoted(a, b) || guard_is_promoted(b, a)) {
        return a->match == ROUTE_REGEX;
    }
    if (reg_route_rank(a) != reg_route_rank(b)) {
        return reg_route_rank(a) < reg_route_rank(b);
    }
    if (route_hosts_rank(a) != route_hosts_rank(b)) {
        return route_hosts_rank(a) < route_hosts_rank(b);
    }
    return guard_is_as_strict(a, b) && !guard_is_as_strict(b, a);
}

/* ---- one guard ---- */

/* Returns the guard that applies @protection to @route. Its texts are valid until the next call. */
static struct reg_route guard_derive(struct guard_search *s,
                                     const struct reg_route *route,
                                     const struct reg_route *protection)
{
    struct reg_route guard = *route;
    guard.auth = ROUTE_AUTH_REQUIRED;
    guard.scopes = route_join_scopes(&s->scopes, route->scopes, protection->scopes);
    guard.hosts = route_common_hosts(&s->hosts, route, protection);
    guard.methods = route_common_methods(route->methods, protection->methods);
    guard.source = reg_route_is_import(protection) && !reg_route_is_import(route)
                       ? protection->source
                       : route->source;
    must_have(&s->scopes);
    must_have(&s->hosts);

    struct reg_route narrow = guard;
    narrow.match = protection->match;
    narrow.path = protection->path;
    if (!slice_starts(route_literal_prefix(&narrow), route->strip) ||
        (narrow.path.len > route->strip.len && narrow.path.p[route->strip.len] != '/')) {
        narrow.strip = protection->strip;
        narrow.rewrite = protection->rewrite;
    }
    if (!route_covers_path(protection, route) && guard_precedes(&narrow, route)) {
        guard = narrow;
    }
    buf_reset(&s->id);
    buf_printf(&s->id, "%.*s.guard-%012llx", SLICE_ARGS(route->id),
               (unsigned long long)(hash64_mix(guard_effect(&guard)) >> 16));
    must_have(&s->id);
    guard.id = buf_slice(&s->id);
    return guard;
}

static struct reg_route guard_published(const struct guard_search *s, size_t position)
{
    struct reg_route route = s->publisher->routes[position];
    route.hosts = s->input->ignores_hosts ? (struct reg_list){{NULL, 0}} : route.hosts;
    return route;
}

/* Returns true if the publisher itself exempts the requests of @guard or @route from @protection.
 * A closed route has no exemptions, because its place in the order is uncertain. */
static bool guard_is_exempt(struct guard_search *s,
                            const struct reg_route *guard,
                            const struct reg_route *route,
                            const struct reg_route *protection)
{
    *s->input->steps_left -= (int64_t)s->publisher->n_routes;
    for (size_t i = 0; i < s->publisher->n_routes && protection->closure != ROUTE_CLOSES_OWN; i++) {
        const struct reg_route own = guard_published(s, i);
        if ((route_covers(&own, guard) || route_covers(&own, route)) &&
            guard_accompanies(&own, guard) && guard_precedes(&own, protection)) {
            return true;
        }
    }
    return false;
}

/* Returns true if another served route receives the requests of @guard before @route does. */
static bool guard_is_shadowed(struct guard_search *s,
                              const struct reg_route *guard,
                              const struct reg_route *route)
{
    *s->input->steps_left -= (int64_t)s->served->routes.len;
    for (size_t i = 0; i < s->served->routes.len; i++) {
        const struct reg_route *other = &s->served->routes.items[i];
        if (route_covers(other, guard) && guard_accompanies(other, guard) &&
            guard_precedes(other, route)) {
            return true;
        }
    }
    return false;
}

/* Returns the instances of the publisher to which @route can send requests. */
static struct group_members guard_receivers(struct guard_search *s, const struct reg_route *route)
{
    struct route_groups *groups = s->input->groups;
    if (route->subset.len > 0) {
        return route_groups_get(groups, s->publisher->hash, route_group_of_tag(route->subset));
    }
    const struct group_members share = route_groups_get(groups, s->publisher->hash, GROUP_SHARE);
    const struct group_members reserve =
        route_groups_get(groups, s->publisher->hash, GROUP_RESERVE);
    return (struct group_members){.count = share.count + reserve.count,
                                  .passes = share.passes || reserve.passes};
}

/* A partial route reaches the instances that have a route to the same pool. */
static bool guard_is_in_pool(const struct guard_search *s, const struct reg_route *route)
{
    bool is_member = !route->is_partial || route->source != ROUTE_FABIO;
    for (size_t i = 0; i < s->publisher->n_routes && !is_member; i++) {
        is_member = slice_eq(s->publisher->routes[i].pool, route->pool);
    }
    return is_member;
}

/* A guard is added once one of the instances passes, and stays until they are deregistered. */
static void guard_add_if_needed(struct guard_search *s,
                                const struct reg_route *route,
                                const struct reg_route *protection)
{
    const struct slice gateway = guard_gateway(protection);
    if (gateway.len > 0 && guard_gateway(route).len > 0 &&
        !slice_eq(gateway, guard_gateway(route))) {
        return;
    }
    const struct reg_route guard = guard_derive(s, route, protection);
    if (guard_is_exempt(s, &guard, route, protection) || guard_is_shadowed(s, &guard, route) ||
        !guard_is_in_pool(s, route)) {
        return;
    }
    const struct group_members receivers = guard_receivers(s, route);
    if (receivers.count == 0) {
        return;
    }
    const struct reg_route *added = route_list_add(s->served, &guard);
    if (!receivers.passes && !merge_is_stored(s->input->merge, added->id)) {
        route_list_pop(s->served);
        return;
    }
    char text[ROUTE_PATH_MAX + 200];
    (void)snprintf(text, sizeof text,
                   "another version of the service protects %.*s%s, so that protection applies "
                   "while its instances can receive the requests",
                   SLICE_ARGS(protection->path), protection->match == ROUTE_PREFIX ? "*" : "");
    merge_add_remark(s->input->merge, route->id, added->source, text);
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
    hash_map_clear(&s->own_effects);
    *s->input->steps_left -= (int64_t)publisher->n_routes;
    for (size_t i = 0; i < publisher->n_routes; i++) {
        const struct reg_route route = guard_published(s, i);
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

/* If the publisher has both routes, and both are served, their order is the one that it chose. */
static void guard_compare_route(struct guard_search *s, size_t position)
{
    const struct reg_route route = s->served->routes.items[position];
    const bool is_own = hash_map_find(&s->own_effects, s->effects.items[position]) != NULL;
    const size_t n = is_own ? s->n_missing : s->protections.len;
    *s->input->steps_left -= 1 + (int64_t)n;
    if (route.disabled || route.closure != ROUTE_NOT_CLOSED || route.source == ROUTE_KV) {
        return;
    }
    for (size_t i = 0; i < n && guard_is_within_limits(s); i++) {
        const struct reg_route *protection = &s->protections.items[i];
        if (routes_overlap(&route, protection) && !guard_is_as_strict(&route, protection)) {
            guard_add_if_needed(s, &route, protection);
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
    buf_fini(&s.scopes);
    buf_fini(&s.id);
    return guard_is_within_limits(&s);
}
