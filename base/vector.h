/* A typed, growable array, and MIN and MAX.
 *
 *     VECTOR(int64_t) numbers = {0};
 *     if (!vector_push(&numbers, 42)) { ... }
 *     for (size_t i = 0; i < numbers.len; i++) { use(numbers.items[i]); }
 *     vector_fini(&numbers);
 *
 * The macros evaluate their arguments more than once. The caller limits the length. */
#ifndef BASE_VECTOR_H_
#define BASE_VECTOR_H_

#include <stdbool.h>
#include <stdlib.h>
#include <sys/param.h> /* MIN and MAX */

#define VECTOR(type)     \
    struct {             \
        type *items;     \
        size_t len;      \
        size_t capacity; \
    }

/* Append @item. Returns false, and leaves the vector unchanged, if memory is exhausted. */
#define vector_push(v, item)                                                             \
    ((v)->items = vector_grow((v)->items, (v)->len, &(v)->capacity, sizeof *(v)->items), \
     (v)->len < (v)->capacity && ((v)->items[(v)->len++] = (item), true))

/* Free the items, and leave an empty vector. */
#define vector_fini(v) (free((v)->items), (v)->items = NULL, (v)->len = (v)->capacity = 0)

/* For vector_push(): return @items with room for one more item, or unchanged after a failure. */
static inline void *vector_grow(void *items, size_t len, size_t *capacity, size_t item_size)
{
    if (len < *capacity) {
        return items;
    }
    const size_t larger = MAX(8, 2 * *capacity);
    void *grown = reallocarray(items, larger, item_size);
    if (grown == NULL) {
        return items;
    }
    *capacity = larger;
    return grown;
}

#endif
