/* The inside of the store, which all subsystems share. Only registry/ may use this header. */
#ifndef REGISTRY_CORE_STATE_H_
#define REGISTRY_CORE_STATE_H_

#include <pthread.h>
#include <stdatomic.h>

#include "base/turn.h"
#include "registry/core/name_set.h"
#include "registry/core/statehash.h"
#include "registry/core/store.h"
#include "registry/storage/keys.h"
#include "registry/storage/stored.h"
#include "registry/storage/tables.h"
#include "registry/watch.h"

enum {
    WATCH_KINDS = REG_W_ACL_BINDINGS + 1,
    READERS_OWN = 8 /* in addition to reg_options.readers_max, for checkpoints and copies */
};

/* The row "state" of T_META. */
struct state {
    uint64_t raft_index; /* the last applied entry */
    uint64_t raft_term;
    uint64_t index;             /* the registry index, which increases with each command */
    uint64_t wide[WATCH_KINDS]; /* the index of each table-wide kind */
    uint64_t gone[WATCH_KINDS]; /* the last index at which a resource of each kind was deleted */
    struct state_hash hash;
};

/* Returns true if work awaits garbage collection (registry/gc/). The flag uses a field that is
 * otherwise unused for table-wide kinds. */
static inline bool state_lags(const struct state *s)
{
    return s->gone[REG_W_KVS] != 0;
}

struct range_tombstone;
struct reg_reader;

/* The calls from lower layers to higher ones. machine/machine.c sets them. */
struct store_hooks {
    /* Removes a dead row before its key is written again. */
    void (*collect_row)(struct reg *r, const struct range_tombstone *range, struct slice key);
    /* Updates a check that monitors a session. */
    void (*set_check_status)(struct reg *r,
                             const struct reg_check_status *c,
                             struct reg_result *out);
    void (*before_commit)(struct reg *r);
    void (*on_reader_close)(struct reg_reader *rd);
};

struct cache_state;

/* The functions with which a client agent's cache (registry/cache/) changes the store's rules. */
struct cache_hooks {
    /* Replaces index_bump() and index_drop(). */
    void (*on_local_change)(struct reg *r, enum reg_watch_kind kind, struct slice name);
    /* These return false if a service lookup omits the record. */
    bool (*lookup_instance)(struct reg_reader *rd, struct reg_service *service);
    bool (*lookup_check)(struct reg_reader *rd, const struct reg_check *check);
    void (*free)(struct cache_state *cache);
};

/* The store. Its fields belong to the writer thread, unless they are atomic or name a lock. */
struct reg {
    /* Each subsystem defines its struct in a header that is private to its folder. */
    struct storage_state *storage;
    struct history_state *history;
    struct gc_state *gc;
    struct catalog_state *catalog;
    struct kv_state *kv;
    struct routes_state *routes;
    struct snapshot_state *snapshot;
    struct demand *demand;
    struct recent_log *recent_instances;     /* query/instance_log.h */
    struct recent_log *recent_keys;          /* KV keys, tagged with the index of the write */
    struct instance_groups *instance_groups; /* catalog/instance_groups.h */
    const struct store_hooks *hooks;
    struct cache_state *cache;             /* NULL on a server */
    const struct cache_hooks *cache_hooks; /* NULL on a server */

    char *dir;
    struct tables *_Atomic tables; /* replaced under tables_lock */
    pthread_mutex_t tables_lock;   /* held between reading @tables and adding a reference */
    struct turn turn; /* a ticket lock, held by the writer or by work between two transactions */

    /* The entry that is being applied. */
    struct tx *tx; /* open from store_begin() to reg_commit() */
    struct state state;
    uint64_t raft_term;
    int64_t wall_ns;  /* the entry's wall-clock time, for dates */
    int64_t clock_ns; /* the log clock, for durations (log_clock.h) */
    uint8_t feature_version;
    struct buf scratch;            /* for encoding records */
    struct buf instance_name;      /* for the keys of a check (catalog/write/writer.c) */
    struct name_set changed_nodes; /* their services are notified at the end of the entry */

    /* The command that is being applied. */
    uint8_t command_type;        /* enum reg_command_type */
    struct reg_decoded *decoded; /* machine/command_table.h */
    uint32_t tombstone_seq;      /* orders the tombstones and lock delays that it creates */
    bool in_txn;                 /* it is a transaction with limited work */
    uint32_t txn_steps;          /* the work of that transaction so far */

    /* The changes since the last commit. */
    uint64_t touches;     /* increases with each notification */
    struct buf hashes;    /* the touched watch keys, each a u64 */
    struct buf keys;      /* the touched KV keys, as in struct reg_changes */
    bool all_changed;     /* there are too many changes to list */
    uint64_t purge_index; /* the index of a purge that requests an erasure, or 0 */

    /* For other threads. */
    atomic_uint_fast64_t published;          /* reg_published_index() */
    atomic_uint_fast64_t published_acls;     /* reg_acl_change_index() */
    atomic_uint_fast8_t published_version;   /* reg_feature_version() */
    atomic_bool published_lag;               /* state_lags() as of the last commit */
    atomic_uint_fast64_t measured_size;      /* capacity_last_measured() */
    pthread_mutex_t hash_lock;               /* protects the next two fields */
    struct reg_state_marks hashes_published; /* reg_state_marks() */
    pthread_mutex_t readers_lock;            /* protects the next two fields */
    struct list readers;
    struct list check_listeners; /* registered.h */

    /* For measuring the time since the last entry (age.h). */
    atomic_uint_fast64_t last_entry_ms;  /* clock_boot_ms() at that entry, or at the start */
    atomic_int_fast64_t clock_offset_ms; /* the log clock minus clock_boot_ms(); 0: unknown */
};

/* ---- store.c: transactions ---- */

/* Returns the current tables, which the caller releases. Any thread. */
struct tables *reg_tables_ref(struct reg *r);
/* Returns a read transaction for them, or NULL if slots or memory are exhausted. Any thread. */
struct tx *reg_read_tx_new(struct reg *r);

/* Opens the write transaction r->tx, unless it is open. */
void store_begin(struct reg *r);
/* Publishes the hashes and the lag of r->state, which must be committed. */
void store_publish(struct reg *r);
/* Call the first before a change that the logs of recent writes do not describe becomes visible,
 * and the second after any change has become visible (recent_log.h). */
void store_reset_recent(struct reg *r);
void store_commit_recent(struct reg *r);

/* The work of a transaction is limited, because a client can repeat a failed one indefinitely.
 * Other commands can delete only the rows that were written before. A step takes about 0.7 µs. */
enum { STEPS_LOOK = 1, STEPS_DELETE = 8, STEPS_MAX = 65536 };
/* Charges @steps to the current transaction. A loop calls it before each row, and ends if it
 * returns false. The transaction is then rolled back. Outside a transaction it returns true. */
bool txn_goes_on(struct reg *r, uint32_t steps);

/* ---- state.c: the rows of T_META ---- */

extern const struct slice state_key;
extern const struct slice restored_key; /* reg_restored_index() */

void state_encode(struct buf *b, const struct state *s);
/* Returns 0 or E_CORRUPT. */
int state_decode(struct slice raw, struct state *s);
/* Returns true if only versions that record history have written the state. */
bool state_has_history(struct tx *tx);

/* Returns the feature version of the newest entry in @tx, or 0. */
uint8_t feature_version_stored(struct tx *tx);
/* Publishes that version. */
void feature_version_load(struct reg *r, struct tx *tx);
/* Stores and publishes r->feature_version. */
void feature_version_store(struct reg *r);

#endif
