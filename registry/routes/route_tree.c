/* A route is stored at the node of its last whole segment, and all parameters share one child. A
 * search visits one level after the other. It treats the open end of a prefix or an expression as
 * any number of parameters. */
#include "registry/routes/route_tree.h"

#include "base/hash.h"
#include "registry/core/state.h"
#include "registry/routes/route_overlap.h"

enum { FLAT_MAX = 8 }; /* a search of fewer routes costs more than their comparison */

static const struct slice parameter = {"{", 1};

static bool tree_is_open_ended(const struct reg_route *route)
{
    return route->match == ROUTE_PREFIX || route->match == ROUTE_REGEX;
}

/* Returns the whole segments of the path, each with the slash before it. */
static struct slice tree_segments(const struct reg_route *route)
{
    struct slice path = route->match == ROUTE_REGEX ? route_literal_prefix(route) : route->path;
    while (tree_is_open_ended(route) && path.len > 0 && path.p[path.len - 1] != '/') {
        path.len--;
    }
    path.len -= path.len > 0 && path.p[path.len - 1] == '/';
    return path;
}

/* Removes the first segment from @segments and returns it, or `parameter` if none is left. */
static struct slice tree_take_segment(struct slice *segments)
{
    if (segments->len == 0) {
        return parameter;
    }
    const struct slice rest = slice_from(*segments, 1);
    const char *end = memchr(rest.p, '/', rest.len);
    const struct slice segment = end != NULL ? slice_of(rest.p, (size_t)(end - rest.p)) : rest;
    *segments = slice_from(rest, segment.len);
    return slice_starts(segment, parameter) ? parameter : segment;
}

static uint64_t tree_child_key(uint32_t parent, struct slice segment)
{
    uint64_t hash = hash64_mix(parent + UINT64_C(1));
    for (size_t i = 0; i < segment.len; i++) {
        hash = hash64_step(hash, (unsigned char)slice_lower(segment.p[i]));
    }
    return hash64_mix(hash);
}

static void tree_push(struct route_numbers *numbers, uint32_t number)
{
    stored_must(vector_push(numbers, &number) ? 0 : E_NOMEM, "routes");
}

static uint32_t tree_add_node(struct route_tree *tree, uint32_t sibling)
{
    const struct route_tree_node node = {.sibling = sibling};
    stored_must(vector_push(&tree->nodes, &node) ? 0 : E_NOMEM, "routes");
    return (uint32_t)tree->nodes.len - 1;
}

void route_tree_add(struct route_tree *tree, const struct reg_route *route)
{
    uint32_t node = tree->nodes.len == 0 ? tree_add_node(tree, 0) : 0;
    for (struct slice segments = tree_segments(route); segments.len > 0;) {
        const uint64_t key = tree_child_key(node, tree_take_segment(&segments));
        const uint64_t *known = hash_map_find(&tree->children, key);
        if (known != NULL) {
            node = (uint32_t)*known;
            continue;
        }
        const uint32_t child = tree_add_node(tree, tree->nodes.items[node].child);
        tree->nodes.items[node].child = child + 1;
        (void)hash_map_put(&tree->children, key, child); /* a failure is checked below */
        node = child;
    }
    stored_must(tree->children.failed ? E_NOMEM : 0, "routes");
    tree_push(&tree->next_routes, tree->nodes.items[node].route);
    tree->nodes.items[node].route = (uint32_t)tree->next_routes.len;
}

static void tree_visit_child(struct route_tree *tree, uint32_t node, struct slice segment)
{
    const uint64_t *child = hash_map_find(&tree->children, tree_child_key(node, segment));
    if (child != NULL) {
        tree_push(&tree->visited, (uint32_t)*child);
    }
}

static void tree_visit_children(struct route_tree *tree, uint32_t node, struct slice segment)
{
    if (!slice_eq(segment, parameter)) {
        tree_visit_child(tree, node, segment);
        tree_visit_child(tree, node, parameter);
        return;
    }
    for (uint32_t i = tree->nodes.items[node].child; i > 0; i = tree->nodes.items[i - 1].sibling) {
        tree_push(&tree->visited, i - 1);
    }
}

static int tree_compare_numbers(const void *a, const void *b)
{
    const uint32_t x = *(const uint32_t *)a;
    const uint32_t y = *(const uint32_t *)b;
    return (x > y) - (x < y);
}

size_t route_tree_find(struct route_tree *tree,
                       const struct reg_route *route,
                       struct route_numbers *out)
{
    out->len = 0;
    if (tree->is_flat || route_tree_size(tree) <= FLAT_MAX) {
        for (uint32_t i = 0; i < route_tree_size(tree); i++) {
            tree_push(out, i);
        }
        return out->len;
    }
    struct slice segments = tree_segments(route);
    tree->visited.len = 0;
    tree_push(&tree->visited, 0);
    for (size_t at = 0;
         at < tree->visited.len && (segments.len > 0 || tree_is_open_ended(route));) {
        const struct slice segment = tree_take_segment(&segments);
        for (const size_t end = tree->visited.len; at < end; at++) {
            tree_visit_children(tree, tree->visited.items[at], segment);
        }
    }
    for (size_t at = 0; at < tree->visited.len; at++) {
        const struct route_tree_node *node = &tree->nodes.items[tree->visited.items[at]];
        for (uint32_t i = node->route; i > 0; i = tree->next_routes.items[i - 1]) {
            tree_push(out, i - 1);
        }
    }
    if (out->len > 1) {
        qsort(out->items, out->len, sizeof *out->items, tree_compare_numbers);
    }
    return tree->visited.len + out->len;
}

void route_tree_clear(struct route_tree *tree)
{
    tree->nodes.len = tree->next_routes.len = 0;
    hash_map_clear(&tree->children);
}

void route_tree_fini(struct route_tree *tree)
{
    vector_fini(&tree->nodes);
    hash_map_fini(&tree->children);
    vector_fini(&tree->next_routes);
    vector_fini(&tree->visited);
}
