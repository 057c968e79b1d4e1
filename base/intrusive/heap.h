/* A heap of embedded timers, with the earliest one at the root. Pure.
 *
 * The heap allocates nothing, so no operation fails. A zeroed heap is empty, and a zeroed node is
 * in no heap. A heap with nodes must stay at its address. Nodes with equal times have no order. */
#ifndef BASE_INTRUSIVE_HEAP_H_
#define BASE_INTRUSIVE_HEAP_H_

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct heap_node {
    uint64_t due; /* in the owner's unit; heap_remove() keeps it */
    /* The other fields are private. */
    struct heap_node *child;
    struct heap_node *sibling;
    struct heap_node **link; /* the pointer that points to this node; NULL outside a heap */
};

struct heap {
    struct heap_node *first; /* the earliest node, or NULL */
};

/* Move @node to @heap, with the time @due. The node may be in any heap, or in none. */
void heap_set(struct heap *heap, struct heap_node *node, uint64_t due);
/* Remove @node from its heap, if it is in one. */
void heap_remove(struct heap_node *node);

static inline bool heap_is_set(const struct heap_node *node)
{
    return node->link != NULL;
}

/* Return the earliest time, or UINT64_MAX if @heap is empty. */
static inline uint64_t heap_next_due(const struct heap *heap)
{
    return heap->first == NULL ? UINT64_MAX : heap->first->due;
}

#endif
