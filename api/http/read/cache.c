/* A hash table, and two lists in the order of use (newest last). An entry of the plain list has its
 * body. An entry of the packed list has only an LZ4 copy of the body, which is about an eighth of a
 * list of instances. Both kinds keep their subscriptions, and a touched entry frees itself inside
 * the callback.
 *
 *     cache_put() ─► plain ── evicted again ──► packed ─► freed
 *                    │  ▲                         │
 *     evicted first ─┤  └────── cache_find() ─────┘
 *                    ▼
 *                  freed */
#include "api/http/read/cache.h"

#include <sys/param.h>

#include <assert.h>
#include <lz4.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/hash.h"
#include "base/intrusive/hash_table.h"
#include "base/process/cache_budget.h"
#include "base/rand.h"

enum {
    ENTRY_OVERHEAD = 128,    /* bytes of the allocator's headers and of hash buckets */
    SHRINK_MAX = 128 * 1024, /* the spare capacity of a larger body is mostly untouched pages */
    PLAIN_PART = 4           /* plain entries keep this part of the limit when it is reached */
};

struct entry {
    struct hash_node node;
    struct list used;
    struct cache *cache;
    struct answer *answer;
    uint64_t until_ms; /* 0: as long as nothing is touched */
    struct reg_sub subs[API_WATCH_MAX];
    unsigned n_subs;
    bool is_packed;
    char *lz4; /* NULL until it is first packed; kept afterwards, so it is compressed once */
    int lz4_len, body_len;
    size_t key_len;
    char key[];
};

struct cache {
    struct reg_watch *watch;
    uint64_t seed; /* of the hashes: clients choose the keys */
    struct cache_budget *budget; /* NULL: no entry is packed */
    uint64_t reported;           /* cache_budget_update() */
    uint64_t bytes, bytes_max;
    uint64_t packed_bytes; /* the part of @bytes in the packed list */
    uint64_t plain_max;
    uint64_t hits;
    struct list plain, packed;
    struct hash_table entries;
};

struct cache *cache_new(struct reg_watch *watch, uint64_t bytes_max)
{
    struct cache *c = calloc(1, sizeof *c);
    if (c != NULL) {
        c->watch = watch;
        c->bytes_max = c->plain_max = bytes_max;
        rand_bytes(&c->seed, sizeof c->seed);
        list_init(&c->plain);
        list_init(&c->packed);
    }
    return c;
}

void cache_use_budget(struct cache *c, struct cache_budget *budget)
{
    assert(c->bytes == 0);
    c->budget = budget;
    c->seed = cache_budget_seed(budget);
}

static void cache_report(struct cache *c)
{
    if (c->budget != NULL) {
        c->bytes_max = cache_budget_update(c->budget, &c->reported, c->bytes);
    }
}

/* The size grows when the answer is compressed: answer_pack() adds that to the cache's total. */
static size_t entry_size(const struct entry *e)
{
    return ENTRY_OVERHEAD + sizeof *e + e->key_len + (size_t)e->lz4_len + answer_size(e->answer);
}

/* Appends @e to its list, and adds it to the totals. */
static void cache_link(struct cache *c, struct entry *e)
{
    list_push(e->is_packed ? &c->packed : &c->plain, &e->used);
    c->bytes += entry_size(e);
    c->packed_bytes += e->is_packed ? entry_size(e) : 0;
}

static void cache_unlink(struct cache *c, struct entry *e)
{
    assert(c->bytes >= entry_size(e));
    list_remove(&e->used);
    c->bytes -= entry_size(e);
    c->packed_bytes -= e->is_packed ? entry_size(e) : 0;
}

