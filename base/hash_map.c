/* Open addressing with linear probing. The capacity is a power of two, and at most half is used. */
#include "base/hash_map.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"

enum { CAPACITY_MIN = 32 };

struct hash_slot {
    uint64_t hash; /* 0 if the slot is free, so the hash 0 is stored as 1 */
    uint64_t value;
};

/* Return the slot of @hash, or the free slot for it. */
static struct hash_slot *hash_map_slot(const struct hash_map *map, uint64_t hash)
{
    hash += hash == 0;
    size_t i = hash64_mix(hash) & (map->capacity - 1);
    while (map->slots[i].hash != 0 && map->slots[i].hash != hash) {
        i = (i + 1) & (map->capacity - 1);
    }
    return &map->slots[i];
}

static bool hash_map_grow(struct hash_map *map)
{
    struct hash_map larger = *map;
    larger.capacity = map->capacity == 0 ? CAPACITY_MIN : 2 * map->capacity;
    larger.slots = calloc(larger.capacity, sizeof *larger.slots);
    if (larger.slots == NULL) {
        return false;
    }
    for (size_t i = 0; i < map->capacity; i++) {
        if (map->slots[i].hash != 0) {
            *hash_map_slot(&larger, map->slots[i].hash) = map->slots[i];
        }
    }
    free(map->slots);
    *map = larger;
    return true;
}

const uint64_t *hash_map_find(const struct hash_map *map, uint64_t hash)
{
    const struct hash_slot *slot = map->len > 0 ? hash_map_slot(map, hash) : NULL;
    return slot != NULL && slot->hash != 0 ? &slot->value : NULL;
}

bool hash_map_put(struct hash_map *map, uint64_t hash, uint64_t value)
{
    if (2 * map->len >= map->capacity && !hash_map_grow(map)) {
        map->failed = true;
        return true;
    }
    struct hash_slot *slot = hash_map_slot(map, hash);
    const bool was_absent = slot->hash == 0;
    *slot = (struct hash_slot){hash + (hash == 0), value};
    map->len += was_absent;
    return was_absent;
}

void hash_map_clear(struct hash_map *map)
{
    if (map->capacity != CAPACITY_MIN) {
        hash_map_fini(map);
        return;
    }
    memset(map->slots, 0, CAPACITY_MIN * sizeof *map->slots);
    map->len = 0;
    map->failed = false;
}

void hash_map_fini(struct hash_map *map)
{
    free(map->slots);
    *map = (struct hash_map){.failed = false};
}
