/* The store's inside: what apply, commit and open share. Header for registry/ only.
 *
 * Everything here belongs to the writer thread, but for `published` and the list of readers. */
#ifndef REGISTRY_STATE_H_
#define REGISTRY_STATE_H_

#include <pthread.h>
#include <stdatomic.h>

#include "base/turn.h"
#include "registry/core/store.h"
#include "registry/machine/decoded.h"
#include "registry/storage/keys.h"
#include "registry/storage/tables.h"

enum {
    WATCH_KINDS = REG_W_ACL_BINDINGS + 1,
    READERS_OWN = 8 /* beside reg_options.readers_max: for checkpoints, and copies for others */
};

/* The row "state" of T_META, little endian, in this order behind a u32 schema; before the kinds
 * stands their number, as u32. Schema 1 had neither that nor the hash. */
struct state {
    uint64_t raft_index; /* applied */
    uint64_t raft_term;
    uint64_t index;             /* the registry index: one step for each command */
    uint64_t wide[WATCH_KINDS]; /* index of each table-wide kind */
    uint64_t gone[WATCH_KINDS]; /* the last index at which a name of this kind vanished */
    struct state_hash hash;
};

/* Do rows lag behind the state (range_tombstone.h, deferred_index.h)? Table-wide kinds have no
 * names that vanish, so there is room for that in the row, which older versions read, too. */
static inline bool state_lags(const struct state *s)
{
    return s->gone[REG_W_KVS] != 0;
}

/* Names to be seen to at the end of an entry, each once; index.c. */
struct names {
    struct buf text; /* in lower case, as buf_put_bytes() writes them */
    size_t last;     /* where the newest begins; the text's length: unknown */
};

/* The store. Its fields are shared by all subsystems. Each subsystem keeps its own state in a
 * struct that only its folder can see (NAME_private.h), and offers functions to the others
 * (NAME_state.h). */
struct reg {
    struct storage_state *storage;
    struct history_state *history;
    struct gc_state *gc;
    struct catalog_state *catalog;
    struct kv_state *kv;
    struct routes_state *routes;
    struct snapshot_state *snapshot;
    struct demand *demand;
    struct cache_state *cache; /* NULL on a server */
    struct recent_log *recent_instances;     /* instance_log.h */
    struct recent_log *recent_keys;          /* KV keys, tagged with the index of the write */
    struct instance_groups *instance_groups; /* catalog/instance_groups.h */

    char *dir;
    struct tables *_Atomic tables; /* changed by reg_install(), under tables_lock */
    pthread_mutex_t tables_lock;   /* held between reading @tables and taking a reference */
    struct turn turn;              /* held by the writer, or by work between two transactions */

    /* The entry that is being applied. */
    struct tx *tx; /* open between the first reg_apply() and reg_commit() */
    struct state state;
    int64_t wall_ns;            /* the entry's wall-clock time, for dates */
    int64_t clock_ns;           /* the log clock, for durations (passing.c) */
    uint8_t rules;              /* the entry's feature version (feature.h) */
    uint32_t tomb_seq;          /* orders the rows that one command creates */
    struct reg_decoded decoded; /* the current command, which is too large for the stack */
    struct buf scratch;         /* for encoding records */

    /* The changes since the last commit. */
    uint64_t touches;  /* increases with each notification */
    struct buf hashes; /* the touched watch keys, each a u64 */
    struct buf keys;   /* the touched KV keys, as in reg_changes */
    bool all;          /* there are too many changes to list */

    /* Published to other threads. */
    atomic_uint_fast64_t published;
    atomic_uint_fast8_t rules_known;              /* reg_rules() */
    pthread_mutex_t hash_lock;                    /* protects the next two fields */
    struct state_mark hash_marks[REG_HASH_MARKS]; /* as of the last commit */
    uint64_t hash_proposed;                       /* the highest mark proposed or seen in the log */
    pthread_mutex_t readers_lock;
    struct list readers;
};

/* Any thread: the tables of now; the caller unrefs them. */
struct tables *reg_tables_ref(struct reg *r);
/* Any thread: a reader's transaction on them; NULL when no slot is left, or no memory. */
struct tx *reg_read_tx_new(struct reg *r);

/* Have a transaction in @r->tx; reg_commit() ends it. */
void store_begin(struct reg *r);

/* Reset the logs of recent writes before a change that they do not describe becomes visible, and
 * commit them after any change has (recent_log.h). */
void store_reset_recent(struct reg *r);
void store_commit_recent(struct reg *r);

/* @rules: those that all servers know. */
void state_encode(struct buf *b, const struct state *s, uint8_t rules);
int state_decode(struct slice raw, struct state *s);
/* Have only versions written the state that keep history? */
bool state_remembers(struct tx *tx);
extern const struct slice state_key;
/* On the writer, within an entry. */
void state_set_lag(struct reg *r, bool lags);
/* The row "rules" of T_META, for reg_rules() after a restart: that of the newest entry. */
uint8_t rules_stored(struct tx *tx);
void rules_load(struct reg *r, struct tx *tx);
/* An entry is applied. Returns the rules of the one before; 0: there was none. */
uint8_t rules_note(struct reg *r);

