/* registry/routes/route_check.h limits the characters of a path, so few of them need an escape. */
#include "api/gateways/route_pattern.h"

bool route_moves_to_one(const struct reg_route *route)
{
    return route->match == ROUTE_EXACT && slice_eq(route->strip, route->path);
}

void route_add_target(struct buf *out, const struct reg_route *route)
{
    buf_add_slice(out, route->rewrite);
    if (route->rewrite.len == 0 || !route_moves_to_one(route)) {
        buf_add_char(out, '/');
    }
}

/* Appends the expression for the bytes @from to @to of the path. */
static void pattern_add(struct buf *out, const struct reg_route *route, size_t from, size_t to)
{
    static const bool is_special[256] = {['{'] = true, ['.'] = true, ['+'] = true};
    const char *p = route->path.p + from;
    const char *const end = route->path.p + to;
    while (route->match != ROUTE_REGEX && p < end) {
        const char *literal = p;
        while (p < end && !is_special[(unsigned char)*p]) {
            p++;
        }
        buf_add(out, literal, (size_t)(p - literal));
        if (p < end && *p == '{') {
            buf_add_slice(out, SLICE_LIT("[^/]+"));
            p = (const char *)memchr(p, '}', (size_t)(end - p)) + 1;
        } else if (p < end) {
            buf_add(out, (char[]){'\\', *p++}, 2);
        }
    }
    /* An encoded line feed must not end a protected path. */
    const char *any;
    while (route->auth == ROUTE_AUTH_REQUIRED &&
           (any = memmem(p, (size_t)(end - p), ".*", 2)) != NULL) {
        buf_add(out, p, (size_t)(any - p));
        buf_add_str(out, any[-1] == '\\' ? ".*" : "(?s:.*)");
        p = any + 2;
    }
    buf_add(out, p, (size_t)(end - p));
}

void route_regex(struct buf *out, const struct reg_route *route, const char *rest)
{
    const bool has_group = rest != NULL && !route_moves_to_one(route);
    const size_t split = has_group ? route->strip.len : route->path.len;
    buf_add_char(out, '^');
    pattern_add(out, route, 0, split);
    if (has_group) {
        /* A slash follows the stripped part. In an expression, it can have a quantifier. */
        const bool is_quantified = route->match == ROUTE_REGEX && split + 1 < route->path.len &&
                                   strchr("?*+", route->path.p[split + 1]) != NULL;
        const bool has_slash = split < route->path.len && !is_quantified;
        buf_add_str(out, has_slash ? "/(" : "/?(");
        if (*rest != '\0') {
            buf_printf(out, "?<%s>", rest);
        }
        pattern_add(out, route, split + (has_slash ? 1 : 0), route->path.len);
    }
    buf_add_str(out, route->match == ROUTE_PREFIX ? "(?s:.*)" : ""); /* "%0A" must not end it */
    buf_add_str(out, has_group ? ")$" : "$");
}
