/* The structures that the files subscriptions*.c share.
 *
 * Each name that the agent caches or has requested has an entry. While the agent is connected,
 * each entry has a subscription on the server. */
#ifndef CLUSTER_CLIENT_SUBSCRIPTIONS_PRIVATE_H_
#define CLUSTER_CLIENT_SUBSCRIPTIONS_PRIVATE_H_

#include "base/mailbox.h"
#include "cluster/client/subscriptions.h"
#include "registry/acl/acl_salts.h"
#include "registry/cache/cache.h"

enum { USAGE_SLOTS = 16384, DENIAL_SLOTS = 512 };

struct cache_entry {
    enum reg_cache_kind kind;
    struct slice name;
    struct list link;    /* in `entries`, the oldest first */
    struct list waiters; /* struct reg_fetch_req */
    bool permanent;      /* it is never evicted */
    bool cached;         /* the store has its records */
    bool empty;          /* it is not cached yet, or no such service, node or token exists */
    bool awaited;        /* the server has not responded to its last SUBSCRIBE */
    bool blocks_ready;   /* subscriptions_ready() waits for that response */
    bool outdated;       /* it must be subscribed to again, without a hash */
    uint64_t usage_key;
    uint64_t used_ms;
    uint64_t deadline_ms; /* of the waiters */
    char text[];
};

struct subscriptions {
    struct reg_cache_port port;
    struct subscriptions_options options;
    struct reg_reader *reader;
    struct queue requests;
    struct mailbox mailbox;
    uv_timer_t maintenance;
    uv_timer_t deadline;
    unsigned open_handles;

    void *tree; /* the entries, for tsearch() */
    struct list entries;
    size_t n_entries;
    size_t n_empty;    /* entries that are empty and not permanent */
    size_t n_blocking; /* entries with `blocks_ready` */
    bool has_outdated;
    bool connected;
    uint64_t store_index; /* of the last update on this connection */
    struct buf parts;     /* of the next update */
    struct acl_salts salts;
    bool logged_permission;
    uint64_t next_warning_ms;
    unsigned names_metric;

    /* Any thread uses these tables. A key has one slot in each. */
    atomic_bool used[USAGE_SLOTS];              /* since the last maintenance */
    atomic_uint_fast64_t denials[DENIAL_SLOTS]; /* the watch keys of denied names */
    const char *_Atomic causes[DENIAL_SLOTS];   /* of the last E_DENIED */
};

/* ---- subscriptions_entries.c ---- */

struct cache_entry *cache_entry_find(struct subscriptions *subscriptions,
                                     enum reg_cache_kind kind,
                                     struct slice name);
/* Creates an entry that is not cached yet. Returns NULL without memory. */
struct cache_entry *cache_entry_new(struct subscriptions *subscriptions,
                                    enum reg_cache_kind kind,
                                    struct slice name,
                                    bool permanent);
void cache_entry_set_permanent(struct subscriptions *subscriptions,
                               struct cache_entry *entry,
                               bool permanent);
/* Frees @entry without changing the store. Its waiters receive @status. */
void cache_entry_free(struct subscriptions *subscriptions, struct cache_entry *entry, int status);
/* Reads the state of @entry from the committed store. Returns the hash of its records, or 0. */
uint64_t cache_entry_load(struct subscriptions *subscriptions, struct cache_entry *entry);
/* Sends SUBSCRIBE. The server responds with all records unless @hash is current. */
void cache_entry_subscribe(struct subscriptions *subscriptions,
                           struct cache_entry *entry,
                           uint64_t hash);
/* Notes the server's response, and replies to the waiters with @status. */
void cache_entry_settle(struct subscriptions *subscriptions, struct cache_entry *entry, int status);
/* Applies and commits @update. Returns the result of reg_cache_apply_update(). */
int subscriptions_store_update(struct subscriptions *subscriptions,
                               const struct reg_update *update);
/* Removes @entry from the store and from the server, and frees it. Its waiters receive E_DENIED. */
void cache_entry_drop(struct subscriptions *subscriptions, struct cache_entry *entry);
void subscriptions_reply(struct reg_fetch_req *req, int status);

/* Evicts an entry if a new one of @kind needs its place. Returns false if there is no place. */
bool subscriptions_make_room(struct subscriptions *subscriptions, enum reg_cache_kind kind);
/* Evicts entries until the records fit into their limit. Returns false if they do not. */
bool subscriptions_fit_size(struct subscriptions *subscriptions, const struct cache_entry *keep);
/* Collects the uses since the last call, and evicts the entries that have expired. */
void subscriptions_evict_unused(struct subscriptions *subscriptions);

#endif