/* ---- passing.c: the clock of the log ---- */

/* Set r->clock_ns for the entry @batch, which comes behind r->state.raft_index as @raft_index. */
void clock_step(struct reg *r, const struct reg_batch *batch, uint64_t raft_index);
/* Is what ends at @until_ns, and lasts @lasts_ns at most, still to end? */
bool clock_is_before(const struct reg *r, int64_t until_ns, int64_t lasts_ns);

/* ---- index.c: resource indexes and what a commit touched ---- */

/* The resource changed at the current index: store that and announce it. */
void index_bump(struct reg *r, enum reg_watch_kind kind, struct slice name);
/* The named resource vanished: forget its row, remember when, announce it. */
void index_drop(struct reg *r, enum reg_watch_kind kind, struct slice name);
/* Announce only (kinds that have no index). */
void index_touch(struct reg *r, enum reg_watch_kind kind, struct slice name);
void index_touch_key(struct reg *r, struct slice kv_key);
/* What the row says; 0: there is none. */
uint64_t index_stored(struct tx *tx, enum reg_watch_kind kind, struct slice name);
/* Write only the row: @name, whose index readers know already, has this one; 0: none. */
void index_store(struct reg *r, enum reg_watch_kind kind, struct slice name, uint64_t index);
/* What the row @key of T_INDEX or T_SERVICE_INDEX, which has @value, will have when nothing lags;
 * 0: it will be gone. */
uint64_t index_of_row(struct tx *tx,
                      const struct state *s,
                      enum table t,
                      struct slice key,
                      struct slice value);
struct slice index_value(uint64_t index, char p[8]);
uint64_t index_get(struct tx *tx,
                   const struct state *s,
                   enum reg_watch_kind kind,
                   struct slice name);

void names_note(struct names *n, struct slice name);
/* Forget what came after the text had this length. */
void names_cut(struct names *n, size_t len);
/* Call @each for each name, in order; then there are none. */
void names_each(struct names *n, void (*each)(void *arg, struct slice name), void *arg);

/* ---- apply_catalog.c, apply_kv.c, apply_session.c, apply_restore.c: one command each; @out is
 * zeroed, ok = true
 * ---- */

void apply_register(struct reg *r, const struct reg_register *c, struct reg_result *out);
void apply_deregister(struct reg *r, const struct reg_deregister *c, struct reg_result *out);
void apply_check_status(struct reg *r, const struct reg_check_status *c, struct reg_result *out);
void apply_kv(struct reg *r, const struct reg_kv_op *c, struct reg_result *out);
void apply_session(struct reg *r, const struct reg_session_op *c, struct reg_result *out);
/* At the end of an entry: announce the services of nodes that concern them, and remove expired
 * records of deregistered IDs. */
void catalog_settle(struct reg *r);
/* A check came to, or left, @status, and the tables already show it. */
void catalog_announce_status(struct reg *r, struct slice status);
/* lazy_deregister.c: bury the services and checks of @node. False: they are few, and nothing was
 * done.
 */
bool lazy_delete_node(struct reg *r, struct slice node);
/* Likewise the checks of an instance, which goes. */
bool lazy_delete_checks(struct reg *r, const struct reg_service *s);
/* The instance and its checks go; harmless when there is none. */
void catalog_drop_service(struct reg *r, struct slice node, struct slice id);
/* apply_replace.c: the checks that the instance of @c had before go. False: there are more. */
bool replace_checks(struct reg *r, const struct reg_register *c);
/* apply_owned.c; the second: @s is about to be registered at @node, so whatever other server hosts
 * the same instance lets go of it. */
void apply_rehome(struct reg *r, const struct reg_rehome *c, struct reg_result *out);
void owned_take(struct reg *r, struct slice node, const struct reg_service *s);
/* Somebody writes into the catalog that @s is on the server @node, where he saw it. The cluster's
 * instance has moved since: true, and the name of its host is in @to, which was empty. */
bool owned_went(struct reg *r, struct slice node, const struct reg_service *s, struct buf *to);
/* REG_REG_OWN_IDS: false if an instance at another address has an id that @c registers. */
bool owned_ids_free(struct reg *r, const struct reg_register *c, struct reg_result *out);
/* A server has another name now: what was registered at its node @from goes along to @to. */
void owned_rename(struct reg *r, struct slice from, struct slice to);
/* A server is about to register its node as @n. If it has another name now, and takes very many
 * instances along, some of them go, and nothing else happens. False: there are few or none left. */
