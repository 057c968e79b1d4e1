/* A growable map from 64-bit hashes to numbers, which also serves as a set of hashes. Pure.
 *
 * A map of zeros is empty. Keys with equal hashes are one key, and the caller limits the number of
 * keys. If memory is exhausted, `failed` stays set and the map lacks some keys. */
#ifndef BASE_HASH_MAP_H_
#define BASE_HASH_MAP_H_

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct hash_map {
    size_t len; /* the number of keys */
    bool failed;
    /* The other fields are private. */
    struct hash_slot *slots;
    size_t capacity;
};

/* Return the value of @hash, or NULL. The pointer is valid until the map changes. */
const uint64_t *hash_map_find(const struct hash_map *map, uint64_t hash);
/* Set the value of @hash. Returns true if @hash was absent. */
bool hash_map_put(struct hash_map *map, uint64_t hash, uint64_t value);
/* Remove all keys. A small map keeps its memory. */
void hash_map_clear(struct hash_map *map);
/* Free the memory, and leave an empty map. */
void hash_map_fini(struct hash_map *map);

#endif
