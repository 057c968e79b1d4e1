/* A service must not get the requests of a protected route through a weaker route that leads to it.
 * Other routes cannot expose it, so only the routes of one group are compared. A frontend at "/"
 * thus keeps the path "/orders", although an API protects the paths below "/orders/".
 *
 * A group has a number of steps for each of its routes. Without steps, its routes are assumed to
 * overlap, and the rules deny more than necessary. */
#include "api/gateways/rules/rules_private.h"
#include "api/gateways/rules/spelling.h"
#include "registry/routes/route_closure.h"
#include "registry/routes/route_plugins.h"
#include "registry/routes/route_strictness.h"

enum {
    CLOSURES_MAX = 8, /* in front of one route; a further one closes all of it */
    SCOPES_MAX = 32,
    STEPS_PER_ROUTE = 20000
};

/* ---- closed routes ---- */

/* A closed route is not needed if a valid route protects the same requests, as during a deployment
 * of a misspelled version. An operator can also replace it with a pinned route. If its match is
 * only an estimate, that route needs the ID of the rejected one. */
static bool protection_replaces(const struct reg_route *valid, const struct reg_route *closed)
{
    const bool overrides = valid->source == ROUTE_KV && closed->source != ROUTE_KV;
    if (overrides && slice_eq(valid->id, route_rejected_id(closed))) {
        return true;
    }
    return closed->closure == ROUTE_CLOSES_PATH && routes_match_equally(valid, closed) &&
           slice_eq(valid->labels.raw, closed->labels.raw) &&
           (overrides ||
            (valid->priority >= closed->priority && route_is_as_strict(valid, closed)));
}

static bool protection_is_replaced(struct rule_builder *b, unsigned closed)
{
    for (unsigned i = b->first[closed]; i < b->n && b->steps_left-- > 0; i = b->next[i]) {
        const struct reg_route *other = &b->routes[i];
        if (other->closure == ROUTE_NOT_CLOSED && !other->disabled &&
            protection_replaces(other, &b->routes[closed]) &&
            slice_eq(other->service, b->routes[closed].service)) {
            return true;
        }
    }
    return false;
}

/* Returns true if the rejected route behind @closed could have preceded @route. */
static bool protection_could_precede(const struct reg_route *closed, const struct reg_route *route)
{
    if (closed->pool.len > 0 && route->pool.len > 0 && closed->source == route->source) {
        return closed->import_priority >= route->import_priority ||
               reg_route_rank(closed) < reg_route_rank(route);
    }
    if (closed->claim.is_waiting && closed->match != ROUTE_REGEX &&
        slice_eq(closed->id, route_rejected_id(closed))) { /* it is valid, so its rank is known */
        return reg_route_rank(closed) <= reg_route_rank(route);
    }
    if (closed->priority != route->priority) {
        return closed->priority > route->priority;
    }
    return route->match != ROUTE_EXACT || closed->match == ROUTE_EXACT ||
           slice_eq(closed->path, route->path);
}

static bool protection_closes(struct rule_builder *b, unsigned closed, unsigned i)
{
    const struct reg_route *closure = &b->routes[closed];
    const struct reg_route *route = &b->routes[i];
    if (closure->closure == ROUTE_CLOSES_PATH) { /* only a name has put @route first */
        return i < closed && reg_route_rank(closure) == reg_route_rank(route) &&
               rules_overlap(b, closed, i) && routes_overlap(closure, route) &&
               !route_is_as_strict(route, closure);
    }
    return protection_could_precede(closure, route) && rules_overlap(b, closed, i) &&
           !route_is_as_strict(route, closure);
}