bool owned_rename_some(struct reg *r, const struct reg_node *n);
/* event.c */
void apply_event(struct reg *r, const struct reg_event *c, struct reg_result *out);
/* coord.c; the second: the node goes. */
void apply_coord(struct reg *r, const struct reg_coord *c, struct reg_result *out);
void coords_drop(struct reg *r, struct slice node);
void apply_restore(struct reg *r,
                   enum reg_command_type type,
                   const struct reg_restore *c,
                   struct reg_result *out);
void apply_txn(struct reg *r, const struct reg_txn *c, struct reg_result *out);
/* Asked by loops over rows before each of them: within a transaction its work is bounded. When it
 * says false the loop ends where it is, and the transaction is undone. */
enum { STEPS_LOOK = 1, STEPS_DELETE = 8, STEPS_MAX = 65536 /* some 0.7 us each */ };
bool txn_goes_on(struct reg *r, uint32_t steps);
/* prepared.c */
void apply_prepared(struct reg *r, const struct reg_prepared_op *c, struct reg_result *out);
/* apply_acl.c; the second: tokens that have expired by the batch's clock go; bounded work. */
void apply_acl(struct reg *r, const struct reg_acl_op *c, struct reg_result *out);
void acl_reap(struct reg *r);
/* Forget tombstones older than 15 minutes by the clock of the log; bounded work. */
void apply_reap(struct reg *r);

/* ---- what sessions need of keys (apply_kv.c) and catalog and keys of sessions ---- */

/* The entry of @key, in any transaction or the writer's; false when there is none. */
bool kv_get_entry(struct tx *tx, struct slice key, struct reg_kv *out);
bool kv_find_entry(struct reg *r, struct slice key, struct reg_kv *out);
/* The session @id, which held @key, has ended: release or delete the key. Neither is in the map. */
void kv_invalidate(struct reg *r, struct slice key, struct slice id, bool delete_it);
/* Rows of T_TOMBS and T_TOMB_ORDER: the first's value; the second's key and value. @seq tells apart
 * those of one command. */
enum { TOMB_ORDER_SIZE = 12 };
void kv_tomb_encode(struct buf *b, uint64_t index, struct slice key);
struct slice kv_tomb_order_key(char p[TOMB_ORDER_SIZE], uint64_t index, uint32_t seq);
void kv_tomb_order_encode(struct buf *b, int64_t clock_ns, struct slice stored);
/* @key, which is not in the map, goes and leaves a tombstone of the command @index. */
void kv_take_out(struct reg *r, struct slice key, uint64_t index, int64_t clock_ns);
/* The entry @record was deleted by the command @index at @clock_ns: now it goes. For collector.c.
 */
void kv_sweep(struct reg *r, struct slice record, uint64_t index, int64_t clock_ns);
/* A session linked to this check, or living on this node, has to end. */
void sessions_end_of_check(struct reg *r, struct slice node, struct slice check_id);
void sessions_end_of_node(struct reg *r, struct slice node);
/* The check has moved to another node, with all others of its service: so do the sessions that hang
 * on it. One that also hangs on what is not there ends. */
void sessions_follow_check(struct reg *r,
                           struct slice from,
                           struct slice to,
                           struct slice check_id);
/* session_check.c: the session @s was created: say so to the checks that name it. @s is not in the
 * map. */
void session_began(struct reg *r, const struct reg_session *s);
/* Likewise: it is no more. At the end of a command, for all that ended: tell their checks. */
void session_ended(struct reg *r, const struct reg_session *s);
void sessions_settle(struct reg *r);
/* Very many of @node have ended, and lie in graves (dead_session.h): tell the checks that show one
 * of them as in force. The others hear of it when the session is swept: it ended at the command
 * @index, and a check that has changed since knows better. */
void sessions_buried(struct reg *r, struct slice node);
void session_swept(struct reg *r, const struct reg_session *s, uint64_t index);
/* prepared.c: the query @id, which is not in the map, goes, if there is one; nobody is told. */
void prepared_take(struct reg *r, struct slice id);
/* False when there is none, or @id is not well-formed. */
bool session_exists(struct reg *r, struct slice id);
/* Store @s, which is not in the map, with the rows that lead to it. */
void session_put(struct reg *r, const struct reg_session *s);
/* Note that the session @id holds @key, or does not any more. @key is not in the map. */
void session_hold(struct reg *r, struct slice id, struct slice key);
void session_unhold(struct reg *r, struct slice id, struct slice key);
/* @key cannot be locked yet, by the clock of the log. */
bool lock_is_delayed(struct reg *r, struct slice key);
/* Forget lock delays that are over; bounded work. */
void lock_delays_reap(struct reg *r);

/* A refusal in Consul's words. */
void result_fail(struct reg_result *out, int status, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));

/* A stored record that does not decode is not what we wrote: ends the process. */
void stored_must(int rc, const char *what);

#endif
