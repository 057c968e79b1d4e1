#include "registry/routes/route_forward.h"

#include "registry/core/state.h"
#include "registry/routes/route_overlap.h"

bool route_can_strip(const struct reg_route *route)
{
    const size_t length = route->strip.len;
    return slice_starts(route->path, route->strip) &&
           (length == route->path.len || route->path.p[length] == '/');
}

static struct slice forward_join(struct buf *storage, struct slice front, struct slice rest)
{
    buf_reset(storage);
    buf_add_slice(storage, front);
    buf_add_slice(storage, rest);
    stored_must(buf_ok(storage) ? 0 : E_NOMEM, "routes");
    return buf_slice(storage);
}

struct reg_route route_forwarded(const struct reg_route *route, struct buf *storage)
{
    struct reg_route forwarded = *route;
    if (!route_moves(route)) {
        return forwarded;
    }
    struct slice rest = slice_from(route->path, route->strip.len);
    if (rest.len == 0 && (route->match == ROUTE_PREFIX || route->rewrite.len == 0)) {
        rest = SLICE_LIT("/");
    }
    forwarded.path = forward_join(storage, route->rewrite, rest);
    for (size_t i = 0; route->match == ROUTE_REGEX && i < route->rewrite.len; i++) {
        storage->p[i] = (char)(storage->p[i] == '+' ? '.' : storage->p[i]);
    }
    return forwarded;
}

/* Sets *@rest to the path of @target after the segments that stand for @rewrite. Returns false if
 * that is unknown. */
static bool forward_skip_rewrite(const struct reg_route *target,
                                 struct slice rewrite,
                                 struct slice *rest)
{
    *rest = target->path;
    for (size_t i = 0; i < rewrite.len; i++) {
        if (rewrite.p[i] == '/' && rest->len > 0) {
            const char *end = memchr(rest->p + 1, '/', rest->len - 1);
            *rest = slice_from(*rest, end != NULL ? (size_t)(end - rest->p) : rest->len);
        }
    }
    const struct slice skipped = slice_of(target->path.p, target->path.len - rest->len);
    return target->match == ROUTE_REGEX ? slice_eq(skipped, rewrite) && rest->len > 0
                                        : target->match != ROUTE_PREFIX || rest->len > 0;
}

unsigned route_find_origins(const struct reg_route *route,
                            const struct reg_route *target,
                            struct buf storage[ROUTE_ORIGINS_MAX],
                            struct reg_route out[ROUTE_ORIGINS_MAX])
{
    const struct reg_route forwarded = route_forwarded(route, &storage[0]);
    struct slice rest;
    if (!routes_overlap_loosely(target, &forwarded)) {
        return 0;
    }
    /* "/files* strip=/files" forwards both "/files/a" and "/filesa" to "/a". */
    const bool adds_slash = route->match == ROUTE_PREFIX && slice_eq(route->path, route->strip);
    out[0] = out[1] = *target;
    out[0].methods = out[1].methods = route_methods_with_head(target);
    if (route->match == ROUTE_EXACT || route_covers_path(target, &forwarded) ||
        !forward_skip_rewrite(target, route->rewrite, &rest) ||
        route->strip.len + rest.len >= ROUTE_PATH_MAX ||
        (adds_slash && slice_starts(rest, SLICE_LIT("/{")))) {
        out[0].match = route->match;
        out[0].path = route->path;
        return 1;
    }
    if (memchr(rest.p, '{', rest.len) == NULL && target->match == ROUTE_TEMPLATE) {
        out[0].match = out[1].match = ROUTE_EXACT;
    }
    out[0].path = forward_join(&storage[0], route->strip, rest.len > 0 ? rest : SLICE_LIT("/"));
    out[1].path = forward_join(&storage[1], route->strip, slice_from(rest, rest.len > 0));
    return adds_slash ? 2 : 1;
}
