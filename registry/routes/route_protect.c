/* Each route of the table is compared with each overlapping protected route of each set: first by
 * the paths of requests, and then by the forwarded paths. A guard matches the requests that the two
 * have in common, or more, and forwards them as the route of the table does.
 *
 * Guards are compared too, so that one of them gets the scopes of all sets. That ends, because each
 * further guard is stricter than the route that it precedes. */
#include "registry/routes/route_protect.h"

#include "base/hash.h"
#include "registry/core/state.h"
#include "registry/routes/route_closure.h"
#include "registry/routes/route_forward.h"
#include "registry/routes/route_guard_order.h"
#include "registry/routes/route_plugins.h"
#include "registry/routes/route_preview.h"
#include "registry/routes/route_strictness.h"
#include "registry/routes/route_tree.h"

enum { GUARD_SCOPES_MAX = 32, ALL_METHODS = (1 << ROUTE_VERBS) - 1 };

/* Some routes, indexed by the paths of their requests and by their forwarded paths. */
struct guard_trees {
    struct route_tree requested, forwarded;
};

struct guard_search {
    const struct protect_input *input;
    struct route_list *served;
    size_t length_max;              /* of @served */
    struct route_tree served_tree;  /* it can lack the latest guards */
    struct hash_map served_effects; /* guard_effect() of each route before the guards */
    struct hash_map pinned_ids, pinned_effects;
    VECTOR(uint64_t) effects;    /* of each served route */
    struct route_set pinned_set; /* all current routes, of which only the pinned ones protect */
    bool has_moves;              /* some route has `strip` or `rewrite` */
    struct route_numbers protections_found, others_found;
    struct buf hosts, other_hosts, path, scopes, id; /* of one guard */
    struct buf forwarded[3], origins[ROUTE_ORIGINS_MAX];
    /* The current set. */
    const struct route_set *set;
    struct hash_map own_effects;
    VECTOR(struct reg_route) protections; /* the @n_missing that are not served come first */
    size_t n_missing;
    struct guard_trees own_trees, protection_trees;
    bool has_one_host_list; /* all of its routes have the same hosts */
};

/* A route of the table that is weaker than a protected route of the current set. */
struct guard_pair {
    size_t position;
    struct reg_route route, protection; /* from guard_view() */
    const struct reg_route *published;  /* the protected route with its own hosts */
    bool is_forwarded;
};

static void guard_must_have(bool has_memory)
{
    stored_must(has_memory ? 0 : E_NOMEM, "routes");
}

/* Returns a hash of all that decides which requests @route serves, and with which restrictions. */
static uint64_t guard_effect(const struct guard_search *s, const struct reg_route *route)
{
    uint64_t hash = hash64(hash64(0, route->path), route->hosts.raw);
    hash = hash64(hash64(hash, route->scopes.raw), route->labels.raw);
    if (route->plugins.len > 0 && !s->input->is_unfinalized) {
        hash = hash64(hash, route->plugins);
    }
    const uint64_t flags = (uint64_t)route->match | (uint64_t)route->closure << 2 |
                           (uint64_t)(route->auth == ROUTE_AUTH_REQUIRED) << 4 |
                           (uint64_t)route->disabled << 5 |
                           (uint64_t)reg_route_is_import(route) << 6;
    return hash ^ hash64_mix(flags | (uint64_t)route->methods << 16 |
                             (uint64_t)(uint32_t)route->priority << 32);
}

/* Returns @route as it is compared. Only a preview replaces its hosts. */
static struct reg_route guard_view(const struct guard_search *s, const struct reg_route *route)
{
    struct reg_route view = *route;
    view.hosts = s->input->ignores_hosts ? (struct reg_list){{NULL, 0}} : view.hosts;
    view.plugins = s->input->is_unfinalized ? slice_of(NULL, 0) : view.plugins;
    return view;
}

/* Sets s->others_found to the routes of @tree that may overlap with @route. */
static void guard_find_others(struct guard_search *s,
                              struct route_tree *tree,
                              const struct reg_route *route)
{
    *s->input->steps_left -= (int64_t)route_tree_find(tree, route, &s->others_found);
}

/* ---- one guard ---- */

/* Returns the guard of @route for the requests of @requests, with the restrictions of that route.
 * It has no ID yet, and its texts are valid until the next call. */
