/* A hash table of the entries, and a list of all entries by age. An entry subscribes to
 * its plan's watch keys lazily: nobody is woken for it, it is told at the next sync. A plan that no
 * watch key can guard carries the index that the reader had seen, and counts for that one only. */
#include "dns/cache.h"

#include <sys/param.h>

#include <assert.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/hash.h"
#include "base/intrusive/hash_table.h"
#include "base/list.h"
#include "base/process/cache_budget.h"
#include "base/rand.h"

enum {
    ENTRY_OVERHEAD = 96,    /* bytes of the allocator's headers and of hash buckets */
    SECOND_CHANCES_MAX = 4096 /* for one eviction */
};

struct entry;

struct entry_sub {
    struct reg_sub sub;
    struct entry *entry;
};

struct entry {
    struct dns_cache *cache;
    struct hash_node node;
    struct list age;
    uint64_t touched_ns; /* 0: it holds */
    uint64_t index;      /* the only state that the plan is good for; UINT64_MAX: until touched */
    struct dns_plan *plan;
    size_t size;
    uint16_t type;
    uint16_t zone_key;
    bool plain;
    uint8_t wire_len;
    uint8_t n_subs;
    bool used;              /* since it was the oldest, or ever */
    struct entry_sub *subs; /* behind this struct, then the name */
    uint8_t *wire;
    struct slice scope; /* stored after the name */
};

struct dns_cache {
    struct reg_reader *rd;
    uint64_t seed;      /* of the hashes: clients choose the names */
    struct list by_age; /* oldest first */
    struct hash_table entries;
    size_t bytes;
    size_t bytes_max, entries_max; /* they grow for names that recur */
    size_t plan_size_max;
    struct cache_budget *budget; /* NULL: the limits do not grow */
    uint64_t reported;           /* cache_budget_update() */
    unsigned refused;       /* cache_admits() */
    struct dns_plan *loose; /* the plan put last, when it could not be kept */
};

static uint64_t ask_hash(const struct dns_cache *cache, const struct dns_ask *ask)
{
    struct slice name = slice_of((const char *)ask->wire, ask->wire_len);
    const uint64_t zone = (uint64_t)ask->zone_key << 32;
    const uint64_t seed = ask->scope.len > 0 ? hash64(cache->seed, ask->scope) : cache->seed;
    return hash64(seed ^ zone ^ ask->type ^ (ask->plain ? 1u << 16 : 0u), name);
}

static void entry_unsubscribe(struct entry *entry)
{
    while (entry->n_subs > 0) {
        reg_watch_remove(reg_reader_watch(entry->cache->rd), &entry->subs[--entry->n_subs].sub);
    }
}

static void entry_drop(struct entry *entry)
{
    struct dns_cache *cache = entry->cache;
    hash_table_remove(&cache->entries, &entry->node);
    list_remove(&entry->age);
    assert(cache->bytes >= entry->size);
    cache->bytes -= entry->size;
    entry_unsubscribe(entry);
    dns_plan_free(entry->plan);
    free(entry);
}

static void on_touched(struct reg_sub *sub)
{
    struct entry *entry = container_of(sub, struct entry_sub, sub)->entry;
    entry->touched_ns = clock_mono_ns();
    entry_unsubscribe(entry);
}

struct dns_cache *dns_cache_new(struct reg_reader *rd, uint64_t bytes_max)
{
    struct dns_cache *cache = calloc(1, sizeof(*cache));
    if (cache != NULL) {
        cache->rd = rd;
        cache->bytes_max = bytes_max == 0 || bytes_max > DNS_CACHE_BYTES_MAX ? DNS_CACHE_BYTES_MAX
                                                                             : (size_t)bytes_max;
        cache->entries_max = DNS_CACHE_ENTRIES_MAX;
        cache->plan_size_max = cache->bytes_max / 4;
        rand_bytes(&cache->seed, sizeof cache->seed);
        list_init(&cache->by_age);
    }
    return cache;
}

void dns_cache_use_budget(struct dns_cache *cache, struct cache_budget *budget)
{
    assert(cache->entries.len == 0);
    cache->budget = budget;
    cache->seed = cache_budget_seed(budget);
}

/* Reports the size of the cache, and returns the size that the budget allows. */
static uint64_t cache_update_budget(struct dns_cache *cache)
{
    return cache->budget == NULL
               ? UINT64_MAX
               : cache_budget_update(cache->budget, &cache->reported, cache->bytes);
}