/* Adds a rule in front of the route @i, for the requests that it shares with the closed route. */
static void protection_add_closure(struct rule_builder *b, unsigned closed, unsigned i, bool all)
{
    const struct reg_route *route = &b->routes[i];
    struct reg_route rule = b->routes[closed];
    const bool is_inside =
        all || route->match == ROUTE_EXACT ||
        (rule.match == ROUTE_PREFIX && slice_istarts(route_literal_prefix(route), rule.path));
    rule.hosts = all ? route->hosts : route_common_hosts(&b->hosts, route, &rule);
    rule.methods = route_common_methods(route->methods, all ? 0 : route_methods_with_head(&rule));
    rule.closure = ROUTE_CLOSES_PATH;
    if (is_inside) {
        rule.match = route->match;
        rule.path = route->path;
    }
    if (!is_inside || route->auth == ROUTE_AUTH_REQUIRED) {
        const size_t exact = is_inside ? 0 : route_common_prefix_length(&rule, route);
        route_add_spellings(&rule, exact, &b->path);
    }
    b->rules->findings[closed] |= ROUTE_DENIES;
    rules_add(b, &rule, closed, i, ORDER_CLOSURE);
}

/* Applies the closed routes of the group whose first route is at @first. */
static void protection_close_group(struct rule_builder *b, unsigned first)
{
    VECTOR(unsigned) closures = {0};
    for (unsigned i = first; i < b->n; i = b->next[i]) {
        const struct reg_route *route = &b->routes[i];
        const bool closes_path = route->closure == ROUTE_CLOSES_PATH && !route->disabled;
        if ((closes_path || route->closure == ROUTE_CLOSES_OWN) && !protection_is_replaced(b, i)) {
            b->rules->findings[i] |= closes_path ? ROUTE_DENIES : 0;
            b->failed = !vector_push(&closures, &i) || b->failed;
        }
    }
    for (unsigned i = first; i < b->n && closures.len > 0; i = b->next[i]) {
        unsigned count = 0;
        bool closes_all = b->routes[i].disabled || b->routes[i].closure != ROUTE_NOT_CLOSED;
        for (size_t k = 0; k < closures.len && !closes_all; k++) {
            const bool has_steps = b->steps_left-- > 0;
            if (!has_steps || protection_closes(b, closures.items[k], i)) {
                closes_all = !has_steps || count++ == CLOSURES_MAX;
                b->rules->findings[i] |= closes_all ? ROUTE_UNCOMPARED : 0;
                protection_add_closure(b, closures.items[k], i, closes_all);
            }
        }
    }
    vector_fini(&closures);
}

/* ---- other spellings ---- */

/* What the later routes that overlap with a protected route require of its other spellings. */
struct later_routes {
    size_t exact;          /* the prefix that all weaker routes share with it; SIZE_MAX: none */
    struct reg_list hosts; /* of the weaker routes, if those are equal; otherwise any */
    unsigned first_weaker; /* its position; 0 if unknown */
    bool has_head_route;   /* one is published for its HEAD requests */
    /* The spellings precede these routes, so they need all of their restrictions. */
    bool closes;
    bool authenticates;
    struct slice scopes[SCOPES_MAX];
    unsigned n_scopes;
};

static void protection_add_scopes(struct later_routes *later, struct reg_list scopes)
{
    struct slice scope;
    for (struct rd it = reg_list_iter(scopes); reg_list_next(&it, &scope);) {
        unsigned i = 0;
        while (i < later->n_scopes && !slice_eq(later->scopes[i], scope)) {
            i++;
        }
        if (i == SCOPES_MAX) {
            later->closes = true;
        } else if (i == later->n_scopes) {
            later->scopes[later->n_scopes++] = scope;
        }
    }
}

static void protection_add_restrictions(struct later_routes *later,
                                        const struct reg_route *route,
                                        const struct reg_route *other)
{
    later->closes =
        later->closes || other->closure != ROUTE_NOT_CLOSED ||
        (!slice_eq(other->plugins, route->plugins) && route_has_foreign_restriction(other, NULL));
    later->authenticates = later->authenticates || other->auth == ROUTE_AUTH_REQUIRED;
    protection_add_scopes(later, other->scopes);
}

