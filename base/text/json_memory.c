/* Only the parser allocates from an arena, so a result of json_dumps() can be passed to free(). */
#include "base/text/json_memory.h"

#include <assert.h>
#include <malloc.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

static _Thread_local struct json_arena *newest_arena;

static void *json_memory_allocate(size_t size)
{
    struct json_arena *arena = newest_arena;
    if (arena == NULL || !arena->parsing || size >= sizeof arena->bytes - arena->used) {
        return malloc(size);
    }
    void *memory = arena->bytes + arena->used;
    arena->used += (size + alignof(max_align_t) - 1) / alignof(max_align_t) * alignof(max_align_t);
    return memory;
}

static void json_memory_free(void *memory)
{
    for (const struct json_arena *arena = newest_arena; arena != NULL; arena = arena->outer) {
        if ((uintptr_t)memory - (uintptr_t)arena->bytes < sizeof arena->bytes) {
            return;
        }
    }
    if (memory != NULL) {
        explicit_bzero(memory, malloc_usable_size(memory));
        free(memory);
    }
}

void json_memory_install(void)
{
    json_set_alloc_funcs(json_memory_allocate, json_memory_free);
}

void json_arena_open(struct json_arena *arena)
{
    arena->outer = newest_arena;
    arena->used = 0;
    arena->parsing = false;
    newest_arena = arena;
}

json_t *json_arena_load(struct slice text, size_t flags, json_error_t *error)
{
    newest_arena->parsing = true;
    json_t *root = json_loadb(text.len == 0 ? "" : text.p, text.len, flags, error);
    newest_arena->parsing = false;
    return root;
}

void json_arena_close(struct json_arena *arena)
{
    assert(arena == newest_arena);
    explicit_bzero(arena->bytes, arena->used);
    newest_arena = arena->outer;
}
