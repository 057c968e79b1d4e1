/* The state that the files of this folder share. Events only record what happened and set `dirty`.
 * federation_update() then dials, removes and publishes. */
#ifndef CLUSTER_FEDERATION_FEDERATION_PRIVATE_H_
#define CLUSTER_FEDERATION_FEDERATION_PRIVATE_H_

#include <pthread.h>

#include "base/hash_map.h"
#include "cluster/federation/acl_diff.h"
#include "cluster/federation/directory.h"
#include "cluster/federation/federation.h"
#include "cluster/tunnel_opener.h"

#define WAN_LOG "agent.wan"

enum { WAN_TICK_MS = 1000 };
enum { WAN_START_TICKS = 2 }; /* requests wait at most this long for the first links */

/* The copy of the directory that other threads read. */
struct federation_snapshot {
    pthread_mutex_t lock;
    VECTOR(struct reg_datacenter) datacenters;
    VECTOR(struct reg_wan_member) members;
    struct reg_acl_replication acl_replication;
    uint64_t replicated_ms; /* when acl_replication.last_success_ns last changed */
};

enum replicator_state { REPLICATOR_PAUSED, REPLICATOR_WAITING, REPLICATOR_APPLYING };

struct acl_replicator {
    enum replicator_state state;
    uv_timer_t timer;
    struct reg_sub watch; /* for a restore */
    bool awaits_link;     /* the pause ends when the primary is reachable */
    bool is_touched;      /* by the watch */
    bool is_due;          /* the pause or the wait has ended */
    uint64_t term;        /* in which this server is the leader and replicates, or 0 */
    uint64_t generation;  /* of the primary's server that has the request */
    uint64_t call_id;
    int64_t now_ns;       /* of the request */
    uint64_t local_index; /* likewise */
    bool may_wait;        /* the last round left no difference */
    uint64_t scan_ms;
    unsigned char token_hash[REG_ACL_HASH]; /* of the request's token */
    struct acl_diff_plan plan;              /* of the last response */
    unsigned n_proposals;
    struct errmsg failure; /* of a proposal of this round */
};

struct fallback_call {
    uint64_t id;        /* 0 after its response */
    uint64_t responder; /* a hash of the datacenter's name, after a successful response */
    struct buf response;
};

struct fallback_watcher {
    uint64_t term;
    struct buf services;                /* of this round, by buf_put_bytes() */
    VECTOR(struct fallback_call) calls; /* in the order of preference */
    struct hash_map unconfirmed; /* by the hash of a key: the time at which it is deleted, in ms */
    unsigned n_awaited;
    unsigned waited_ticks;
    unsigned n_proposals;
    unsigned quiet_ticks; /* until the next warning */
};

struct federation {
    struct reg_federation port;
    struct federation_options options;
    struct directory directory;
    struct federation_snapshot snapshot;
    struct tunnel_opener tunnels;
    struct queue requests; /* struct reg_cluster_req */
    struct list inbound;   /* accepted connections */
    unsigned n_inbound;
    uint64_t next_denial_log_ms;
    struct list acl_sources; /* those of them that replicate ACLs from this server */
    struct acl_replicator replicator;
    struct fallback_watcher fallback;
    struct list keyring_calls; /* to other datacenters */
    struct list keyring_tasks; /* from them */
    unsigned n_keyring_tasks;
    uint64_t last_call_id;
    struct list seeds; /* join addresses */
    unsigned n_seeds;
    uv_timer_t timer;
    uv_timer_t start_timer;     /* polls the local cluster, which reports no events */
    uint64_t learning_until_ms; /* the limit of directory.is_learning; 0 without a cluster */
    unsigned start_ticks;       /* since the start, up to WAN_START_TICKS */
    bool dirty;
    bool stopped;
    /* The local cluster, as of the last federation_update(): */
    bool has_cluster;
    bool has_leader;
    bool is_leader;
    bool is_stopping;
    struct buf cluster_names;                   /* as in struct wan_status */
    struct buf servers;                         /* likewise */
    struct buf removals;                        /* likewise */
    struct buf identities;                      /* likewise */
    uint64_t lists_hash;                        /* of the four lists and has_leader */
    struct reg_acl_replication acl_replication; /* a follower copies it from the leader */
    /* known_servers_uv.c */
    bool has_loaded; /* it knew other datacenters at its start */
    uint64_t saved_hash;
    uint64_t save_retry_ms; /* when to repeat a failed save; 0: the last one succeeded */
    bool saving;
};

/* ---- federation_uv.c ---- */

/* Reads the state of the local cluster. */
void federation_refresh(struct federation *federation);
/* Decodes and verifies the HELLO or WELCOME that came on @conn. */
int federation_read_hello(const struct federation *federation,
                          const struct cluster_conn *conn,
                          struct slice payload,
                          struct wan_hello *out,
                          struct errmsg *e);
