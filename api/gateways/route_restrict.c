/* Each previous route is compared with the current routes of its service, in their matching order.
 * A current route that overlaps with it and is stricter has one of two effects:
 *
 *     previous    current                    result
 *     /...        /admin/... auth=required   the current route is added, and matches first
 *     /a/b/...    /a/... auth=required       the previous route gets the restriction
 *
 * After STEPS_MAX comparisons, the remaining routes of services with restrictions are closed. */
#include "api/gateways/route_restrict.h"

#include <stdlib.h>

#include "api/endpoints/common.h"
#include "api/gateways/route_query.h"
#include "api/gateways/route_table.h"
#include "base/hash.h"
#include "base/vector.h"
#include "registry/routes/route_closure.h"
#include "registry/routes/route_plugins.h"
#include "registry/routes/route_preview.h"
#include "registry/routes/route_split.h"
#include "registry/routes/route_strictness.h"

enum { STEPS_MAX = 20 * 1000 * 1000 };

struct current_route {
    const struct reg_route *route;
    bool is_restricted;
    bool is_needed, is_added; /* among the previous routes */
};

/* The routes of one service. */
struct restriction {
    struct api_req *r;
    enum restrict_mode mode;
    int64_t *steps_left;
    VECTOR(struct reg_route) routes;      /* the previous ones, and then the added ones */
    VECTOR(struct current_route) current; /* in matching order */
    bool has_restrictions, has_split;
    bool failed;
};

/* ---- comparisons ---- */

/* Returns true if @a is known to match every request of @b. */
static bool restrict_covers(const struct reg_route *a, const struct reg_route *b)
{
    return !a->disabled && route_covers(a, b);
}

/* Returns true if @current leads to every instance of @previous. Only then do the restrictions of
 * @current suffice for them. */
static bool restrict_has_instances(const struct reg_route *current,
                                   const struct reg_route *previous)
{
    return (current->subset.len == 0 || slice_eq(current->subset, previous->subset)) &&
           (!current->is_partial ||
            (previous->is_partial && slice_eq(current->pool, previous->pool)));
}

/* Returns true if both routes match the same requests, at the same place in the order. */
static bool restrict_is_equivalent(const struct reg_route *a, const struct reg_route *b)
{
    return a->priority == b->priority && routes_match_equally(a, b) && a->disabled == b->disabled &&
           a->import_priority == b->import_priority &&
           (a->source == ROUTE_BASE_PATH) == (b->source == ROUTE_BASE_PATH);
}

/* Returns true if a derived rule (rules/rules.h) can put @route before the earlier route @other. */
static bool restrict_may_overtake(const struct reg_route *route, const struct reg_route *other)
{
    return route->match == ROUTE_REGEX || route->closure == ROUTE_CLOSES_OWN ||
           route->pool.len > 0 || reg_route_rank(route) == reg_route_rank(other);
}

/* Returns true if the stricter @route is certain to get the requests that it shares with @weak. */
static bool restrict_precedes(const struct reg_route *route, const struct reg_route *weak)
{
    if (route->closure == ROUTE_CLOSES_OWN) {
        return route->priority >= weak->priority && weak->match != ROUTE_EXACT &&
               weak->pool.len == 0;
    }
    const bool is_hidden = route->match == ROUTE_REGEX && route->priority == weak->priority &&
                           weak->match == ROUTE_PREFIX && restrict_covers(weak, route) &&
                           route_is_as_strict(route, weak);
    return is_hidden || reg_route_rank(route) < reg_route_rank(weak);
}

/* Returns true if a previous route already applies the restrictions of @route. Unless @weak is
 * NULL, that can be a broader route that precedes @weak. */
static bool restrict_is_applied(struct restriction *s,
                                const struct reg_route *route,
                                const struct reg_route *weak)
{
    *s->steps_left -= (int64_t)s->routes.len;
    for (size_t i = 0; i < s->routes.len; i++) {
        const struct reg_route *other = &s->routes.items[i];
        const bool shields = weak != NULL && restrict_covers(other, route) &&
                             reg_route_rank(other) < reg_route_rank(weak);
        if ((shields || restrict_is_equivalent(other, route)) && route_is_as_strict(other, route)) {
            return true;
        }
    }
    return false;
}

/* ---- changes of a previous route ---- */

/* The scope keeps a protected route of the same rank from preceding or replacing @route. */
static void restrict_close(struct restriction *s, struct reg_route *route)
{
    struct buf *storage = api_buf(s->r);
    struct reg_list_builder scopes;
    reg_list_begin(&scopes, storage);
    reg_list_add(&scopes, SLICE_LIT(ROUTE_SCOPE_CLOSED));
    route->scopes = reg_list_end(&scopes);
    s->failed = s->failed || !buf_ok(storage);
    route->closure = ROUTE_CLOSES_PATH;
    route->auth = ROUTE_AUTH_REQUIRED;
}

