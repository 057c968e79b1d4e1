/* The memory of jansson. JSON can contain keys and tokens, so it is wiped when it is freed.
 *
 * A parsed request consists of many small allocations that are freed together. An arena serves them
 * from the stack, and is wiped once. Without json_memory_install(), arenas are not used. */
#ifndef BASE_TEXT_JSON_MEMORY_H_
#define BASE_TEXT_JSON_MEMORY_H_

#include <jansson.h>
#include <stdalign.h>
#include <stdbool.h>
#include <stddef.h>

#include "base/slice.h"

/* The fields are private. */
struct json_arena {
    struct json_arena *outer;
    size_t used;
    bool parsing;
    alignas(max_align_t) char bytes[8192]; /* further values come from malloc() */
};

/* Replaces jansson's allocator. Call it before any other function of jansson. */
void json_memory_install(void);

/* Opens @arena on the calling thread. Arenas must be closed in the reverse order. */
void json_arena_open(struct json_arena *arena);
/* Like json_loadb(), with the values in the thread's newest arena. The same thread must release
 * them before it closes the arena. */
json_t *json_arena_load(struct slice text, size_t flags, json_error_t *error);
void json_arena_close(struct json_arena *arena);

#endif