/* Sends this server's struct wan_hello. */
int federation_send_hello(const struct federation *federation,
                          struct cluster_conn *conn,
                          enum agent_frame type);

/* Receives the outcome of a proposal: NULL, or the reason for its failure. */
typedef void federation_proposed_fn(struct federation *federation, const char *failure);
/* Proposes a copy of @command as the leader of @term. After 0, @done runs later. */
int federation_propose(struct federation *federation,
                       struct slice command,
                       uint64_t term,
                       federation_proposed_fn *done);

/* ---- snapshot.c ---- */

/* Fills in the functions of the port that read the snapshot. */
void snapshot_init(struct federation *federation);
/* Copies the directory, and logs the datacenters whose reachability has changed. */
void snapshot_publish(struct federation *federation);
void snapshot_fini(struct federation *federation);

/* ---- outbound.c ---- */

/* Receives the outcome of a probe: NULL after a WELCOME, or else the reason for its failure.
 * @is_authenticated is true if the address belongs to a server with the right credentials. */
typedef void wan_probe_fn(void *arg, const char *failure, bool is_authenticated);

/* Exchanges HELLO and WELCOME with the server at "ip:port", which adds it to the directory. The
 * link is closed before @done runs. Returns NULL without memory. */
struct wan_link *wan_link_probe(struct federation *federation,
                                const char *address,
                                wan_probe_fn *done,
                                void *arg);
/* Sends a call to a live member, and stores its ID in @id. Returns 0, E_CONN, E_FULL or E_NOMEM. */
int wan_link_call(struct wan_link *link,
                  enum agent_call_kind kind,
                  struct slice body,
                  uint64_t *id);
/* Closes @link without an event. NULL is allowed. */
void wan_link_close(struct wan_link *link);
/* Dials the members that are due, and closes the links of removed members. */
void outbound_update(struct federation *federation);
/* Sends heartbeats, and closes the links that do not respond. */
void outbound_tick(struct federation *federation);
/* Makes all connected servers remove "node.datacenter". */
void outbound_forget(struct federation *federation, struct slice wan_name);

/* ---- inbound.c ---- */

/* Sends the ACL changes that secondary datacenters wait for. */
void inbound_update(struct federation *federation);
/* Closes the connections that are silent. */
void inbound_tick(struct federation *federation);
void inbound_close_all(struct federation *federation);

/* ---- seeds.c ---- */

/* Adds a join address. With a @request it is tried once, and the request gets the result. */
void seeds_add(struct federation *federation, struct slice text, struct reg_cluster_req *request);
/* Adds an entry of retry_join_wan. Only such an entry can be `provider=srv` or `exec=`. */
void seeds_add_configured(struct federation *federation, const char *entry);
/* Starts the attempts that are due. */
void seeds_update(struct federation *federation);
/* Returns true if the first attempt for a configured address has not ended. */
bool seeds_are_pending(const struct federation *federation);
void seeds_tick(struct federation *federation);
void seeds_close_all(struct federation *federation);

/* ---- acl_replicator.c ---- */

/* Returns 0 or E_NOMEM. Call replicator_stop() after 0. */
int replicator_start(struct federation *federation);
void replicator_stop(struct federation *federation);
/* Returns true in a secondary datacenter whose ACLs are not disabled. */
bool replicator_is_configured(const struct federation *federation);
/* Starts the round that is due. */
void replicator_update(struct federation *federation);
/* Takes a RESPONSE from the server that has the request. It ignores those to other calls. */
void replicator_on_response(struct federation *federation, const struct agent_response *response);

/* ---- fallback_watcher.c ---- */

void fallback_tick(struct federation *federation);
/* Takes a RESPONSE from a server of @datacenter. It ignores those to other calls. */
void fallback_on_response(struct federation *federation,
                          const char *datacenter,
                          const struct agent_response *response);
/* Abandons the current round. */
void fallback_reset(struct federation *federation);

/* ---- keyring_calls.c ---- */

/* Sends the REG_CLUSTER_KEYRING @request to its datacenter, and replies to it in any case. */
void keyring_calls_add(struct federation *federation, struct reg_cluster_req *request);
/* Takes a RESPONSE. It ignores those to other calls. */
void keyring_calls_on_response(struct federation *federation,
                               const struct agent_response *response);
/* Fails the calls that have timed out, or all of them if the federation has stopped. */
void keyring_calls_tick(struct federation *federation);
/* Serves an AGENT_CALL_KEYRING. Returns an error if @conn must be closed. */
int keyring_tasks_add(struct federation *federation,
                      struct cluster_conn *conn,
                      const struct agent_call *call);
/* Discards the responses for @conn, which is closing. */
void keyring_tasks_detach(struct federation *federation, const struct cluster_conn *conn);

/* ---- known_servers_uv.c ---- */

void known_servers_load(struct federation *federation);
/* Saves the servers of the other datacenters in the background, if they have changed. */
void known_servers_save(struct federation *federation);

#endif
