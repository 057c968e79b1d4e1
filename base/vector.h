/* A typed, growable array, and MIN and MAX.
 *
 *     VECTOR(int64_t) numbers = {0};
 *     if (!vector_push(&numbers, &number)) { ... }
 *     for (size_t i = 0; i < numbers.len; i++) { use(numbers.items[i]); }
 *     vector_fini(&numbers);
 *
 * The macros evaluate their arguments more than once. The caller limits the length. */
#ifndef BASE_VECTOR_H_
#define BASE_VECTOR_H_

#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h> /* MIN and MAX */

#define VECTOR(type)     \
    struct {             \
        type *items;     \
        size_t len;      \
        size_t capacity; \
    }

/* Append a copy of *@item. Returns false, and leaves the vector unchanged, if memory is exhausted.
 * The conditional makes the compiler compare the types. */
#define vector_push(v, item)                                                  \
    vector_append(&(v)->items, &(v)->len, &(v)->capacity, sizeof *(v)->items, \
                  true ? (item) : (v)->items)

/* Free the items, and leave an empty vector. */
#define vector_fini(v) (free((v)->items), (v)->items = NULL, (v)->len = (v)->capacity = 0)

/* Implements vector_push(). @items points to the vector's pointer, which can have any type. */
static inline bool vector_append(void *items,
                                 size_t *len,
                                 size_t *capacity,
                                 size_t item_size,
                                 const void *item)
{
    char *array;
    memcpy(&array, items, sizeof array);
    if (*len == *capacity) {
        const size_t larger = MAX(8, 2 * *capacity);
        array = reallocarray(array, larger, item_size);
        if (array == NULL) {
            return false;
        }
        memcpy(items, &array, sizeof array);
        *capacity = larger;
    }
    memcpy(array + *len * item_size, item, item_size);
    ++*len;
    return true;
}

#endif