static struct reg_route guard_derive(struct guard_search *s,
                                     const struct guard_pair *pair,
                                     const struct reg_route *requests)
{
    const struct reg_route *route = &pair->route;
    struct reg_route guard = *route;
    guard.auth = MAX(route->auth, requests->auth);
    guard.scopes = route_join_scopes(&s->scopes, route->scopes, requests->scopes);
    guard.plugins =
        route_has_foreign_restriction(requests, NULL) ? requests->plugins : guard.plugins;
    guard.hosts = route_common_hosts(&s->hosts, route, requests);
    guard.methods = route_common_methods(route->methods, requests->methods);
    if (reg_route_is_import(requests) && !reg_route_is_import(route)) {
        /* The guard is an import too. As a base path, it would follow the route. */
        guard.source = requests->source == ROUTE_BASE_PATH ? ROUTE_PATH_LIST : requests->source;
    } else if (route->source == ROUTE_KV) {
        guard.source = ROUTE_BODY;
    }
    /* No route can strip a part of a segment, so the guard of "/filesa" leaves that path as it is.
     */
    guard.strip = pair->is_forwarded ? slice_of(NULL, 0) : guard.strip;
    guard_narrow_path(&guard, requests, route, &s->path);
    guard.strip = route->strip;
    if (!route_can_strip(&guard)) {
        guard.strip = guard.rewrite = slice_of(NULL, 0);
    }
    guard_must_have(buf_ok(&s->scopes) && buf_ok(&s->hosts) && buf_ok(&s->path));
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
    guard_must_have(buf_ok(&storage));
    buf_fini(&s->other_hosts);
    s->other_hosts = storage;
}

/* Returns the route in whose place the set's own order has @protection. That is the first prefix
 * that would hide a regular expression, or else @protection itself. */
static struct reg_route guard_find_anchor(struct guard_search *s,
                                          const struct reg_route *protection)
{
    struct reg_route anchor = *protection;
    if (protection->match != ROUTE_REGEX) {
        return anchor;
    }
    (void)route_tree_find(&s->own_trees.requested, protection, &s->others_found); /* few steps */
    for (size_t i = 0; i < s->others_found.len; i++) {
        const struct reg_route own = guard_view(s, &s->set->routes[s->others_found.items[i]]);
        if (!own.disabled && guard_is_promoted(protection, &own) &&
            reg_route_rank(&own) < reg_route_rank(&anchor)) {
            anchor = own;
        }
    }
    return anchor;
}

/* Returns true if the set's route @own forwards requests to a part of the protected paths, and that
 * part has all forwarded paths of the weaker route. */
static bool guard_exempts_forwarded(struct guard_search *s,
                                    const struct guard_pair *pair,
                                    const struct reg_route *own)
{
    const struct reg_route part = route_forwarded(own, &s->forwarded[0]);
    const struct reg_route whole = route_forwarded(&pair->protection, &s->forwarded[1]);
    const struct reg_route weaker = route_forwarded(&pair->route, &s->forwarded[2]);
    return slice_eq(own->port, pair->route.port) && route_covers_path(&part, &weaker) &&
           route_covers_path(&whole, &part) && !route_covers_path(&part, &whole) &&
           (guard_precedes(own, &pair->protection) || !guard_overlaps(own, &pair->protection));
}

/* Removes the requests that the set itself exempts from its protected route. Returns false if none
 * remain. A closed route without a certain order has no exemptions. */