/* Gives @route the restrictions of @strict. Two sets of plugins cannot be combined. */
static void restrict_tighten(struct restriction *s,
                             struct reg_route *route,
                             const struct reg_route *strict)
{
    enum { SCOPES_MAX = 32 };
    const bool needs_plugins =
        route_has_foreign_restriction(strict, NULL) && !slice_eq(route->plugins, strict->plugins);
    if (s->mode != RESTRICT_APPLY || strict->closure != ROUTE_NOT_CLOSED ||
        (needs_plugins && route_has_foreign_restriction(route, NULL)) ||
        reg_list_count(route->scopes) + reg_list_count(strict->scopes) > SCOPES_MAX) {
        restrict_close(s, route);
        return;
    }
    route->plugins = needs_plugins ? strict->plugins : route->plugins;
    route->auth = MAX(route->auth, strict->auth);
    struct buf *storage = api_buf(s->r);
    route->scopes = route_join_scopes(storage, route->scopes, strict->scopes);
    s->failed = s->failed || !buf_ok(storage);
}

static bool restrict_is_unchanged(const struct restriction *s, const struct reg_route *route)
{
    for (size_t i = 0; i < s->current.len; i++) {
        const struct reg_route *other = s->current.items[i].route;
        if (restrict_is_equivalent(route, other) && route_is_as_strict(route, other) &&
            route_is_as_strict(other, route) && restrict_has_instances(other, route)) {
            return true;
        }
    }
    return false;
}

/* Compares @route with the current routes, and returns true if it has changed. An unchanged route
 * has the same order relative to an added route as in the current table. A restricted route also
 * serves other spellings of its path, so a current route with the same path does not cover it. */
static bool restrict_compare(struct restriction *s, struct reg_route *route)
{
    const bool is_unchanged = restrict_is_unchanged(s, route);
    const bool is_open = route_strictness(route) == 0;
    const struct reg_route *cover = NULL; /* the first current route that has all its requests */
    *s->steps_left -= 2 * (int64_t)s->current.len;
    for (size_t i = 0; i < s->current.len && *s->steps_left > 0; i++) {
        struct current_route *current = &s->current.items[i];
        const struct reg_route *strict = current->route;
        const bool applies = current->is_restricted &&
                             (cover == NULL || !is_open || restrict_may_overtake(strict, cover)) &&
                             (routes_overlap_loosely(strict, route) ||
                              (!is_open && routes_overlap_loosely(route, strict)));
        if (cover == NULL && restrict_covers(strict, route) &&
            restrict_has_instances(strict, route)) {
            cover = strict;
        }
        if (!applies || route_is_as_strict(route, strict)) {
            continue;
        }
        const bool can_add = is_unchanged || restrict_precedes(strict, route);
        if (can_add && restrict_is_applied(s, strict, route)) {
            continue;
        }
        if (can_add && cover != strict && s->mode != RESTRICT_CLOSE) {
            current->is_needed = true;
        } else {
            restrict_tighten(s, route, strict);
            return true;
        }
    }
    if (*s->steps_left <= 0) {
        restrict_close(s, route);
    }
    return false;
}

/* ---- added routes ---- */

/* Returns a closed route for the requests of @route, without its expression and its settings. */
static struct reg_route restrict_denial(struct restriction *s, const struct reg_route *route)
{
    struct reg_route denial = {.service = route->service,
                               .id = route->id,
                               .methods = route->methods,
                               .match = route->match,
                               .priority = route->priority,
                               .path = route->path,
                               .hosts = route->hosts,
                               .labels = route->labels,
                               .pool = route->pool,
                               .import_priority = route->import_priority,
                               .source = route->source};
    restrict_close(s, &denial);
    if (route->match == ROUTE_REGEX) {
        denial.match = ROUTE_PREFIX;
        denial.path.len = route_fixed_part(route);
        denial.closure = ROUTE_CLOSES_OWN;
        denial.disabled = true;
    }
    return denial;
}

/* Returns @id, or another ID if a previous route has it. */
static struct slice restrict_free_id(const struct restriction *s, struct slice id)
{
    enum { KEPT_MAX = ROUTE_ID_MAX - 20 };
    for (size_t i = 0; i < s->routes.len; i++) {
        if (slice_eq(s->routes.items[i].id, id)) {
            return slice_str(handler_printf(s->r, "%.*s.%016llx", (int)MIN(id.len, KEPT_MAX), id.p,
                                            (unsigned long long)hash64(HASH64_INIT, id)));
        }
    }
    return id;
}

/* Appends the needed current routes that are still missing. */
static void restrict_add_needed(struct restriction *s)
{
    for (size_t i = 0; i < s->current.len && !s->failed; i++) {
        struct current_route *current = &s->current.items[i];
        if (current->is_needed && !current->is_added &&
            !restrict_is_applied(s, current->route, NULL)) {
            const bool denies =
                s->mode == RESTRICT_DENY && current->route->closure == ROUTE_NOT_CLOSED;
            struct reg_route route = denies ? restrict_denial(s, current->route) : *current->route;
            route.service = s->routes.items[0].service; /* the spelling may have changed */
            route.id = restrict_free_id(s, route.id);
            s->failed = s->failed || !vector_push(&s->routes, &route);
        }
        current->is_added = current->is_needed;
    }
}

