/* The entries of the cached names, and their eviction.
 *
 * Requests for names that do not exist are cheap to produce, so empty entries have a limit of their
 * own and are evicted first. They never displace a name that was used recently. */
#include <search.h>
#include <stdlib.h>

#include "base/log/metrics.h"
#include "cluster/client/subscriptions_private.h"

enum {
    BYTES_MAX = 64 * 1024 * 1024,
    EMPTY_ENTRIES_MAX = 1024,
    EXPIRY_MS = 60 * 60 * 1000,
    PROTECTED_MS = 15 * 60 * 1000, /* longer than a blocking query can wait */
    EMPTY_PROTECTED_MS = 5000      /* the request that fetched the name can still read it */
};

static int cache_entry_order(const void *a, const void *b)
{
    const struct cache_entry *x = a;
    const struct cache_entry *y = b;
    if (x->kind != y->kind) {
        return x->kind < y->kind ? -1 : 1;
    }
    return reg_cache_name_order(x->kind, x->name, y->name);
}

struct cache_entry *cache_entry_find(struct subscriptions *subscriptions,
                                     enum reg_cache_kind kind,
                                     struct slice name)
{
    const struct cache_entry key = {.kind = kind, .name = name};
    struct cache_entry **found = tfind(&key, &subscriptions->tree, cache_entry_order);
    return found != NULL ? *found : NULL;
}

static void cache_entry_set_empty(struct subscriptions *subscriptions,
                                  struct cache_entry *entry,
                                  bool empty)
{
    if (!entry->permanent) {
        subscriptions->n_empty += empty;
        subscriptions->n_empty -= entry->empty;
    }
    entry->empty = empty;
}

void cache_entry_set_permanent(struct subscriptions *subscriptions,
                               struct cache_entry *entry,
                               bool permanent)
{
    const bool empty = entry->empty;
    cache_entry_set_empty(subscriptions, entry, false);
    entry->permanent = permanent;
    cache_entry_set_empty(subscriptions, entry, empty);
}

struct cache_entry *cache_entry_new(struct subscriptions *subscriptions,
                                    enum reg_cache_kind kind,
                                    struct slice name,
                                    bool permanent)
{
    struct cache_entry *entry = calloc(1, sizeof *entry + name.len);
    if (entry == NULL) {
        return NULL;
    }
    if (name.len > 0) {
        memcpy(entry->text, name.p, name.len);
    }
    entry->kind = kind;
    entry->name = slice_of(entry->text, name.len);
    if (tsearch(entry, &subscriptions->tree, cache_entry_order) == NULL) {
        free(entry);
        return NULL;
    }
    entry->permanent = permanent;
    entry->used_ms = uv_now(subscriptions->options.loop);
    list_init(&entry->waiters);
    list_push(&subscriptions->entries, &entry->link);
    cache_entry_set_empty(subscriptions, entry, true);
    metrics_gauge_set(subscriptions->names_metric, (double)++subscriptions->n_entries);
    return entry;
}

void subscriptions_reply(struct reg_fetch_req *req, int status)
{
    req->status = status;
    (void)queue_push_reply(req->reply.to, &req->reply.link); /* open until all replies are in */
}

void cache_entry_settle(struct subscriptions *subscriptions, struct cache_entry *entry, int status)
{
    subscriptions->n_blocking -= entry->blocks_ready;
    entry->blocks_ready = false;
    entry->awaited = false;
    struct list *link;
    while ((link = list_pop(&entry->waiters)) != NULL) {
        subscriptions_reply(container_of(link, struct reg_fetch_req, reply.link), status);
    }
}

void cache_entry_free(struct subscriptions *subscriptions, struct cache_entry *entry, int status)
{
    cache_entry_settle(subscriptions, entry, status);
    cache_entry_set_empty(subscriptions, entry, false);
    list_remove(&entry->link);
    (void)tdelete(entry, &subscriptions->tree, cache_entry_order); /* it is in the tree */
    metrics_gauge_set(subscriptions->names_metric, (double)--subscriptions->n_entries);
    free(entry);
}