static bool guard_remove_exempt(struct guard_search *s,
                                const struct guard_pair *pair,
                                struct reg_route *guard)
{
    const struct reg_route anchor = guard_find_anchor(s, &pair->protection);
    if (pair->is_forwarded) {
        const struct reg_route weaker = route_forwarded(&pair->route, &s->forwarded[0]);
        guard_find_others(s, &s->own_trees.forwarded, &weaker);
    } else {
        guard_find_others(s, &s->own_trees.requested, guard);
    }
    for (size_t i = 0; i < s->others_found.len && pair->protection.closure != ROUTE_CLOSES_OWN;
         i++) {
        const struct reg_route *published = &s->set->routes[s->others_found.items[i]];
        const struct reg_route own = guard_view(s, published);
        const bool exempts =
            pair->is_forwarded
                ? guard_exempts_forwarded(s, pair, &own)
                : (route_covers_path(&own, guard) || route_covers_path(&own, &pair->route)) &&
                      guard_precedes(&own, &pair->protection) && guard_precedes(&own, &anchor);
        if (!exempts || !guard_accompanies(&own, guard) ||
            (s->input->ignores_hosts && !route_covers_hosts(published, pair->published))) {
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
    while (route_tree_size(&s->served_tree) < s->served->routes.len) {
        route_tree_add(&s->served_tree, &s->served->routes.items[route_tree_size(&s->served_tree)]);
    }
    guard_find_others(s, &s->served_tree, guard);
    for (size_t i = 0; i < s->others_found.len; i++) {
        const struct reg_route other =
            guard_view(s, &s->served->routes.items[s->others_found.items[i]]);
        /* A prefix can promote an expression past a broader one. */
        const bool has_fixed_order = route->match != ROUTE_REGEX || other.match != ROUTE_REGEX ||
                                     other.priority > route->priority ||
                                     route_covers(route, &other);
        /* Another service's claim can displace a published route. A stricter one then closes its
         * requests, but any other leaves them to @route. */
        const bool is_reliable = s->input->is_unfinalized || other.source == ROUTE_KV ||
                                 !route_is_as_strict(route, &other);
        if (has_fixed_order && is_reliable && route_covers(&other, guard) &&
            guard_accompanies(&other, guard) && guard_precedes(&other, route)) {
            return true;
        }
    }
    return false;
}

/* Returns true if @route can send requests to the instances of the current set. A partial route of
 * Fabio reaches only the instances that have a route to the same pool. */
static bool guard_reaches_set(const struct guard_search *s, const struct reg_route *route)
{
    bool is_in_pool = !route->is_partial || route->source != ROUTE_FABIO;
    for (size_t i = 0; i < s->set->n_routes && !is_in_pool; i++) {
        is_in_pool = slice_eq(s->set->routes[i].pool, route->pool);
    }
    return s->set->is_remote || (is_in_pool && s->input->reaches(s->input->arg, s->set, route));
}

/* Gives @guard its ID. It is closed if no route can have all restrictions of the @pair. */
static void guard_finish(struct guard_search *s,
                         const struct guard_pair *pair,
                         struct reg_route *guard)
{
    const bool is_closed =
        pair->protection.closure != ROUTE_NOT_CLOSED && !s->input->is_unfinalized;
    if (is_closed || reg_list_count(guard->scopes) > GUARD_SCOPES_MAX ||
        !route_is_as_strict(guard, &pair->route)) {
        route_close_path(guard, &s->scopes);
    }
    if (s->input->is_unfinalized) {
        guard->plugins = s->served->routes.items[pair->position].plugins;
    }
    buf_reset(&s->id);
    buf_printf(&s->id, "%.*s" ROUTE_GUARD_ID "%012llx", SLICE_ARGS(guard->id),
               (unsigned long long)(hash64_mix(guard_effect(s, guard)) >> 16));
    guard_must_have(buf_ok(&s->scopes) && buf_ok(&s->id));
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

/* Applies the protection of @pair to the @requests that its weaker route would receive. */
static void guard_add_if_needed(struct guard_search *s,
                                struct guard_pair *pair,
                                const struct reg_route *requests)
{
    pair->route = guard_view(s, &s->served->routes.items[pair->position]);
    if (pair->route.disabled || !guard_overlaps(&pair->route, requests) ||
        !guard_reaches_set(s, &pair->route)) {
        return;
    }
    struct reg_route guard = guard_derive(s, pair, requests);
    const bool had_all_methods = guard.methods == 0;
    if (guard_is_shadowed(s, &guard, &pair->route) || !guard_remove_exempt(s, pair, &guard)) {
        return;
    }
    if (!guard_is_shadowed(s, &guard, &pair->route)) {
        guard_finish(s, pair, &guard);
        const struct route_guard added = {route_list_add(s->served, &guard), pair->position,
                                          pair->published, s->set != &s->pinned_set ? s->set : NULL,
                                          pair->is_forwarded};
        if (!s->input->on_guard(s->input->arg, &added)) {
            route_list_pop(s->served);
            return;
        }
    }
    if (had_all_methods && guard.methods != 0) {
        guard_limit_methods(s, pair->position);
    }
}

/* A protected route also protects the other spellings of its path (api/gateways/rules/spelling.h).
 * A guard gets those that its own route matches, so only the remaining routes need a comparison. */
static void guard_compare_pair(struct guard_search *s,
                               struct guard_pair *pair,
                               struct reg_route requests)
{
    const struct reg_route route = pair->route;
    guard_add_if_needed(s, pair, &requests);
    if (route.match == ROUTE_TEMPLATE && requests.match == ROUTE_PREFIX && requests.path.len > 1 &&
        requests.path.p[requests.path.len - 1] == '/') {
        struct reg_route bare = requests;
        bare.match = ROUTE_EXACT;
        bare.path.len--;
        guard_add_if_needed(s, pair, &bare);
        requests = route_paths_overlap(&requests, &route) ? requests : bare;
    }
    if (!s->input->is_unfinalized && routes_overlap_loosely(&requests, &route) &&
        !routes_overlap(&requests, &route)) {
        requests.methods = route_methods_with_head(&requests);
        if (!route_paths_overlap(&requests, &route)) {
            requests.match = route.match;
            requests.path = route.path;
        }
        guard_add_if_needed(s, pair, &requests);
    }
}

/* ---- one set ---- */

static bool guard_has_pinned_route(const struct guard_search *s, const struct reg_route *route)
{
    const struct slice id =
        route->closure != ROUTE_NOT_CLOSED ? route_rejected_id(route) : route->id;
    return hash_map_find(&s->pinned_ids, hash64(0, id)) != NULL;
}

static void guard_fill_trees(struct guard_search *s,
                             struct guard_trees *trees,
                             const struct reg_route *routes,
                             size_t n)
{
    route_tree_clear(&trees->requested);
    route_tree_clear(&trees->forwarded);
    trees->requested.is_flat = s->input->is_unfinalized;
    for (size_t i = 0; i < n && s->protections.len > 0; i++) {
        route_tree_add(&trees->requested, &routes[i]);
        if (s->has_moves) {
            const struct reg_route forwarded = route_forwarded(&routes[i], &s->forwarded[0]);
            route_tree_add(&trees->forwarded, &forwarded);
        }
    }
}

static void guard_select_set(struct guard_search *s, const struct route_set *set)
{
    s->set = set;
    s->protections.len = s->n_missing = 0;
    s->has_one_host_list = true;
    hash_map_clear(&s->own_effects);
    *s->input->steps_left -= (int64_t)set->n_routes;
    for (size_t i = 0; i < set->n_routes; i++) {
        const struct reg_route *route = &set->routes[i];
        s->has_one_host_list =
            s->has_one_host_list && slice_eq(route->hosts.raw, set->routes[0].hosts.raw);
        const uint64_t effect = guard_effect(s, route);
        const bool is_served = hash_map_find(&s->served_effects, effect) != NULL;
        (void)hash_map_put(&s->own_effects, effect, true); /* it may be known */
        const bool applies =
            route->closure == ROUTE_CLOSES_OWN ? !is_served || s->has_moves : !route->disabled;
        const bool counts =
            set == &s->pinned_set ? route->source == ROUTE_KV : !guard_has_pinned_route(s, route);
        if (route_strictness(route) == 0 || !applies || !counts) {
            continue;
        }
        guard_must_have(vector_push(&s->protections, route));
        if (!is_served) {
            s->protections.items[s->protections.len - 1] = s->protections.items[s->n_missing];
            s->protections.items[s->n_missing++] = *route;
        }
    }
    guard_must_have(!s->own_effects.failed);
    guard_fill_trees(s, &s->own_trees, set->routes, set->n_routes);
    guard_fill_trees(s, &s->protection_trees, s->protections.items, s->protections.len);
}

static bool guard_is_within_limits(const struct guard_search *s)
{
    return *s->input->steps_left > 0 && s->served->routes.len < s->length_max;
}

static bool guard_is_pinned(const struct guard_search *s, size_t position)
{
    return s->served->routes.items[position].source == ROUTE_KV &&
           (s->input->current == NULL ||
            hash_map_find(&s->pinned_effects, s->effects.items[position]) != NULL);
}

/* Sets the protected route of @pair. Returns true if the other route lacks its restrictions. */
static bool guard_select_protection(const struct guard_search *s, struct guard_pair *pair, size_t i)
{
    pair->published = &s->protections.items[i];
    pair->protection = guard_view(s, pair->published);
    return !route_is_as_strict(&pair->route, &pair->protection);
}

/* Returns true if the pinned @route opens the paths of the protected route of @pair. */
static bool guard_is_overridden(const struct guard_search *s,
                                const struct reg_route *route,
                                const struct guard_pair *pair)
{
    return (!s->input->ignores_hosts || route_covers_hosts(route, pair->published)) &&
           (s->input->is_unfinalized || guard_precedes(&pair->route, &pair->protection));
}

/* If both routes are served, and the set or an operator has chosen the weaker one, their order is
 * intended. A preview can join routes that had different hosts, also pinned ones. */
static void guard_compare_requests(struct guard_search *s, size_t position)
{
    const struct reg_route route = s->served->routes.items[position];
    const bool joins_hosts = s->input->ignores_hosts;
    const bool is_pinned = guard_is_pinned(s, position);
    const bool is_intended = (hash_map_find(&s->own_effects, s->effects.items[position]) != NULL &&
                              (!joins_hosts || s->has_one_host_list)) ||
                             (is_pinned && !joins_hosts && !s->input->is_unfinalized);
    const size_t n = is_intended ? s->n_missing : s->protections.len;
    struct guard_pair pair = {.position = position, .route = guard_view(s, &route)};
    struct route_numbers *found = &s->protections_found;
    found->len = 0;
    const size_t steps = n > 0 ? route_tree_find(&s->protection_trees.requested, &route, found) : 0;
    *s->input->steps_left -= 1 + (int64_t)(s->input->is_unfinalized ? n : steps);
    for (size_t i = 0; i < found->len && found->items[i] < n && route.closure == ROUTE_NOT_CLOSED &&
                       guard_is_within_limits(s);
         i++) {
        /* A served route of this kind already precedes every weaker route of its service. */
        const bool closes_own = s->protections.items[found->items[i]].closure == ROUTE_CLOSES_OWN &&
                                found->items[i] >= s->n_missing;
        if (!closes_own && guard_select_protection(s, &pair, found->items[i]) &&
            !(is_pinned && guard_is_overridden(s, &route, &pair))) {
            guard_compare_pair(s, &pair, pair.protection);
        }
    }
}

/* Routes that change a path in the same way need no second comparison. */
static void guard_compare_forwarded(struct guard_search *s, size_t position)
{
    const struct reg_route route = guard_view(s, &s->served->routes.items[position]);
    if (route.disabled || route.closure != ROUTE_NOT_CLOSED || guard_is_pinned(s, position) ||
        !guard_reaches_set(s, &route)) {
        return;
    }
    struct guard_pair pair = {.position = position, .route = route, .is_forwarded = true};
    struct route_numbers *found = &s->protections_found;
    const struct reg_route forwarded = route_forwarded(&route, &s->forwarded[0]);
    *s->input->steps_left -=
        (int64_t)route_tree_find(&s->protection_trees.forwarded, &forwarded, found);
    for (size_t i = 0; i < found->len && guard_is_within_limits(s); i++) {
        if (!guard_select_protection(s, &pair, found->items[i]) ||
            routes_move_alike(&route, &pair.protection) ||
            !slice_eq(route.port, pair.protection.port)) {
            continue;
        }
        struct reg_route origins[ROUTE_ORIGINS_MAX];
        const struct reg_route target = route_forwarded(&pair.protection, &s->forwarded[0]);
        const unsigned n = route_find_origins(&route, &target, s->origins, origins);
        for (unsigned k = 0; k < n; k++) {
            guard_compare_pair(s, &pair, origins[k]);
        }
    }
}

/* ---- all sets ---- */

/* Compares the served routes that have not been compared yet with all sets. */
static void guard_compare_new_routes(struct guard_search *s)
{
    const size_t first = s->effects.len;
    const size_t end = s->served->routes.len;
    for (size_t i = first; i < end; i++) {
        const uint64_t effect = guard_effect(s, &s->served->routes.items[i]);
        guard_must_have(vector_push(&s->effects, &effect));
    }
    for (size_t k = 0; k <= s->input->n_sets && guard_is_within_limits(s); k++) {
        guard_select_set(s, k < s->input->n_sets ? &s->input->sets[k] : &s->pinned_set);
        /* A table has its own pinned routes, in the order that their operator has chosen. */
        const bool is_own_table = s->set == &s->pinned_set && s->input->current == NULL;
        for (size_t i = first; i < end && s->protections.len > 0; i++) {
            if (!is_own_table) {
                guard_compare_requests(s, i);
            }
            if (s->has_moves) {
                guard_compare_forwarded(s, i);
            }
        }
    }
}

static void guard_note_moves(struct guard_search *s, const struct reg_route *routes, size_t n)
{
    for (size_t i = 0; i < n && !s->has_moves && !s->input->is_unfinalized; i++) {
        s->has_moves = route_moves(&routes[i]);
    }
}

/* Reads the table and the pinned routes. Returns a copy of the current routes for the pinned set,
 * because guards can move the array of the table. */
static struct reg_route *guard_prepare(struct guard_search *s)
{
    const struct route_list *current = s->input->current != NULL ? s->input->current : s->served;
    struct reg_route *copy = calloc(current->routes.len + 1, sizeof *copy);
    guard_must_have(copy != NULL);
    for (size_t i = 0; i < s->served->routes.len; i++) {
        const uint64_t effect = guard_effect(s, &s->served->routes.items[i]);
        (void)hash_map_put(&s->served_effects, effect, true); /* it may be known */
    }
    for (size_t i = 0; i < current->routes.len; i++) {
        copy[i] = current->routes.items[i];
        if (copy[i].source == ROUTE_KV) {
            (void)hash_map_put(&s->pinned_ids, hash64(0, route_original_id(copy[i].id)), true);
            (void)hash_map_put(&s->pinned_effects, guard_effect(s, &copy[i]), true);
        }
    }
    guard_must_have(!s->served_effects.failed && !s->pinned_ids.failed &&
                    !s->pinned_effects.failed);
    if (s->pinned_ids.len > 0 && !s->input->is_unfinalized) {
        s->pinned_set =
            (struct route_set){.routes = copy, .n_routes = current->routes.len, .is_remote = true};
    }
    guard_note_moves(s, s->served->routes.items, s->served->routes.len);
    guard_note_moves(s, copy, current->routes.len);
    for (size_t i = 0; i < s->input->n_sets; i++) {
        guard_note_moves(s, s->input->sets[i].routes, s->input->sets[i].n_routes);
    }
    return copy;
}

static void guard_search_fini(struct guard_search *s)
{
    struct buf *const buffers[] = {
        &s->hosts,        &s->other_hosts,  &s->path,         &s->scopes,     &s->id,
        &s->forwarded[0], &s->forwarded[1], &s->forwarded[2], &s->origins[0], &s->origins[1]};
    for (size_t i = 0; i < sizeof buffers / sizeof buffers[0]; i++) {
        buf_fini(buffers[i]);
    }
    hash_map_fini(&s->served_effects);
    hash_map_fini(&s->pinned_ids);
    hash_map_fini(&s->pinned_effects);
    hash_map_fini(&s->own_effects);
    route_tree_fini(&s->served_tree);
    route_tree_fini(&s->own_trees.requested);
    route_tree_fini(&s->own_trees.forwarded);
    route_tree_fini(&s->protection_trees.requested);
    route_tree_fini(&s->protection_trees.forwarded);
    vector_fini(&s->effects);
    vector_fini(&s->protections);
    vector_fini(&s->protections_found);
    vector_fini(&s->others_found);
}

bool routes_protect(struct route_list *table, const struct protect_input *input)
{
    struct guard_search s = {
        .input = input,
        .served = table,
        .length_max = table->routes.len + ROUTE_GUARDS_MAX + !input->is_unfinalized,
        .served_tree.is_flat = input->is_unfinalized};
    struct reg_route *current = guard_prepare(&s);
    while (s.effects.len < table->routes.len && guard_is_within_limits(&s)) {
        guard_compare_new_routes(&s);
    }
    const bool is_complete = guard_is_within_limits(&s);
    for (size_t i = 0; i < input->n_sets; i++) {
        input->sets[i].is_protected = is_complete;
    }
    free(current);
    guard_search_fini(&s);
    return is_complete;
}
