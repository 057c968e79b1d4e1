/* Entries are appended to the newer generation, or overwritten there if they fit. When it is full,
 * it replaces the older generation. */
#include "dns/forward/last_responses.h"

enum { GENERATION_SIZE = 2 * 1024 * 1024, AGE_MAX_S = 72 * 3600 };

/* The response follows it. */
struct last_entry {
    uint64_t stored_s;
    uint32_t capacity;
    uint32_t size;
};

/* Returns the start of the entry and copies its header to @entry, or returns NULL. */
static char *generation_find(const struct dns_response_generation *generation,
                             uint64_t key,
                             struct last_entry *entry)
{
    const uint64_t *offset = hash_map_find(&generation->offsets, key);
    if (offset == NULL) {
        return NULL;
    }
    memcpy(entry, generation->entries.p + *offset, sizeof *entry);
    return generation->entries.p + *offset;
}

static void generation_fini(struct dns_response_generation *generation)
{
    hash_map_fini(&generation->offsets);
    buf_fini(&generation->entries);
}

/* Returns @size bytes for the entry of @key, or NULL without memory. */
static char *last_responses_append(struct dns_last_responses *last, uint64_t key, size_t size)
{
    if (last->newer.entries.len + size > GENERATION_SIZE) {
        generation_fini(&last->older);
        last->older = last->newer;
        memset(&last->newer, 0, sizeof last->newer);
    }
    char *start = buf_reserve(&last->newer.entries, size);
    (void)hash_map_put(&last->newer.offsets, key, last->newer.entries.len); /* it may exist */
    if (start == NULL || last->newer.offsets.failed) {
        dns_last_responses_fini(last); /* an outdated entry must not stay */
        return NULL;
    }
    last->newer.entries.len += size;
    return start;
}

void dns_last_responses_put(struct dns_last_responses *last,
                            uint64_t key,
                            struct slice response,
                            uint64_t now_s)
{
    struct last_entry entry = {0};
    char *start = generation_find(&last->newer, key, &entry);
    if (start == NULL || entry.capacity < response.len) {
        entry.capacity = (uint32_t)response.len;
        start = last_responses_append(last, key, sizeof entry + response.len);
    }
    if (start != NULL) {
        entry.stored_s = now_s;
        entry.size = (uint32_t)response.len;
        memcpy(start, &entry, sizeof entry);
        memcpy(start + sizeof entry, response.p, response.len);
    }
}

struct slice dns_last_responses_find(const struct dns_last_responses *last,
                                     uint64_t key,
                                     uint64_t now_s)
{
    struct last_entry entry = {0};
    const char *start = generation_find(&last->newer, key, &entry);
    start = start != NULL ? start : generation_find(&last->older, key, &entry);
    if (start == NULL || now_s - entry.stored_s > AGE_MAX_S) {
        return slice_of(NULL, 0);
    }
    return slice_of(start + sizeof entry, entry.size);
}

void dns_last_responses_fini(struct dns_last_responses *last)
{
    generation_fini(&last->newer);
    generation_fini(&last->older);
}