static void protection_note_later(struct later_routes *later,
                                  const struct reg_route *route,
                                  const struct reg_route *other)
{
    struct reg_route as_get = *other;
    as_get.methods = route->methods;
    if (other->methods == reg_route_method(SLICE_LIT("HEAD")) &&
        route_methods_with_head(route) != route->methods && routes_match_equally(&as_get, route)) {
        later->has_head_route = true;
        return;
    }
    if (!route_is_as_strict(other, route) ||
        (route->closure != ROUTE_NOT_CLOSED && other->closure == ROUTE_NOT_CLOSED)) {
        const bool has_same_hosts =
            later->exact == SIZE_MAX || slice_eq(later->hosts.raw, other->hosts.raw);
        later->hosts = has_same_hosts ? other->hosts : (struct reg_list){{NULL, 0}};
        later->exact = MIN(later->exact, route_common_prefix_length(route, other));
    }
    protection_add_restrictions(later, route, other);
}

static void protection_find_later(struct rule_builder *b, unsigned at, struct later_routes *later)
{
    const struct reg_route *route = &b->routes[at];
    protection_add_scopes(later, route->scopes);
    for (unsigned i = b->next[at]; i < b->n; i = b->next[i]) {
        if (b->steps_left <= 0) {
            *later = (struct later_routes){.exact = 0, .closes = true};
            b->rules->findings[at] |= ROUTE_UNCOMPARED;
            return;
        }
        if (rules_overlap(b, at, i) && rules_is_in_effect(b, i)) {
            const struct reg_route *other = &b->routes[i];
            b->steps_left -= (int64_t)(other->scopes.raw.len * (1 + later->n_scopes) / 8 +
                                       other->plugins.len + route->plugins.len);
            protection_note_later(later, route, other);
            if (later->exact != SIZE_MAX && later->first_weaker == 0) {
                later->first_weaker = i;
            }
        }
    }
}

static void protection_add_spelling_rules(struct rule_builder *b,
                                          unsigned at,
                                          const struct reg_route *rule,
                                          size_t exact)
{
    struct reg_route spelled = *rule;
    route_add_spellings(&spelled, exact, &b->path);
    spelled.methods = rule->methods;
    rules_add(b, &spelled, at, at, ORDER_ANY_CASE);
    if (route_can_strip(&spelled) || rule->closure != ROUTE_NOT_CLOSED) {
        return;
    }
    /* A prefix in another case cannot be stripped, but HEAD and a final slash can keep that. */
    spelled = *rule;
    route_add_spellings(&spelled, SIZE_MAX, &b->path);
    spelled.methods = rule->methods;
    if (route_can_strip(&spelled)) {
        rules_add(b, &spelled, at, at, ORDER_EXACT_CASE);
    } else if (rule->methods != b->routes[at].methods) {
        rules_add(b, rule, at, at, ORDER_EXACT_CASE);
    }
}

/* Returns the route at @at, with the hosts and the restrictions in @later. */
static struct reg_route protection_restrict(struct rule_builder *b,
                                            unsigned at,
                                            const struct later_routes *later)
{
    struct reg_route rule = b->routes[at];
    struct reg_list_builder scopes;
    buf_reset(&b->scopes);
    reg_list_begin(&scopes, &b->scopes);
    for (unsigned i = 0; i < later->n_scopes; i++) {
        reg_list_add(&scopes, later->scopes[i]);
    }
    rule.scopes = reg_list_end(&scopes);
    rule.hosts = route_common_hosts(&b->hosts, &rule, &(struct reg_route){.hosts = later->hosts});
    rule.methods = later->has_head_route ? rule.methods : route_methods_with_head(&rule);
    rule.closure = later->closes ? ROUTE_CLOSES_PATH : rule.closure;
    rule.auth = later->closes || later->authenticates ? ROUTE_AUTH_REQUIRED : rule.auth;
    return rule;
}

