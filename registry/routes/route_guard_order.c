#include "registry/routes/route_guard_order.h"

#include "base/vector.h"
#include "registry/routes/route_strictness.h"

/* ---- order ---- */

/* A closed route has its own rules in the table, so only its other restrictions decide its order.
 */
static bool guard_is_stricter(struct reg_route a, struct reg_route b)
{
    a.closure = b.closure = ROUTE_NOT_CLOSED;
    return route_is_stricter(&a, &b);
}

bool guard_accompanies(const struct reg_route *a, const struct reg_route *b)
{
    const struct slice gateway = route_gateway_label(a);
    return !a->disabled && (!reg_route_is_import(a) || reg_route_is_import(b)) &&
           (gateway.len == 0 || slice_eq(gateway, route_gateway_label(b)));
}

bool guard_is_promoted(const struct reg_route *route, const struct reg_route *broad)
{
    return route->match == ROUTE_REGEX && broad->match == ROUTE_PREFIX &&
           route->priority == broad->priority && route_covers(broad, route) &&
           guard_is_stricter(*route, *broad);
}

bool guard_precedes(const struct reg_route *a, const struct reg_route *b)
{
    if (guard_is_promoted(a, b) || guard_is_promoted(b, a)) {
        return a->match == ROUTE_REGEX;
    }
    if (route_order_rank(a) != route_order_rank(b)) {
        return route_order_rank(a) < route_order_rank(b);
    }
    return guard_is_stricter(*a, *b);
}

/* ---- common requests ---- */

/* Removes the text before the first @separator from *@rest, with that separator, and returns it. */
static struct slice guard_take_part(struct slice *rest, char separator)
{
    const char *end = rest->len > 0 ? memchr(rest->p, separator, rest->len) : NULL;
    const struct slice part = end != NULL ? slice_of(rest->p, (size_t)(end - rest->p)) : *rest;
    *rest = slice_from(*rest, end != NULL ? part.len + 1 : part.len);
    return part;
}

/* Returns true if @route is an expression such as "/(a|b)/c", whose first group has only literal
 * alternatives, and no path of @other can start with one of them. */
static bool guard_group_excludes(const struct reg_route *route, const struct reg_route *other)
{
    const struct slice front = route_literal_prefix(route);
    const struct slice path = route_literal_prefix(other);
    struct slice rest = slice_from(route->path, front.len);
    if (route->match != ROUTE_REGEX || !slice_starts(rest, SLICE_LIT("(")) ||
        !slice_starts(path, front)) {
        return false;
    }
    rest = slice_from(rest, 1);
    struct slice group = guard_take_part(&rest, ')');
    const struct slice text = slice_from(path, front.len);
    bool excludes = group.len > 0 && group.p[group.len - 1] != '|';
    for (size_t i = 0; i < group.len; i++) {
        excludes = excludes && strchr("([*+?.\\", group.p[i]) == NULL;
    }
    while (excludes && group.len > 0) {
        const struct slice choice = guard_take_part(&group, '|');
        excludes = !slice_starts(text, choice) && !slice_starts(choice, text);
    }
    return excludes;
}

bool guard_overlaps(const struct reg_route *a, const struct reg_route *b)
{
    if (!routes_overlap(a, b) || guard_group_excludes(a, b) || guard_group_excludes(b, a)) {
        return false;
    }
    const struct slice gateway = route_gateway_label(a);
    return gateway.len == 0 || route_gateway_label(b).len == 0 ||
           slice_eq(gateway, route_gateway_label(b));
}

/* Sets the path of @out to that of @template, with each parameter replaced by the whole segment
 * that @other has at its place. */
static void guard_fill_template(struct reg_route *out,
                                const struct reg_route *template,
                                const struct reg_route *other,
                                struct buf *storage)
{
    const bool has_open_end = other->match == ROUTE_PREFIX || other->match == ROUTE_REGEX;
    struct slice known = other->match == ROUTE_REGEX ? route_literal_prefix(other) : other->path;
    while (has_open_end && known.len > 0 && known.p[known.len - 1] != '/') {
        known.len--;
    }
    bool has_parameter = false;
    buf_reset(storage);
    for (struct slice rest = template->path; rest.len > 0;) {
        const char *start = rest.p;
        const struct slice own = guard_take_part(&rest, '/');
        const struct slice literal = guard_take_part(&known, '/');
        const bool is_filled = slice_starts(own, SLICE_LIT("{")) && literal.len > 0 &&
                               !slice_starts(literal, SLICE_LIT("{"));
        has_parameter = has_parameter || (slice_starts(own, SLICE_LIT("{")) && !is_filled);
        buf_add_slice(storage, is_filled ? literal : own);
        buf_add_str(storage, start + own.len < template->path.p + template->path.len ? "/" : "");
    }
    if (buf_ok(storage) && storage->len <= ROUTE_PATH_MAX) {
        out->path = buf_slice(storage);
        out->match = has_parameter ? ROUTE_TEMPLATE : ROUTE_EXACT;
    }
}

void guard_narrow_path(struct reg_route *route,
                       const struct reg_route *other,
                       const struct reg_route *weak,
                       struct buf *storage)
{
    struct reg_route narrow = *route;
    if (route->match == ROUTE_EXACT || route_covers_path(other, route)) {
        return;
    }
    if (route_covers_path(route, other)) {
        narrow.match = other->match;
        narrow.path = other->path;
    } else if (route->match == ROUTE_TEMPLATE) {
        guard_fill_template(&narrow, route, other, storage);
    } else if (other->match == ROUTE_TEMPLATE) {
        guard_fill_template(&narrow, other, route, storage);
    }
    const size_t stripped = route->strip.len;
    const bool can_strip = slice_starts(route_literal_prefix(&narrow), route->strip) &&
                           (narrow.path.len == stripped || narrow.path.p[stripped] == '/');
    /* A wider path would take requests from other services. */
    const bool is_inside = route->match == ROUTE_TEMPLATE || route_covers_path(route, &narrow);
    if (can_strip && is_inside && guard_precedes(&narrow, weak)) {
        *route = narrow;
    }
}