static void drop(struct entry *e)
{
    struct cache *c = e->cache;
    hash_table_remove(&c->entries, &e->node);
    cache_unlink(c, e);
    for (unsigned i = 0; i < e->n_subs; i++) {
        reg_watch_remove(c->watch, &e->subs[i]);
    }
    e->answer->cached_total = NULL;
    answer_unref(e->answer);
    free(e->lz4);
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
    struct hash_cursor cursor = {0};
    for (struct hash_node *node; (node = hash_table_next(&c->entries, &cursor)) != NULL;) {
        drop(container_of(node, struct entry, node));
    }
    cache_report(c);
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

/* Replaces the body of the unlinked entry @e by its compressed copy. Without memory, it does not. */
static void cache_pack(struct entry *e)
{
    struct buf *body = &e->answer->body;
    if (e->lz4 == NULL) {
        const int bound = LZ4_compressBound((int)body->len);
        char *scratch = malloc((size_t)bound);
        const int len =
            scratch != NULL ? LZ4_compress_default(body->p, scratch, (int)body->len, bound) : 0;
        e->lz4 = len > 0 ? malloc((size_t)len) : NULL;
        if (e->lz4 != NULL) {
            memcpy(e->lz4, scratch, (size_t)len);
            e->lz4_len = len;
            e->body_len = (int)body->len;
        }
        free(scratch);
    }
    e->is_packed = e->lz4 != NULL;
    if (e->is_packed) {
        buf_fini(body);
    }
}

/* Restores the body of the unlinked entry @e. Without memory, it stays packed. */
static void cache_unpack(struct entry *e)
{
    const size_t len = (size_t)e->body_len;
    char *body = malloc(len);
    if (body != NULL) {
        const int restored = LZ4_decompress_safe(e->lz4, body, e->lz4_len, e->body_len);
        assert(restored == e->body_len);
        e->answer->body = (struct buf){.p = body, .len = len, .cap = len};
        e->is_packed = false;
    }
}

/* Packs the plain entry @e if its key recurs, and drops it otherwise. A body that is being sent, or
 * that is in a file, cannot be packed. */
static void cache_evict_plain(struct cache *c, struct entry *e)
{
    const struct answer *a = e->answer;
    if (c->budget != NULL && a->refs == 1 && a->body.home == NULL && a->body.len > 0 &&
        (e->lz4 != NULL || cache_budget_recurs(c->budget, e->node.hash))) {
        cache_unlink(c, e);
        cache_pack(e);
        cache_link(c, e);
    }
    if (!e->is_packed) {
        drop(e);
    }
}

/* Evicts the least recently used entries until a plain entry of @more bytes fits. */
static void make_room(struct cache *c, size_t more)
{
    while (c->bytes > 0) {
        const bool is_full = c->bytes + more > c->bytes_max;
        const uint64_t plain = c->bytes - c->packed_bytes + more;
        const uint64_t plain_max =
            is_full ? MIN(c->plain_max, c->bytes_max / PLAIN_PART) : c->plain_max;
        if (!list_empty(&c->plain) && plain > plain_max) {
            cache_evict_plain(c, container_of(c->plain.next, struct entry, used));
        } else if (is_full) {
            const struct list *from = list_empty(&c->packed) ? &c->plain : &c->packed;
            drop(container_of(from->next, struct entry, used));
        } else {
            break;
        }
    }
}

void cache_trim(struct cache *c)
{
    cache_report(c);
    make_room(c, 0);
    cache_report(c);
}

/* Moves the packed entry @e to the plain list. Returns false without memory. */
static bool cache_promote(struct cache *c, struct entry *e)
{
    cache_report(c);
    cache_unlink(c, e); /* so that it is not evicted */
    make_room(c, entry_size(e) + (size_t)e->body_len);
    cache_unpack(e);
    cache_link(c, e);
    return !e->is_packed;
}

struct answer *cache_find(struct cache *c, struct slice key)
{
    make_room(c, 0);
    struct entry *e = find(c, hash64(c->seed, key), key);
    if (e != NULL && e->until_ms != 0 && clock_mono_ms() > e->until_ms) {
        drop(e);
        e = NULL;
    }
    if (e == NULL || (e->is_packed && !cache_promote(c, e))) {
        return NULL;
    }
    c->hits++;
    if (c->plain.prev != &e->used) {
        list_remove(&e->used);
        list_push(&c->plain, &e->used);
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
    cache_link(c, e);
    return e;
}

void cache_put(struct cache *c, struct slice key, struct answer *a, const struct api_resource *res)
{
    if (key.len == 0 || a->cached_total != NULL) {
        return;
    }
    if (a->refs == 1 && a->body.cap <= SHRINK_MAX) {
        buf_shrink(&a->head);
        buf_shrink(&a->body);
    }
    cache_report(c);
    const size_t size = ENTRY_OVERHEAD + sizeof(struct entry) + key.len + answer_size(a);
    if (size > c->plain_max / 8 || size > c->bytes_max) {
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
    cache_report(c);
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