uint64_t cache_entry_load(struct subscriptions *subscriptions, struct cache_entry *entry)
{
    struct reg_cache_summary summary = {.empty = true};
    reg_reader_sync(subscriptions->reader); /* frees the announcements of earlier commits */
    reg_read_begin(subscriptions->reader);
    entry->cached = reg_cache_summary(subscriptions->reader, entry->kind, entry->name, &summary);
    reg_read_end(subscriptions->reader);
    entry->usage_key = summary.usage_key;
    cache_entry_set_empty(subscriptions, entry, summary.empty);
    return summary.hash;
}

/* A frame that cannot be sent ends the connection, and the next one starts from the entries. */
static void cache_entry_send(struct subscriptions *subscriptions,
                             const struct cache_entry *entry,
                             enum agent_frame type,
                             uint64_t hash)
{
    struct server_link *link = subscriptions->options.link;
    struct buf payload = BUF_INIT;
    if (subscriptions->connected) {
        reg_subscribe_encode(&payload,
                             &(struct reg_subscribe){(uint8_t)entry->kind, entry->name, hash});
        (void)link->send(link, type, buf_slice(&payload));
    }
    buf_fini(&payload);
}

void cache_entry_subscribe(struct subscriptions *subscriptions,
                           struct cache_entry *entry,
                           uint64_t hash)
{
    entry->awaited = subscriptions->connected;
    entry->outdated = false;
    cache_entry_send(subscriptions, entry, AGENT_SUBSCRIBE, hash);
}

static void cache_entry_mark_outdated(void *arg, enum reg_cache_kind kind, struct slice name)
{
    struct subscriptions *subscriptions = arg;
    struct cache_entry *entry = cache_entry_find(subscriptions, kind, name);
    if (entry != NULL) {
        entry->outdated = true;
        subscriptions->has_outdated = true;
    }
}

static void subscriptions_renew_outdated(struct subscriptions *subscriptions)
{
    for (struct list *link = subscriptions->entries.next;
         subscriptions->has_outdated && link != &subscriptions->entries; link = link->next) {
        struct cache_entry *entry = container_of(link, struct cache_entry, link);
        if (entry->outdated) {
            cache_entry_subscribe(subscriptions, entry, 0);
        }
    }
    subscriptions->has_outdated = false;
}

int subscriptions_store_update(struct subscriptions *subscriptions, const struct reg_update *update)
{
    struct reg *store = subscriptions->options.store;
    const int rc = reg_cache_apply_update(store, update, cache_entry_mark_outdated, subscriptions);
    reg_commit(store);
    subscriptions_renew_outdated(subscriptions);
    return rc;
}

void cache_entry_drop(struct subscriptions *subscriptions, struct cache_entry *entry)
{
    struct reg *store = subscriptions->options.store;
    reg_cache_drop(store, entry->kind, entry->name, cache_entry_mark_outdated, subscriptions);
    reg_commit(store);
    cache_entry_send(subscriptions, entry, AGENT_UNSUBSCRIBE, 0);
    cache_entry_free(subscriptions, entry, E_DENIED);
    subscriptions_renew_outdated(subscriptions);
}

/* ---- eviction ---- */

static uint64_t cache_entry_idle_ms(struct subscriptions *subscriptions,
                                    const struct cache_entry *entry)
{
    const bool used = entry->usage_key != 0 &&
                      atomic_load_explicit(&subscriptions->used[entry->usage_key % USAGE_SLOTS],
                                           memory_order_relaxed);
    return used ? 0 : uv_now(subscriptions->options.loop) - entry->used_ms;
}

/* Returns the oldest empty entry that a name of @kind may replace. A token may replace a recent
 * one, because requests for the local node cannot be forwarded if their token is not cached. */
