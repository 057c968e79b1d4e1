/* A path that is decoded never grows, and segments only move to its front: so it is resolved in
 * place. */
#include "api/gateways/route_path.h"

#include "api/gateways/route_pattern.h"
#include "base/encoding.h"
#include "base/net/http_client.h"

static struct slice without_query(struct slice target)
{
    size_t n = 0;
    while (n < target.len && target.p[n] != '?' && target.p[n] != '#') {
        n++;
    }
    return slice_of(target.p, n);
}

/* Resolve @s, which begins with "/". Returns its new length; 0: it leads above the root. */
static size_t resolve_path(char *s, size_t len)
{
    size_t to = 0; /* s[0..to) is done, and ends before a "/" */
    for (size_t from = 0; from < len;) {
        size_t end = from + 1;
        while (end < len && s[end] != '/') {
            end++;
        }
        const struct slice part = slice_of(s + from + 1, end - from - 1);
        const bool last = end == len;
        if (slice_is(part, "..")) {
            if (to == 0) {
                return 0;
            }
            do {
                to--;
            } while (s[to] != '/');
        } else if (part.len > 0 && !slice_is(part, ".")) {
            memmove(s + to, s + from, end - from);
            to += end - from;
            from = end;
            continue;
        }
        if (last) {
            s[to++] = '/'; /* "/a/." is "/a/" */
        }
        from = end;
    }
    return to;
}

void route_path_normal(struct buf *b, struct slice target)
{
    const size_t from = b->len;
    percent_decode(b, without_query(target));
    if (buf_ok(b) && b->len > from) {
        b->len = from + (b->p[from] == '/' ? resolve_path(b->p + from, b->len - from) : 0);
    }
}

/* Is @path as long as its normal form, but for what is encoded? Then nothing in it leads elsewhere.
 */
static bool is_resolved(struct slice path, struct slice normal)
{
    size_t n = 0;
    for (size_t i = 0; i < path.len; i++, n++) {
        i += percent_at(path, i) >= 0 ? 2 : 0;
    }
    return n == normal.len;
}

void route_path_seen(struct buf *b,
                     const struct reg_route *route,
                     struct slice target,
                     struct slice normal)
{
    const struct slice path = without_query(target);
    const size_t cut = route->strip.len;
    if (!route_moves(route)) {
        buf_add_slice(b, path);
        return;
    }
    buf_add_slice(b, route->rewrite);
    if (route_moves_to_one(route) || normal.len <= cut) {
        buf_add_str(b, route->rewrite.len == 0 ? "/" : "");
    } else if (slice_starts(path, route->strip) && is_resolved(path, normal)) {
        buf_add_str(b, normal.p[cut] == '/' ? "" : "/");
        buf_add(b, path.p + cut, path.len - cut);
    } else {
        buf_add_char(b, '/');
        http_escape_path(b, slice_from(normal, normal.p[cut] == '/' ? cut + 1 : cut));
    }
}
