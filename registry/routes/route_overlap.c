/* Paths are compared character by character. A parameter stands for any segment, and a regular
 * expression for any path that starts with its literal characters. */
#include "registry/routes/route_overlap.h"

enum { HOST_LENGTH_MAX = 253 };

struct slice route_gateway_label(const struct reg_route *route)
{
    struct slice name = {NULL, 0};
    return reg_map_get(route->labels, "gateway", &name) ? name : slice_of(NULL, 0);
}

struct slice route_literal_prefix(const struct reg_route *route)
{
    if (route->match == ROUTE_EXACT || route->match == ROUTE_PREFIX) {
        return route->path;
    }
    const char *variable = route->match == ROUTE_REGEX ? "()[|*+?.\\" : "{";
    size_t n = 0;
    while (n < route->path.len && strchr(variable, route->path.p[n]) == NULL) {
        n++;
    }
    const bool is_repeated = n > 1 && n < route->path.len && strchr("*+?", route->path.p[n]);
    return slice_of(route->path.p, is_repeated ? n - 1 : n);
}

size_t route_common_prefix_length(const struct reg_route *a, const struct reg_route *b)
{
    const struct slice x = route_literal_prefix(a);
    const struct slice y = route_literal_prefix(b);
    size_t n = 0;
    while (n < x.len && n < y.len && x.p[n] == y.p[n]) {
        n++;
    }
    return n;
}

/* ---- hosts and methods ---- */

bool route_host_covers(struct slice pattern, struct slice host)
{
    const struct slice suffix = slice_from(pattern, 1);
    return pattern.p[0] != '*'
               ? slice_eq(pattern, host)
               : host.len > suffix.len && slice_eq(slice_from(host, host.len - suffix.len), suffix);
}

unsigned route_host_rank(struct slice pattern)
{
    return pattern.p[0] == '*' ? HOST_LENGTH_MAX + 1 - (unsigned)pattern.len : 0;
}

unsigned route_hosts_rank(const struct reg_route *route)
{
    unsigned rank = 0;
    struct slice host;
    for (struct rd it = reg_list_iter(route->hosts); reg_list_next(&it, &host);) {
        rank = route_host_rank(host) > rank ? route_host_rank(host) : rank;
    }
    return rank;
}

uint64_t route_order_rank(const struct reg_route *route)
{
    /* A route from a base path yields to an equal route that was written on purpose. */
    const uint64_t rank = reg_route_rank(route) << 1 | (route->source == ROUTE_BASE_PATH);
    return rank << 8 | route_hosts_rank(route);
}

static bool overlap_list_covers(struct reg_list patterns, struct slice host)
{
    struct slice pattern;
    for (struct rd it = reg_list_iter(patterns); reg_list_next(&it, &pattern);) {
        if (route_host_covers(pattern, host)) {
            return true;
        }
    }
    return false;
}

bool route_covers_hosts(const struct reg_route *a, const struct reg_route *b)
{
    bool covers = reg_list_count(b->hosts) > 0;
    struct slice host;
    for (struct rd it = reg_list_iter(b->hosts); covers && reg_list_next(&it, &host);) {
        covers = overlap_list_covers(a->hosts, host);
    }
    return covers || reg_list_count(a->hosts) == 0;
}

static bool overlap_covers_any(struct reg_list patterns, struct reg_list hosts)
{
    struct slice host;
    for (struct rd it = reg_list_iter(hosts); reg_list_next(&it, &host);) {
        if (overlap_list_covers(patterns, host)) {
            return true;
        }
    }
    return false;
}

static bool overlap_of_hosts(struct reg_list a, struct reg_list b)
{
    return reg_list_count(a) == 0 || reg_list_count(b) == 0 || overlap_covers_any(a, b) ||
           overlap_covers_any(b, a);
}

struct reg_list route_common_hosts(struct buf *storage,
                                   const struct reg_route *a,
                                   const struct reg_route *b)
{
    if (reg_list_count(a->hosts) == 0 || reg_list_count(b->hosts) == 0) {
        return reg_list_count(a->hosts) == 0 ? b->hosts : a->hosts;
    }
    struct reg_list_builder common;
    struct slice host;
    buf_reset(storage);
    reg_list_begin(&common, storage);
    for (struct rd it = reg_list_iter(a->hosts); reg_list_next(&it, &host);) {
        if (overlap_list_covers(b->hosts, host)) {
            reg_list_add(&common, host);
        }
    }
    for (struct rd it = reg_list_iter(b->hosts); reg_list_next(&it, &host);) {
        if (overlap_list_covers(a->hosts, host) && !reg_list_has(a->hosts, host, false)) {
            reg_list_add(&common, host);
        }
    }
    const bool fits = common.n <= ROUTE_HOSTS_MAX;
    const struct reg_list list = reg_list_end(&common);
    return fits && buf_ok(storage) ? list : a->hosts;
}

uint16_t route_methods_with_head(const struct reg_route *route)
{
    enum { GET = 1 << 0, HEAD = 1 << 1 }; /* as in route_verbs[] */
    return (route->methods & GET) != 0 ? route->methods | HEAD : route->methods;
}

uint16_t route_common_methods(uint16_t a, uint16_t b)
{
    return a == 0 ? b : b == 0 ? a : a & b;
}