static struct cache_entry *subscriptions_oldest_empty(struct subscriptions *subscriptions,
                                                      enum reg_cache_kind kind)
{
    const uint64_t now_ms = uv_now(subscriptions->options.loop);
    for (struct list *link = subscriptions->entries.next;
         subscriptions->n_empty > 0 && link != &subscriptions->entries; link = link->next) {
        struct cache_entry *entry = container_of(link, struct cache_entry, link);
        if (entry->empty && !entry->permanent && !entry->awaited &&
            (kind == REG_CACHE_TOKEN || now_ms - entry->used_ms >= EMPTY_PROTECTED_MS)) {
            return entry;
        }
    }
    return NULL;
}

/* Returns the entry with records that has been unused for the longest time, if it can be evicted.
 */
static struct cache_entry *subscriptions_least_used(struct subscriptions *subscriptions,
                                                    const struct cache_entry *keep)
{
    struct cache_entry *least = NULL;
    uint64_t longest_ms = PROTECTED_MS;
    for (struct list *link = subscriptions->entries.next; link != &subscriptions->entries;
         link = link->next) {
        struct cache_entry *entry = container_of(link, struct cache_entry, link);
        const uint64_t idle_ms = cache_entry_idle_ms(subscriptions, entry);
        if (entry != keep && !entry->permanent && !entry->empty && idle_ms > longest_ms) {
            least = entry;
            longest_ms = idle_ms;
        }
    }
    return least;
}

bool subscriptions_fit_size(struct subscriptions *subscriptions, const struct cache_entry *keep)
{
    for (;;) {
        reg_read_begin(subscriptions->reader);
        const uint64_t bytes = reg_cache_size(subscriptions->reader);
        reg_read_end(subscriptions->reader);
        if (bytes <= BYTES_MAX) {
            return true;
        }
        struct cache_entry *victim = subscriptions_least_used(subscriptions, keep);
        if (victim == NULL) {
            return false;
        }
        cache_entry_drop(subscriptions, victim);
    }
}

bool subscriptions_make_room(struct subscriptions *subscriptions, enum reg_cache_kind kind)
{
    const bool too_many_empty = subscriptions->n_empty >= EMPTY_ENTRIES_MAX;
    if (!too_many_empty && subscriptions->n_entries < REG_SUBSCRIPTIONS_MAX) {
        return true;
    }
    /* While empty entries exist, new names compete for their places. */
    struct cache_entry *victim = subscriptions->n_empty > 0
                                     ? subscriptions_oldest_empty(subscriptions, kind)
                                     : subscriptions_least_used(subscriptions, NULL);
    if (victim == NULL) {
        return false;
    }
    cache_entry_drop(subscriptions, victim);
    return true;
}

/* A token expires only when it is deleted, because its eviction would end its blocking queries. */
static bool cache_entry_has_expired(struct subscriptions *subscriptions,
                                    const struct cache_entry *entry)
{
    return !entry->permanent && (entry->kind != REG_CACHE_TOKEN || entry->empty) &&
           cache_entry_idle_ms(subscriptions, entry) >= EXPIRY_MS;
}

void subscriptions_evict_unused(struct subscriptions *subscriptions)
{
    const uint64_t now_ms = uv_now(subscriptions->options.loop);
    struct list *next;
    for (struct list *link = subscriptions->entries.next; link != &subscriptions->entries;
         link = next) {
        next = link->next;
        struct cache_entry *entry = container_of(link, struct cache_entry, link);
        if (cache_entry_idle_ms(subscriptions, entry) == 0) {
            entry->used_ms = now_ms;
        } else if (subscriptions->connected && cache_entry_has_expired(subscriptions, entry)) {
            cache_entry_drop(subscriptions, entry); /* without servers it could not be fetched */
        }
    }
    for (size_t i = 0; i < USAGE_SLOTS; i++) {
        if (atomic_load_explicit(&subscriptions->used[i], memory_order_relaxed)) {
            atomic_store_explicit(&subscriptions->used[i], false, memory_order_relaxed);
        }
    }
}
