/* A binary heap of embedded deadlines. Pure. A zeroed heap is empty, and a zeroed deadline is in no
 * heap. */
#ifndef CLUSTER_SERVER_DEADLINE_HEAP_H_
#define CLUSTER_SERVER_DEADLINE_HEAP_H_

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct deadline {
    uint64_t due_ms;
    /* Private. */
    struct deadline_heap *heap;
    size_t position;
};

struct deadline_heap {
    struct deadline **items;
    size_t count;
    size_t capacity;
};

/* Makes room for @count deadlines in total. Returns false without memory. */
bool deadline_heap_reserve(struct deadline_heap *heap, size_t count);
void deadline_heap_fini(struct deadline_heap *heap);
/* Returns the earliest deadline, or NULL. */
struct deadline *deadline_heap_first(const struct deadline_heap *heap);

/* Moves @deadline to @heap, which must have room for it. */
void deadline_set(struct deadline *deadline, struct deadline_heap *heap, uint64_t due_ms);
/* Removes @deadline from its heap, if it is in one. */
void deadline_clear(struct deadline *deadline);

#endif
