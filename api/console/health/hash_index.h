/* A map of fixed capacity from 64-bit hashes to array positions, with open addressing. Pure. */
#ifndef API_CONSOLE_HEALTH_HASH_INDEX_H_
#define API_CONSOLE_HEALTH_HASH_INDEX_H_

#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>

struct hash_index {
    struct hash_slot {
        uint64_t hash;
        uint32_t position;
        bool used;
    } *slots;
    size_t mask;
};

/* Allocate slots for @capacity distinct hashes. Returns false if memory is exhausted. */
static inline bool hash_index_init(struct hash_index *index, size_t capacity)
{
    size_t size = 16;
    while (size < 2 * capacity) {
        size *= 2;
    }
    *index = (struct hash_index){calloc(size, sizeof *index->slots), size - 1};
    return index->slots != NULL;
}

static inline void hash_index_fini(struct hash_index *index)
{
    free(index->slots);
}

static inline struct hash_slot *hash_index_slot(const struct hash_index *index, uint64_t hash)
{
    size_t i = hash & index->mask;
    while (index->slots[i].used && index->slots[i].hash != hash) {
        i = (i + 1) & index->mask;
    }
    return &index->slots[i];
}

static inline void hash_index_set(struct hash_index *index, uint64_t hash, uint32_t position)
{
    *hash_index_slot(index, hash) = (struct hash_slot){hash, position, true};
}

static inline bool hash_index_find(const struct hash_index *index,
                                   uint64_t hash,
                                   uint32_t *position)
{
    const struct hash_slot *slot = hash_index_slot(index, hash);
    *position = slot->position;
    return slot->used;
}

#endif