/* What was used meanwhile has another turn: names that are asked for once do not push it out. */
static void oldest_drop(struct dns_cache *cache)
{
    assert(!list_empty(&cache->by_age));
    struct entry *entry = container_of(cache->by_age.next, struct entry, age);
    for (unsigned i = 0; entry->used && i < SECOND_CHANCES_MAX; i++) {
        entry->used = false;
        list_remove(&entry->age);
        list_push(&cache->by_age, &entry->age);
        entry = container_of(cache->by_age.next, struct entry, age);
    }
    entry_drop(entry);
}

void dns_cache_clear(struct dns_cache *cache)
{
    while (cache->entries.len > 0) {
        entry_drop(container_of(cache->by_age.next, struct entry, age));
    }
    (void)cache_update_budget(cache); /* an empty cache is within any limit */
}

void dns_cache_trim(struct dns_cache *cache)
{
    const uint64_t allowed = cache_update_budget(cache);
    while (cache->bytes > allowed) {
        oldest_drop(cache);
    }
    (void)cache_update_budget(cache); /* the next call applies the new limit */
}

void dns_cache_free(struct dns_cache *cache)
{
    if (cache == NULL) {
        return;
    }
    dns_cache_clear(cache);
    hash_table_fini(&cache->entries);
    dns_plan_free(cache->loose);
    free(cache);
}

static struct entry *entry_find(struct dns_cache *cache, const struct dns_ask *ask)
{
    const uint64_t hash = ask_hash(cache, ask);
    HASH_TABLE_MATCHES(node, &cache->entries, hash) {
        struct entry *entry = container_of(node, struct entry, node);
        if (entry->type == ask->type && entry->plain == ask->plain &&
            entry->zone_key == ask->zone_key && entry->wire_len == ask->wire_len &&
            memcmp(entry->wire, ask->wire, ask->wire_len) == 0 &&
            slice_eq(entry->scope, ask->scope)) {
            return entry;
        }
    }
    return NULL;
}

struct dns_plan *dns_cache_find_late(struct dns_cache *cache,
                                     const struct dns_ask *ask,
                                     uint64_t now_ns)
{
    const struct entry *entry = entry_find(cache, ask);
    bool late = entry != NULL && now_ns - entry->touched_ns < (uint64_t)DNS_LATE_MAX_MS * 1000000;
    return late ? entry->plan : NULL;
}

struct dns_plan *dns_cache_find_outdated(struct dns_cache *cache, struct dns_ask *ask)
{
    const uint16_t zone_key = ask->zone_key;
    const struct entry *entry = entry_find(cache, ask);
    ask->zone_key = 0;
    const struct entry *shared = zone_key != 0 ? entry_find(cache, ask) : NULL;
    ask->zone_key = zone_key;
    if (shared != NULL && (entry == NULL || shared->touched_ns > entry->touched_ns)) {
        entry = shared;
    }
    return entry != NULL ? entry->plan : NULL;
}

size_t dns_cache_plan_size_max(const struct dns_cache *cache)
{
    return cache->plan_size_max;
}

struct dns_plan *dns_cache_find(struct dns_cache *cache, const struct dns_ask *ask)
{
    struct entry *entry = entry_find(cache, ask);
    if (entry == NULL || entry->touched_ns != 0) {
        return NULL;
    }
    if (entry->index != UINT64_MAX && entry->index != reg_reader_seen(cache->rd)) {
        entry_drop(entry);
        return NULL;
    }
    entry->used = true;
    return entry->plan;
}

static struct entry *cache_entry_new(struct dns_cache *cache,
                                     const struct dns_ask *ask,
                                     struct dns_plan *plan,
                                     const struct dns_deps *deps)
{
    size_t subs_size = deps->n * sizeof(struct entry_sub);
    size_t size = sizeof(struct entry) + subs_size + ask->wire_len + ask->scope.len;
    char *p = calloc(1, size);
    if (p == NULL) {
        return NULL;
    }
    struct entry *entry = (struct entry *)(void *)p;
    entry->cache = cache;
    entry->index = deps->any_change ? reg_reader_seen(cache->rd) : UINT64_MAX;
    entry->plan = plan;
    entry->size = ENTRY_OVERHEAD + size + plan->size;
    entry->type = ask->type;
    entry->plain = ask->plain;
    entry->zone_key = ask->zone_key;
    entry->subs = (struct entry_sub *)(void *)(p + sizeof(*entry));
    entry->wire = (uint8_t *)p + sizeof(*entry) + subs_size;
    entry->wire_len = (uint8_t)ask->wire_len;
    memcpy(entry->wire, ask->wire, ask->wire_len);
    if (ask->scope.len > 0) {
        char *scope = p + size - ask->scope.len;
        memcpy(scope, ask->scope.p, ask->scope.len);
        entry->scope = slice_of(scope, ask->scope.len);
    }
    list_init(&entry->age);
    return entry;
}

