/* Conflicts: routes that only their names put into an order. They have the same priority and kind,
 * the same path but for the names in braces, and methods and hosts in common; so which of them
 * serves a request is no one's decision.
 *
 * Routes with equal paths are brought together by a hash; each conflict names all of a group, the
 * one that serves first. Each route that waits for a claim (route_owner.h) is a conflict too. */
#include <stdlib.h>

#include "api/endpoints/common.h"
#include "api/gateways/handlers.h"
#include "api/gateways/route_json.h"
#include "api/gateways/route_query.h"
#include "api/gateways/rules/peers.h"
#include "base/hash.h"
#include "base/text/json_emit.h"
#include "registry/routes/route_strictness.h"

/* The first GROUP_MAX routes of a shape are compared with all later ones, and each other route with
 * this many. */
enum { GROUP_MAX = 64 };

struct item {
    uint64_t shape;
    unsigned at;       /* in the table */
    unsigned position; /* among the items of its shape */
};

/* Of everything that must be equal. */
static uint64_t shape_of(const struct reg_route *r)
{
    uint64_t h = HASH64_INIT ^ reg_route_rank(r) >> 1; /* but for whether there are hosts */
    bool name = false;
    for (size_t i = 0; i < r->path.len; i++) {
        char c = r->path.p[i];
        if (!name) {
            h = hash64_step(h, (unsigned char)c);
        }
        name = r->match == ROUTE_TEMPLATE && (c == '{' || (name && c != '}'));
    }
    return h;
}

static int by_shape(const void *a, const void *b)
{
    const struct item *x = a;
    const struct item *y = b;
    return x->shape != y->shape ? (x->shape > y->shape) - (x->shape < y->shape)
                                : (x->at > y->at) - (x->at < y->at);
}

/* Returns true if both have the same host pattern, or none. Otherwise the more specific is first.
 */
static bool hosts_meet(const struct reg_route *a, const struct reg_route *b)
{
    struct slice host;
    for (struct rd it = reg_list_iter(a->hosts); reg_list_next(&it, &host);) {
        if (reg_list_has(b->hosts, host, false)) {
            return true;
        }
    }
    return reg_list_count(a->hosts) == 0 && reg_list_count(b->hosts) == 0;
}

/* @a precedes @b in the table. */
static bool meet(const struct reg_route *a, const struct reg_route *b)
{
    bool methods = a->methods == 0 || b->methods == 0 || (a->methods & b->methods) != 0;
    const bool has_closed = a->closure != ROUTE_NOT_CLOSED || b->closure != ROUTE_NOT_CLOSED;
    return !a->disabled && !b->disabled && methods && hosts_meet(a, b) && !routes_are_peers(a, b) &&
           !(slice_eq(a->service, b->service) && (has_closed || route_is_stricter(a, b)));
}

void routes_conflicts_find(struct api_req *r, struct api_resource *res)
{
    route_resource(r, res, false);
}

/* Those of the @n routes of one shape that the first one is in conflict with. */
static void put_group(struct json *j, const struct route_table *t, const struct item *g, size_t n)
{
    const struct reg_route *first = &t->routes[g[0].at];
    bool open = false;
    for (size_t i = 1; i < n; i++) {
        const struct reg_route *other = &t->routes[g[i].at];
        if (!meet(first, other)) {
            continue;
        }
        if (!open) {
            json_emit(j, "{Serves:");
            route_json(j, first);
            json_emit(j, "Hidden:[");
            open = true;
        }
        route_json(j, other);
    }
    if (open) {
        json_emit(j, "]}");
    }
}

/* Return true if an earlier route matches all requests of @item. The group of that route then has
 * @item and all routes that @item conflicts with. */
static bool is_covered(const struct route_table *t, const struct item *item)
{
    const struct reg_route *route = &t->routes[item->at];
    const struct item *first = item - item->position;
    for (unsigned i = 0; i < item->position && i < GROUP_MAX; i++) {
        const struct reg_route *earlier = &t->routes[first[i].at];
        const bool methods = earlier->methods == 0 ||
                             (route->methods != 0 && (route->methods & ~earlier->methods) == 0);
        if (!earlier->disabled && methods && slice_eq(earlier->hosts.raw, route->hosts.raw)) {
            return true;
        }
    }
    return false;
}

/* Call @each for the routes of each shape, if there are several that @acl lets see. False: no
 * memory. */
static bool each_group(
    const struct route_table *t,
    const struct acl *acl,
    void (*each)(void *to, const struct route_table *t, const struct item *g, size_t n),
    void *to)
{
    struct item *items = calloc(t->n + 1, sizeof *items);
    size_t n_items = 0;
    if (items == NULL) {
        return false;
    }
    for (unsigned i = 0; i < t->n; i++) {
        if (acl_may(acl, ACL_SERVICE, t->routes[i].service, ACL_READ)) {
            items[n_items++] = (struct item){shape_of(&t->routes[i]), i, 0};
        }
    }
    qsort(items, n_items, sizeof *items, by_shape);
    for (size_t i = 0; i < n_items; i++) {
        size_t n = 1;
        if (i > 0 && items[i - 1].shape == items[i].shape) {
            items[i].position = items[i - 1].position + 1;
        }
        while ((n < GROUP_MAX || items[i].position < GROUP_MAX) && i + n < n_items &&
               items[i + n].shape == items[i].shape) {
            n++;
        }
        if (n > 1 && !is_covered(t, &items[i])) {
            each(to, t, &items[i], n);
        }
    }
    free(items);
    return true;
}

static void put_one(void *to, const struct route_table *t, const struct item *g, size_t n)
{
    put_group(to, t, g, n);
}

/* Writes a conflict if the route @i waits. Serves is null if the caller cannot read its service. */
static void conflict_put_waiting(struct api_req *r,
                                 struct json *j,
                                 const struct claim_list *claims,
                                 unsigned i)
{
    const struct reg_route *rival = &claims->routes[claims->verdicts[i].rival];
    if (claims->verdicts[i].state != CLAIM_WAITING ||
        !acl_may(r->acl, ACL_SERVICE, claims->routes[i].service, ACL_READ)) {
        return;
    }
    struct buf *reason = api_buf(r);
    claim_list_describe(reason, claims, i, r->acl);
    json_emit(j, "{Serves:");
    if (acl_may(r->acl, ACL_SERVICE, rival->service, ACL_READ)) {
        route_json(j, rival);
    } else {
        json_nil(j);
    }
    json_emit(j, "Hidden:[");
    route_json(j, &claims->routes[i]);
    json_emit(j, "],Reason:?}", J(reason));
}

void routes_conflicts_render(struct api_req *r, struct buf *out)
{
    struct json j = json_to(out);
    const struct route_table *t = route_table(r);
    json_arr(&j);
    out->failed = out->failed || t == NULL || !each_group(t, r->acl, put_one, &j);
    for (unsigned i = 0; t != NULL && i < t->claims.n; i++) {
        conflict_put_waiting(r, &j, &t->claims, i);
    }
    json_arr_end(&j);
}

static void mark_one(void *to, const struct route_table *t, const struct item *g, size_t n)
{
    bool *marks = to;
    for (size_t i = 1; i < n; i++) {
        if (meet(&t->routes[g[0].at], &t->routes[g[i].at])) {
            marks[g[0].at] = marks[g[i].at] = true;
        }
    }
}

bool route_conflicts_mark(const struct route_table *t, const struct acl *acl, bool *marks)
{
    return each_group(t, acl, mark_one, marks);
}