/* An added route can serve requests that no previous route matches, so it is compared too. */
static void restrict_routes(struct restriction *s)
{
    for (size_t i = 0; i < s->routes.len && !s->failed; i++) {
        struct reg_route *route = &s->routes.items[i];
        bool has_changed = !route->disabled;
        while (has_changed && route->closure == ROUTE_NOT_CLOSED && !s->failed) {
            has_changed = restrict_compare(s, route); /* each change adds a restriction */
        }
        if (i + 1 == s->routes.len) {
            restrict_add_needed(s);
        }
    }
}

/* Returns true if the previous @route could reach instances without a share, or with the hosts of a
 * preview, in a way that no current route does. The current routes then lack their restrictions. */
static bool restrict_is_withdrawn(struct restriction *s, const struct reg_route *route)
{
    if (route->subset.len == 0 || !(s->has_split || route_is_preview(route))) {
        return false;
    }
    *s->steps_left -= (int64_t)s->current.len;
    for (size_t i = 0; i < s->current.len && *s->steps_left > 0; i++) {
        const struct reg_route *current = s->current.items[i].route;
        if (slice_eq(current->subset, route->subset) && restrict_is_equivalent(current, route)) {
            return false;
        }
    }
    return true;
}

static void restrict_service(struct restriction *s,
                             const struct route_query *query,
                             struct route_swap_service *service)
{
    struct reg_route route;
    struct reg_kv split;
    s->has_split = route_split_entry(s->r->reader, service->name, &split);
    for (struct rd it = rd_of(service->records); rd_left(&it) > 0 && !s->failed;) {
        s->failed = reg_route_decode(rd_bytes(&it), &route) != 0 ||
                    (route_query_assigns(query, &route) && !restrict_is_withdrawn(s, &route) &&
                     !vector_push(&s->routes, &route));
    }
    if (s->has_restrictions) {
        restrict_routes(s);
    }
    struct buf *records = api_buf(s->r);
    struct buf record = BUF_INIT;
    for (size_t i = 0; i < s->routes.len && !s->failed; i++) {
        buf_reset(&record);
        reg_route_encode(&record, &s->routes.items[i]);
        buf_put_bytes(records, buf_slice(&record));
        s->failed = !buf_ok(&record) || !buf_ok(records);
    }
    buf_fini(&record);
    service->records = buf_slice(records);
}

/* ---- the current routes ---- */

static int restrict_compare_service(const void *name, const void *service)
{
    const struct slice a = *(const struct slice *)name;
    const struct slice b = ((const struct route_swap_service *)service)->name;
    for (size_t i = 0; i < a.len && i < b.len; i++) {
        const int difference = (unsigned char)slice_lower(a.p[i]) - (unsigned char)b.p[i];
        if (difference != 0) {
            return difference;
        }
    }
    return (a.len > b.len) - (a.len < b.len);
}

/* A closed route has no effect if a valid route replaces it. One that affects only its own service
 * also has no rule if no current route is weaker, but a previous route may be. */
static bool restrict_is_in_effect(struct api_req *r, const struct route_table *t, unsigned at)
{
    const struct reg_route *route = &t->routes[at];
    struct reg_route pinned;
    if (route->closure == ROUTE_NOT_CLOSED) {
        return !route->disabled;
    }
    return (t->findings[at] & ROUTE_DENIES) != 0 ||
           (route->closure == ROUTE_CLOSES_OWN &&
            !(reg_route_find(r->reader, route->service, route_rejected_id(route), &pinned) &&
              pinned.source == ROUTE_KV));
}

bool route_restrict(struct api_req *r, struct route_swap *swap, enum restrict_mode mode)
{
    const struct route_table *table = route_table(r);
    struct restriction *all = api_alloc(r, (swap->n + 1) * sizeof *all);
    struct route_query query;
    int64_t steps_left = STEPS_MAX;
    bool failed = table == NULL && !reg_read_cut(r->reader); /* a cut read is repeated */
    route_query_get(r, &query);
    for (unsigned i = 0; table != NULL && i < table->n && !failed; i++) {
        const struct reg_route *route = &table->routes[i];
        const struct route_swap_service *service = bsearch(
            &route->service, swap->services, swap->n, sizeof *service, restrict_compare_service);
        if (service != NULL && route_query_assigns(&query, route) &&
            restrict_is_in_effect(r, table, i)) {
            struct restriction *s = &all[service - swap->services];
            const struct current_route current = {route,
                                                  .is_restricted = route_strictness(route) > 0};
            s->has_restrictions = s->has_restrictions || current.is_restricted;
            failed = !vector_push(&s->current, &current);
        }
    }
    for (unsigned i = 0; i < swap->n; i++) {
        struct restriction *s = &all[i];
        s->r = r;
        s->mode = mode;
        s->steps_left = &steps_left;
        if (table != NULL && !failed) {
            restrict_service(s, &query, &swap->services[i]);
            failed = s->failed;
        }
        vector_fini(&s->routes);
        vector_fini(&s->current);
    }
    return !failed;
}
