/* An index of routes by the segments of their paths. It finds the routes that may overlap with
 * another one, without a comparison of all pairs. Pure. Exhausted memory is fatal. */
#ifndef REGISTRY_ROUTES_ROUTE_TREE_H_
#define REGISTRY_ROUTES_ROUTE_TREE_H_

#include "base/hash_map.h"
#include "base/vector.h"
#include "registry/routes/route.h"

struct route_numbers {
    uint32_t *items;
    size_t len, capacity;
};

/* Its links are positions plus 1, and 0 ends a chain. */
struct route_tree_node {
    uint32_t child, sibling, route;
};

/* A struct of zeros is empty. Routes are numbered from 0, in the order of their addition. */
struct route_tree {
    bool is_flat; /* every search finds all routes */
    /* The other fields are private. */
    VECTOR(struct route_tree_node) nodes;
    struct hash_map children;
    struct route_numbers next_routes;
    struct route_numbers visited;
};

static inline size_t route_tree_size(const struct route_tree *tree)
{
    return tree->next_routes.len;
}

void route_tree_add(struct route_tree *tree, const struct reg_route *route);
/* Sets @out to the ascending numbers of the routes whose paths may overlap with that of @route, in
 * any letter case and with or without a final slash. Returns the number of steps that it took. */
size_t route_tree_find(struct route_tree *tree,
                       const struct reg_route *route,
                       struct route_numbers *out);
/* Removes all routes. */
void route_tree_clear(struct route_tree *tree);
void route_tree_fini(struct route_tree *tree);

#endif