/* A parameter with an encoded slash matches many more paths than its route. Its rule therefore
 * comes as late as possible, and has the restrictions of all routes that it then overlaps. */
static void protection_add_encoded_slashes(struct rule_builder *b,
                                           unsigned at,
                                           struct later_routes *later)
{
    struct reg_route wide = b->routes[at];
    const unsigned anchor = later->first_weaker;
    if (anchor == 0 || !route_add_encoded_slashes(&wide, later->exact, &b->path)) {
        return;
    }
    for (unsigned i = anchor; i < b->n && !later->closes; i = b->next[i]) {
        const struct reg_route *other = &b->routes[i];
        b->steps_left -= (int64_t)(other->path.len + other->hosts.raw.len + other->scopes.raw.len);
        if (rules_is_in_effect(b, i) && routes_overlap_loosely(&wide, other)) {
            protection_add_restrictions(later, &wide, other);
        }
        later->closes = later->closes || b->steps_left <= 0;
    }
    struct reg_route rule = protection_restrict(b, at, later);
    rule.match = wide.match;
    rule.path = wide.path;
    rules_add(b, &rule, at, anchor, ORDER_ENCODED_SLASH);
}

static void protection_add_spellings(struct rule_builder *b, unsigned at)
{
    struct later_routes later = {.exact = SIZE_MAX};
    protection_find_later(b, at, &later);
    if (later.exact == SIZE_MAX) {
        return; /* no weaker route could serve another spelling */
    }
    const struct reg_route rule = protection_restrict(b, at, &later);
    protection_add_spelling_rules(b, at, &rule, later.exact);
    protection_add_encoded_slashes(b, at, &later);
}

/* Returns true if the prefix route @broad matches every request of @route. */
static bool protection_hides(const struct reg_route *broad, const struct reg_route *route)
{
    const bool has_methods =
        broad->methods == 0 || (route->methods != 0 && (route->methods & ~broad->methods) == 0);
    return broad->match == ROUTE_PREFIX && slice_starts(route_literal_prefix(route), broad->path) &&
           has_methods && route_covers_hosts(broad, route);
}

/* A regular expression comes after all prefixes of its priority. If a weaker one hides it entirely,
 * its protection would never apply, so it goes in front of that prefix. */
static void protection_add_hidden(struct rule_builder *b, unsigned at)
{
    const struct reg_route *route = &b->routes[at];
    for (unsigned i = b->first[at]; i < at && b->steps_left-- > 0; i = b->next[i]) {
        const struct reg_route *broad = &b->routes[i];
        if (broad->priority != route->priority || !rules_is_in_effect(b, i) ||
            !rules_overlap(b, at, i) || !protection_hides(broad, route)) {
            continue;
        }
        if (!route_is_as_strict(broad, route) && route_is_as_strict(route, broad)) {
            struct reg_route rule = *route;
            route_add_spellings(&rule, broad->path.len, &b->path);
            rule.methods = route_common_methods(rule.methods, broad->methods);
            rules_add(b, &rule, at, i, ORDER_HIDDEN);
        }
        return;
    }
}

static void protection_add_group(struct rule_builder *b, unsigned first)
{
    b->steps_left = 0;
    for (unsigned i = first; i < b->n; i = b->next[i]) {
        b->steps_left += STEPS_PER_ROUTE;
    }
    protection_close_group(b, first);
    for (unsigned i = first; i < b->n; i = b->next[i]) {
        const struct reg_route *route = &b->routes[i];
        if ((route->auth == ROUTE_AUTH_REQUIRED || route_has_foreign_restriction(route, NULL)) &&
            rules_is_in_effect(b, i)) {
            protection_add_spellings(b, i);
            if (route->match == ROUTE_REGEX) {
                protection_add_hidden(b, i);
            }
        }
    }
}

void rules_add_protection(struct rule_builder *b)
{
    for (unsigned i = 0; i < b->n; i++) {
        if (b->first[i] == i) {
            protection_add_group(b, i);
        }
    }
}
