/* The synchronization core of the local node. It has no event loop, file or clock: the caller
 * supplies the time and performs the writes. All functions run on one thread.
 *
 *     proposal ─► cache ─► write() ─┬─► fdatasync() ───────────────────┬─► response
 *                                   └─► call to the server ─► write() ─┘
 *
 * A change is written before it is sent, so after a crash the agent knows every command that may
 * still be committed. The core never retransmits a command. It compares the entries that changed on
 * either side (local_diff.h), and sends the differences in one call at a time. */
#ifndef CLUSTER_CLIENT_LOCAL_NODE_H_
#define CLUSTER_CLIENT_LOCAL_NODE_H_

#include "base/hash_map.h"
#include "cluster/client/server_link.h"
#include "registry/acl/acl_config.h"
#include "registry/cache/update.h"
#include "registry/core/store.h"
#include "registry/port.h"

enum {
    LOCAL_RESPONSE_MS = 1000, /* how long a response waits for the servers */
    LOCAL_REQUESTS_MAX = 8192,
    LOCAL_RESTART_MS = 5000, /* the downtime for which the result of any check stays valid */
    LOCAL_PAUSE_MS = 15000,  /* the same for a pause, which the servers tolerate for this long */
    /* For how long the agent must be connected to a cluster with a leader until a command with an
     * unknown outcome can no longer be committed. It must exceed the servers' rpc_hold_timeout. */
    LOCAL_LATE_MS = 60000,
    /* Bytes of disk space beyond the end of the local state. When the disk is full, they store the
     * changes that take instances out of traffic. */
    LOCAL_RESERVE = 1024 * 1024
};

struct local_node;

/* All pointers are borrowed until local_node_free(). */
struct local_node_options {
    struct reg *store; /* a cache */
    struct server_link *link;
    struct acl_config *acl; /* may be NULL */
    struct slice node;
    struct slice node_id;
    struct slice boot_id;
    uint64_t downtime_ms; /* since the last process ended; UINT64_MAX: unknown */
    uint64_t now_ms;      /* as in local_node_step() */
    int64_t wall_ms; /* the Unix time now, or at the end of the last process if that is later */
    /* Asks for local_node_step() after the response to a call. */
    void (*wake)(void *arg);
    void *arg;
};

/* Loads @file, which is NULL if there is none, and rebuilds the local records of the cache. Returns
 * 0, E_CORRUPT or E_UNSUPPORTED for the file, or an error of the store that @e describes. */
int local_node_new(struct local_node **out,
                   const struct local_node_options *options,
                   const struct slice *file,
                   struct errmsg *e);
/* Fails the remaining proposals with E_CANCELED. No call may be in flight. NULL is allowed. */
void local_node_free(struct local_node *node);

/* Does the work that the other functions have queued. Call it after each of them, and at the time
 * that it returns, which is UINT64_MAX if there is none. */
uint64_t local_node_step(struct local_node *node, uint64_t now_ms);

/* Applies @proposal. A later step sends the reply. */
void local_node_propose(struct local_node *node, struct reg_proposal *proposal, uint64_t now_ms);

/* These are the functions of the same names in local_sync.h. */
void local_node_connect(struct local_node *node, const uint8_t cluster[AGENT_CLUSTER_ID]);
void local_node_on_update(struct local_node *node, const struct reg_update *update);
void local_node_set_leader(struct local_node *node, bool has_leader);
void local_node_tokens_changed(struct local_node *node);
bool local_node_ready(const struct local_node *node);
void local_node_disconnect(struct local_node *node);

/* Returns the number of entries that are known to differ from the catalog. */
size_t local_node_unsynced(const struct local_node *node);

/* Returns true if there are local entries, and the last write has succeeded. */
bool local_node_has_saved_entries(const struct local_node *node);

/* Resets the checks as a restart with the downtime @paused_ms does. After a pause of more than
 * LOCAL_PAUSE_MS, call it before the next proposal or step. */
void local_node_resume(struct local_node *node, uint64_t paused_ms);

/* Reports the wall clock at @now_ms. Call it before each step. */
void local_node_set_wall_clock(struct local_node *node, int64_t wall_ms, uint64_t now_ms);
/* Records that the TTL of the check @id has started anew, and ends at @deadline_ms, a time like
 * that of a step. */
void local_node_renew_ttl(struct local_node *node, struct slice id, uint64_t deadline_ms);
/* Moves the milliseconds that the continued TTLs have left at the start to @out, which the
 * caller frees. The key is hash64(0, ID). */
void local_node_take_ttls(struct local_node *node, struct hash_map *out);

/* Disconnects for good, and makes the next write the last one. */
void local_node_stop(struct local_node *node);

struct local_write {
    struct buf bytes; /* the caller frees it */
    bool replace;     /* replace the file durably; otherwise append to it */
    bool sync;        /* sync the appended bytes */
    size_t reserve;   /* bytes of disk space that the file must have beyond its new end */
};

/* Returns true if a write is due, and describes it in @out. The caller reports its end with
 * local_node_saved(). Until then no other write is due. */
bool local_node_next_write(struct local_node *node, uint64_t now_ms, struct local_write *out);
/* Reports that the bytes would survive a crash of the process. This call is optional. */
void local_node_written(struct local_node *node);
/* Reports the end of the write. After an error, which @e describes, its registrations are
 * reverted. E_FULL means that the disk lacks space, and that the file is unchanged. */
void local_node_saved(struct local_node *node, int status, const struct errmsg *e);

#endif