/* Subscribe to all keys; false without memory, and then to none. */
static bool entry_subscribe(struct entry *entry, const struct dns_deps *deps)
{
    struct reg_watch *watch = reg_reader_watch(entry->cache->rd);
    for (; entry->n_subs < deps->n; entry->n_subs++) {
        struct entry_sub *sub = &entry->subs[entry->n_subs];
        unsigned i = entry->n_subs;
        sub->entry = entry;
        sub->sub.touched = on_touched;
        sub->sub.lazy = true;
        list_init(&sub->sub.link);
        struct slice name = slice_of(deps->dep[i].name, deps->dep[i].len);
        if (reg_watch_add(watch, &sub->sub, deps->dep[i].kind, name) != 0) {
            entry_unsubscribe(entry);
            return false;
        }
    }
    return true;
}

/* A full cache admits every 16th plan of a missing name. A flood of random names then evicts few
 * entries, and a name that is queried often is soon admitted. */
static bool cache_admits(struct dns_cache *cache, const struct dns_plan *plan, bool replaces)
{
    if (!replaces && cache->entries.len >= DNS_CACHE_ENTRIES_MAX &&
        plan->rcode == DNS_RCODE_NXDOMAIN) {
        return ++cache->refused % 16 == 0;
    }
    return plan->size <= dns_cache_plan_size_max(cache);
}

/* Evicts entries until @entry fits, or the cache is empty. If its name exists and has found a cache
 * full before, the cache grows instead, as far as the budget allows. */
static void cache_make_room(struct dns_cache *cache, const struct entry *entry, uint64_t hash)
{
    const size_t bytes = cache->bytes + entry->size;
    const uint64_t allowed = cache_update_budget(cache);
    const bool is_full = cache->entries.len >= cache->entries_max || bytes > cache->bytes_max;
    if (is_full && cache->budget != NULL && bytes <= allowed &&
        entry->plan->rcode != DNS_RCODE_NXDOMAIN && cache_budget_recurs(cache->budget, hash)) {
        cache->entries_max = MAX(cache->entries_max, cache->entries.len + 1);
        cache->bytes_max = MAX(cache->bytes_max, bytes);
    }
    while (cache->entries.len >= cache->entries_max ||
           (cache->entries.len > 0 &&
            cache->bytes + entry->size > MIN(cache->bytes_max, allowed))) {
        oldest_drop(cache);
    }
}

struct dns_plan *dns_cache_put(struct dns_cache *cache,
                               const struct dns_ask *ask,
                               struct dns_plan *plan,
                               const struct dns_deps *deps)
{
    dns_plan_free(cache->loose);
    cache->loose = NULL;
    struct entry *entry = entry_find(cache, ask);
    const bool replaces = entry != NULL;
    if (replaces) { /* it was touched */
        entry->plan = entry->plan == plan ? NULL : entry->plan;
        entry_drop(entry);
        entry = NULL;
    }
    if (!deps->asker && cache_admits(cache, plan, replaces)) {
        entry = cache_entry_new(cache, ask, plan, deps);
    }
    if (entry == NULL || !entry_subscribe(entry, deps)) {
        free(entry);
        cache->loose = plan;
        return plan;
    }
    const uint64_t hash = ask_hash(cache, ask);
    cache_make_room(cache, entry, hash);
    hash_table_insert(&cache->entries, &entry->node, hash);
    list_push(&cache->by_age, &entry->age);
    cache->bytes += entry->size;
    (void)cache_update_budget(cache); /* the next call applies the new limit */
    return plan;
}

size_t dns_cache_entries(const struct dns_cache *cache)
{
    return cache->entries.len;
}

size_t dns_cache_bytes(const struct dns_cache *cache)
{
    return cache->bytes;
}
