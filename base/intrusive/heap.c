/* A pairing heap. Insertion takes constant time, and removal takes amortized logarithmic time. The
 * merging passes are loops, so a long list of children needs no stack. */
#include "base/intrusive/heap.h"

/* Make *@link point to @node, which may be NULL. */
static void heap_attach(struct heap_node **link, struct heap_node *node)
{
    *link = node;
    if (node != NULL) {
        node->link = link;
    }
}

/* Merge two trees, of which only @b may be NULL. The caller sets the root's sibling and link. */
static struct heap_node *heap_merge(struct heap_node *a, struct heap_node *b)
{
    if (b == NULL) {
        return a;
    }
    struct heap_node *earlier = b->due < a->due ? b : a;
    struct heap_node *later = b->due < a->due ? a : b;
    heap_attach(&later->sibling, earlier->child);
    heap_attach(&earlier->child, later);
    return earlier;
}

/* Merge a list of siblings: first into pairs from left to right, then from right to left. */
static struct heap_node *heap_merge_siblings(struct heap_node *first)
{
    struct heap_node *pairs = NULL;
    while (first != NULL) {
        struct heap_node *rest = first->sibling == NULL ? NULL : first->sibling->sibling;
        struct heap_node *pair = heap_merge(first, first->sibling);
        pair->sibling = pairs;
        pairs = pair;
        first = rest;
    }
    struct heap_node *root = NULL;
    while (pairs != NULL) {
        struct heap_node *rest = pairs->sibling;
        root = root == NULL ? pairs : heap_merge(root, pairs);
        pairs = rest;
    }
    return root;
}

void heap_remove(struct heap_node *node)
{
    if (!heap_is_set(node)) {
        return;
    }
    /* No child is earlier than the node's parent, so the merged children can replace the node. */
    struct heap_node *children = heap_merge_siblings(node->child);
    if (children != NULL) {
        heap_attach(&children->sibling, node->sibling);
    }
    heap_attach(node->link, children != NULL ? children : node->sibling);
    *node = (struct heap_node){.due = node->due};
}

void heap_set(struct heap *heap, struct heap_node *node, uint64_t due)
{
    heap_remove(node);
    node->due = due;
    heap_attach(&heap->first, heap->first == NULL ? node : heap_merge(heap->first, node));
}
