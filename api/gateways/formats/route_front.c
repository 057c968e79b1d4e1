/* Routes that have a front are filed under its hash. A later route looks through the fronts of its
 * own path, the shortest first: where an earlier one stands that may take a request of both, it has
 * to stand there, too. */
#include "api/gateways/formats/route_front.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/intrusive/hash_table.h"
#include "registry/routes/route_strictness.h"

enum { MEETINGS_MAX = 64 }; /* routes compared under one front; behind more than these it queues */

struct fronts {
    const struct reg_route *const *routes;
    const size_t *fronts;
    struct hash_node *nodes; /* one for each route */
    struct hash_table table;
    bool lengths[ROUTE_PATH_MAX + 1]; /* of which there are fronts */
};

size_t route_front_own(const struct reg_route *r)
{
    static const char variable[] = "()[]|*+?.\\:";
    size_t n = 0;
    while (n < r->path.len && r->path.p[n] != ':' && r->path.p[n] != '{' &&
           (r->match != ROUTE_REGEX || strchr(variable, r->path.p[n]) == NULL)) {
        n++;
    }
    if (r->match == ROUTE_REGEX && n < r->path.len && strchr("*+?", r->path.p[n]) != NULL) {
        n--; /* the character before may be there or not */
    }
    return r->match == ROUTE_EXACT && n == r->path.len ? ROUTE_FRONT_WHOLE : n;
}

static bool front_routes_meet(const struct reg_route *a, const struct reg_route *b)
{
    return (a->methods == 0 || b->methods == 0 || (a->methods & b->methods) != 0) &&
           route_paths_overlap(a, b);
}

/* Has a route with the first @len bytes of @r's path as its front to go before @r? */
static bool front_is_taken(const struct fronts *f,
                           const struct reg_route *r,
                           uint64_t hash,
                           size_t len)
{
    unsigned met = 0;
    HASH_TABLE_MATCHES(node, &f->table, hash) {
        const struct reg_route *other = f->routes[node - f->nodes];
        if (f->fronts[node - f->nodes] == len && memcmp(other->path.p, r->path.p, len) == 0 &&
            (++met > MEETINGS_MAX || front_routes_meet(other, r))) {
            return true;
        }
    }
    return false;
}

static void front_file(struct fronts *f, unsigned i)
{
    uint64_t hash = HASH64_INIT;
    const size_t len = f->fronts[i];
    if (len == ROUTE_FRONT_WHOLE) {
        return; /* nothing can come too early for it */
    }
    for (size_t k = 0; k < len; k++) {
        hash = hash64_step(hash, (unsigned char)f->routes[i]->path.p[k]);
    }
    hash_table_insert(&f->table, &f->nodes[i], hash64_mix(hash));
    f->lengths[len] = true;
}

/* The shortest front at which an earlier route waits for @r; else its own. */
static size_t front_of(const struct fronts *f, const struct reg_route *r)
{
    const size_t own = route_front_own(r);
    uint64_t hash = HASH64_INIT;
    for (size_t len = 1; len <= r->path.len && len < own; len++) {
        hash = hash64_step(hash, (unsigned char)r->path.p[len - 1]);
        if (f->lengths[len] && front_is_taken(f, r, hash64_mix(hash), len)) {
            return len;
        }
    }
    return own;
}

bool route_fronts(const struct reg_route *const *routes, unsigned n, size_t *fronts)
{
    struct fronts f = {.routes = routes, .fronts = fronts};
    f.nodes = calloc((size_t)n + 1, sizeof *f.nodes);
    const bool ok = f.nodes != NULL;
    for (unsigned i = 0; ok && i < n; i++) {
        fronts[i] = front_of(&f, routes[i]);
        front_file(&f, i);
    }
    hash_table_fini(&f.table);
    free(f.nodes);
    return ok;
}
