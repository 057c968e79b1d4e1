/* How: a hash table with a limited number of buckets, entries also in one list by last use
 * (newest last). A touched entry frees itself inside the callback. */
#include "api/http/read/cache.h"

#include <assert.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/hash.h"
#include "base/intrusive/hash_table.h"
#include "base/rand.h"

enum { BUCKETS_MAX = 32768 }; /* 256 KiB; about one for each small response in 16 MiB */

struct entry {
    struct hash_node node;
    struct list used;
    struct cache *cache;
    struct answer *answer;
    uint64_t until_ms; /* 0: as long as nothing is touched */
    struct reg_sub subs[API_WATCH_MAX];
    unsigned n_subs;
    size_t key_len;
    char key[];
};

struct cache {
    struct reg_watch *watch;
    uint64_t seed; /* of the hashes: clients choose the keys */
    uint64_t bytes;
    uint64_t bytes_max;
    uint64_t hits;
    struct list used;
    struct hash_table entries;
};

struct cache *cache_new(struct reg_watch *watch, uint64_t bytes_max)
{
    struct cache *c = calloc(1, sizeof *c);
    if (c != NULL) {
        c->watch = watch;
        c->bytes_max = bytes_max;
        c->entries.buckets_max = BUCKETS_MAX;
        rand_bytes(&c->seed, sizeof c->seed);
        list_init(&c->used);
    }
    return c;
}

/* The size grows when the answer is compressed: answer_pack() adds that to the cache's total. */
static size_t entry_size(const struct entry *e)
{
    return sizeof *e + e->key_len + answer_size(e->answer);
}

static void drop(struct entry *e)
{
    struct cache *c = e->cache;
    hash_table_remove(&c->entries, &e->node);
    list_remove(&e->used);
    for (unsigned i = 0; i < e->n_subs; i++) {
        reg_watch_remove(c->watch, &e->subs[i]);
    }
    assert(c->bytes >= entry_size(e));
    c->bytes -= entry_size(e);
    e->answer->cached_total = NULL;
    answer_unref(e->answer);
    free(e);
}

void cache_free(struct cache *c)
{
    if (c != NULL) {
        cache_clear(c);
        hash_table_fini(&c->entries);
        free(c);
    }
}

void cache_clear(struct cache *c)
{
    while (!list_empty(&c->used)) {
        drop(container_of(c->used.next, struct entry, used));
    }
}

static struct entry *find(struct cache *c, uint64_t hash, struct slice key)
{
    HASH_TABLE_MATCHES(node, &c->entries, hash) {
        struct entry *e = container_of(node, struct entry, node);
        if (slice_eq(slice_of(e->key, e->key_len), key)) {
            return e;
        }
    }
    return NULL;
}

/* Drop the least recently used entries until @more bytes fit. */
static void make_room(struct cache *c, size_t more)
{
    while (c->bytes + more > c->bytes_max && !list_empty(&c->used)) {
        drop(container_of(c->used.next, struct entry, used));
    }
}

struct answer *cache_find(struct cache *c, struct slice key)
{
    make_room(c, 0);
    struct entry *e = find(c, hash64(c->seed, key), key);
    if (e != NULL && e->until_ms != 0 && clock_mono_ms() > e->until_ms) {
        drop(e);
        e = NULL;
    }
    if (e == NULL) {
        return NULL;
    }
    c->hits++;
    if (c->used.prev != &e->used) {
        list_remove(&e->used);
        list_push(&c->used, &e->used);
    }
    return e->answer;
}

/* Which of the entry's subscriptions fired does not matter: each knows its place among them. */
static void on_touched_0(struct reg_sub *sub)
{
    drop(container_of(sub, struct entry, subs[0]));
}
static void on_touched_1(struct reg_sub *sub)
{
    drop(container_of(sub, struct entry, subs[1]));
}
static void on_touched_2(struct reg_sub *sub)
{
    drop(container_of(sub, struct entry, subs[2]));
}
static void on_touched_3(struct reg_sub *sub)
{
    drop(container_of(sub, struct entry, subs[3]));
}
static void (*const on_touched[])(struct reg_sub *sub) = {on_touched_0, on_touched_1, on_touched_2,
                                                          on_touched_3};
static_assert(sizeof on_touched / sizeof on_touched[0] == API_WATCH_MAX, "one callback per place");

static struct entry *entry_new(struct cache *c, struct slice key, struct answer *a)
{
    struct entry *e = malloc(sizeof *e + key.len);
    if (e == NULL) {
        return NULL;
    }
    *e = (struct entry){.cache = c, .answer = answer_ref(a), .key_len = key.len};
    a->cached_total = &c->bytes;
    memcpy(e->key, key.p, key.len);
    hash_table_insert(&c->entries, &e->node, hash64(c->seed, key));
    list_push(&c->used, &e->used);
    c->bytes += entry_size(e);
    return e;
}

void cache_put(struct cache *c, struct slice key, struct answer *a, const struct api_resource *res)
{
    size_t size = sizeof(struct entry) + key.len + answer_size(a);
    if (key.len == 0 || a->cached_total != NULL || size > c->bytes_max / 8) {
        return;
    }
    struct entry *old = find(c, hash64(c->seed, key), key);
    if (old != NULL) {
        drop(old);
    }
    make_room(c, size);
    struct entry *e = entry_new(c, key, a);
    if (e == NULL) {
        return;
    }
    e->until_ms = res->keep_ms == 0 ? 0 : clock_mono_ms() + res->keep_ms;
    for (unsigned i = 0; i < res->n_watch; i++) {
        e->subs[i].touched = on_touched[i];
        e->subs[i].lazy = true; /* looked at before use, so no commit need wake the loop for it */
        list_init(&e->subs[i].link);
        e->n_subs = i + 1;
        if (reg_watch_add(c->watch, &e->subs[i], res->watch[i].kind, res->watch[i].name) != 0) {
            drop(e);
            return;
        }
    }
}

uint64_t cache_hits(const struct cache *c)
{
    return c->hits;
}

uint64_t cache_bytes(const struct cache *c)
{
    return c->bytes;
}