bool route_methods_overlap(uint16_t a, uint16_t b)
{
    return a == 0 || b == 0 || (a & b) != 0;
}

/* ---- paths ---- */

/* The next element of a route's path. */
struct path_cursor {
    struct slice rest;
    uint8_t match;
    char c;        /* '{' for a parameter, and 0 at the end of the part that can be compared */
    bool any_case; /* @c comes from a class such as [aA] */
};

static void overlap_advance(struct path_cursor *cursor)
{
    const struct slice rest = cursor->rest;
    size_t length = rest.len > 0 ? 1 : 0;
    cursor->c = (char)(rest.len > 0 ? rest.p[0] : '\0');
    if (cursor->match == ROUTE_REGEX && length > 0) {
        cursor->any_case = rest.len >= 4 && rest.p[0] == '[' && rest.p[3] == ']' &&
                           slice_lower(rest.p[1]) == slice_lower(rest.p[2]);
        length = cursor->any_case ? 4 : 1;
        cursor->c = rest.p[cursor->any_case ? 1 : 0];
        if (strchr("([.\\^", cursor->c) != NULL ||
            (length < rest.len && strchr("*+?", rest.p[length]) != NULL)) {
            cursor->c = '\0';
        }
    }
    cursor->rest = slice_from(rest, length);
}

static struct path_cursor overlap_cursor(const struct reg_route *route)
{
    struct path_cursor cursor = {.rest = route->path, .match = route->match};
    overlap_advance(&cursor);
    return cursor;
}

static void overlap_skip_segment(struct path_cursor *cursor)
{
    while (cursor->c != '\0' && cursor->c != '/') {
        overlap_advance(cursor);
    }
}

/* Returns true if @ended, which has no further element, can match what remains of @other. */
static bool overlap_at_end(const struct path_cursor *ended, struct path_cursor other, bool is_loose)
{
    if (ended->match == ROUTE_PREFIX || ended->match == ROUTE_REGEX) {
        return true;
    }
    if (is_loose && other.c == '/') {
        overlap_advance(&other);
    }
    return other.c == '\0';
}

static bool overlap_of_paths(const struct reg_route *first,
                             const struct reg_route *second,
                             bool is_loose)
{
    struct path_cursor a = overlap_cursor(first);
    struct path_cursor b = overlap_cursor(second);
    while (a.c != '\0' && b.c != '\0') {
        const bool any_case = is_loose || a.any_case || b.any_case;
        if (a.c == '{' || b.c == '{') {
            overlap_skip_segment(&a);
            overlap_skip_segment(&b);
        } else if (a.c == b.c || (any_case && slice_lower(a.c) == slice_lower(b.c))) {
            overlap_advance(&a);
            overlap_advance(&b);
        } else {
            return false;
        }
    }
    return a.c == '\0' ? overlap_at_end(&a, b, is_loose) : overlap_at_end(&b, a, is_loose);
}

bool route_paths_overlap(const struct reg_route *a, const struct reg_route *b)
{
    return overlap_of_paths(a, b, false);
}

bool routes_overlap(const struct reg_route *a, const struct reg_route *b)
{
    return route_methods_overlap(a->methods, b->methods) && overlap_of_paths(a, b, false) &&
           overlap_of_hosts(a->hosts, b->hosts);
}

bool routes_overlap_loosely(const struct reg_route *a, const struct reg_route *b)
{
    return route_methods_overlap(route_methods_with_head(a), b->methods) &&
           overlap_of_paths(a, b, true) && overlap_of_hosts(a->hosts, b->hosts);
}

bool routes_match_equally(const struct reg_route *a, const struct reg_route *b)
{
    return a->match == b->match && a->methods == b->methods && slice_eq(a->path, b->path) &&
           slice_eq(a->hosts.raw, b->hosts.raw);
}

bool route_covers_path(const struct reg_route *a, const struct reg_route *b)
{
    if (a->match == ROUTE_PREFIX) {
        return slice_starts(route_literal_prefix(b), a->path);
    }
    if (a->match == ROUTE_TEMPLATE && b->match == ROUTE_EXACT) {
        return route_paths_overlap(a, b);
    }
    return a->match == b->match && slice_eq(a->path, b->path);
}

bool route_covers(const struct reg_route *a, const struct reg_route *b)
{
    return route_covers_path(a, b) && route_covers_hosts(a, b) &&
           (a->methods == 0 || (b->methods != 0 && (b->methods & ~a->methods) == 0));
}

/* ---- scopes ---- */

struct reg_list route_join_scopes(struct buf *storage, struct reg_list a, struct reg_list b)
{
    struct reg_list_builder scopes;
    struct slice scope;
    buf_reset(storage);
    reg_list_begin(&scopes, storage);
    for (struct rd it = reg_list_iter(a); reg_list_next(&it, &scope);) {
        reg_list_add(&scopes, scope);
    }
    for (struct rd it = reg_list_iter(b); reg_list_next(&it, &scope);) {
        if (!reg_list_has(a, scope, false)) {
            reg_list_add(&scopes, scope);
        }
    }
    const struct reg_list list = reg_list_end(&scopes);
    return buf_ok(storage) ? list : a;
}
