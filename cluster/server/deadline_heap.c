/* The children of position i are at 2i + 1 and 2i + 2. Each deadline knows its position. */
#include "cluster/server/deadline_heap.h"

#include <assert.h>
#include <stdlib.h>

bool deadline_heap_reserve(struct deadline_heap *heap, size_t count)
{
    if (count <= heap->capacity) {
        return true;
    }
    struct deadline **items = reallocarray(heap->items, 2 * count, sizeof(struct deadline *));
    if (items == NULL) {
        return false;
    }
    heap->items = items;
    heap->capacity = 2 * count;
    return true;
}

void deadline_heap_fini(struct deadline_heap *heap)
{
    free(heap->items);
    *heap = (struct deadline_heap){0};
}

struct deadline *deadline_heap_first(const struct deadline_heap *heap)
{
    return heap->count > 0 ? heap->items[0] : NULL;
}

static void deadline_place(struct deadline_heap *heap, struct deadline *deadline, size_t position)
{
    heap->items[position] = deadline;
    deadline->position = position;
}

/* Stores @deadline at the vacant @position, or above or below it as the order requires. */
static void deadline_sift(struct deadline_heap *heap, struct deadline *deadline, size_t position)
{
    while (position > 0 && heap->items[(position - 1) / 2]->due_ms > deadline->due_ms) {
        deadline_place(heap, heap->items[(position - 1) / 2], position);
        position = (position - 1) / 2;
    }
    for (size_t child = 2 * position + 1; child < heap->count; child = 2 * position + 1) {
        if (child + 1 < heap->count &&
            heap->items[child + 1]->due_ms < heap->items[child]->due_ms) {
            child++;
        }
        if (heap->items[child]->due_ms >= deadline->due_ms) {
            break;
        }
        deadline_place(heap, heap->items[child], position);
        position = child;
    }
    deadline_place(heap, deadline, position);
}

void deadline_set(struct deadline *deadline, struct deadline_heap *heap, uint64_t due_ms)
{
    deadline_clear(deadline);
    assert(heap->count < heap->capacity);
    deadline->due_ms = due_ms;
    deadline->heap = heap;
    deadline_sift(heap, deadline, heap->count++);
}

void deadline_clear(struct deadline *deadline)
{
    struct deadline_heap *heap = deadline->heap;
    if (heap == NULL) {
        return;
    }
    deadline->heap = NULL;
    struct deadline *last = heap->items[--heap->count];
    if (last != deadline) {
        deadline_sift(heap, last, deadline->position);
    }
}
