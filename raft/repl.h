/* Replication: takes commands to the Raft log and applies what commits to the store.
 *
 * Owns the core thread (libraft behind the guard, the proposer), the log writer thread and the
 * state-machine thread. At most one log entry is in flight; what arrives meanwhile joins the next
 * one. Any disk error, or a broken invariant, ends the process (log_fatal); a restart recovers. */
#ifndef RAFT_REPL_H_
#define RAFT_REPL_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "raft/net/reach.h"
#include "registry/cluster.h"
#include "registry/core/store.h"
#include "registry/port.h"
#include "transport/trust.h"

struct reg_leader_calls;
struct reg_remote_prober;
struct repl;

struct repl_options {
    const char *dir;           /* the log's directory; made when missing */
    struct reg *store;         /* borrowed; repl is its only writer from repl_start to repl_stop */
    uint64_t id;               /* Raft id, not 0; derived from the node id */
    const char *address;       /* "host:port" of this server's port 8300 */
    bool sync;                 /* false: no fdatasync (only for -dev) */
    bool has_backups;          /* this server has a snapshot schedule */
    unsigned election_ms;      /* 0 = 500 */
    unsigned heartbeat_ms;     /* 0 = 100 */
    uint64_t snapshot_bytes;   /* log bytes after which a checkpoint is made; 0 = 16 MiB */
    uint64_t snapshot_entries; /* the same in entries; 0 = no limit */
    uint64_t trailing_bytes;   /* log bytes kept behind a checkpoint; 0 = 4 MiB */
    unsigned queue_max;        /* proposals waiting; 0 = 65536 */
    unsigned hold_ms;          /* how long to wait for a leader (rpc_hold_timeout); 0 = 7000 */
    void (*on_leader)(void *arg, bool leader); /* core thread; may be NULL; must not block */
    void *on_leader_arg;
    /* On the caller's thread, once: the store holds what this server had when it ended, and nothing
     * newer yet. An error ends the start. May be NULL. */
    int (*on_replayed)(void *arg, struct errmsg *e);
    void *on_replayed_arg;
    /* Loads changed certificate files into `trust`, and checks changed configuration files. It
     * runs on a thread of libuv's pool. May be NULL. */
    void (*reread_files)(void *arg);
    void *reread_files_arg;
    /* Returns the Raft ID for a node ID in the catalog. May be NULL. */
    uint64_t (*raft_id_of)(struct slice node_id);
    /* The cluster. A new directory becomes a cluster of one when `expect` is 1; a cluster of
     * `expect` servers together with others (forming.h); with 0 it waits to be taken into
     * one that exists. With 1 and addresses to join it asks there first, at all of them, unless it
     * `founds` the cluster. */
    uint32_t expect;
    bool founds;
    bool alone;         /* no network at all (tests): expect must be 1 */
    const char *bind;   /* IP to listen on */
    uint16_t port;      /* 8300 */
    uint16_t serf_port; /* what the members list shows, and what addresses to join may say */
    uint16_t side_port; /* listened on, too, for those who join; 0: none */
    uint16_t wan_port;  /* likewise, for other datacenters */
    uint16_t http_port;
    const char *host;    /* advertised IP */
    const char *node_id; /* UUID */
    const char *node_name;
    const char *datacenter;
    const char *version; /* Consul version we speak for */
    bool non_voter;
    bool sole;               /* no other server gets in: what -dev is for is gone with its data */
    const char *shared;      /* settings that all servers need alike, by shared.h */
    const char *const *join; /* "host", "host:port": copied */
    unsigned n_join;
    struct trust trust; /* how servers prove that they are; borrowed until repl_stop() */
    /* Keys that the servers make themselves and share, borrowed likewise; NULL: they need none. */
    struct keyring *own_keys;
    unsigned dead_ms; /* a dead server leaves the configuration after this; 0 = 60000 */
    /* Nobody tells this server whether it is stopped for good: so it is when it is not back after
     * dead_ms, and the others may take its vote if they need to (forming.h). */
    bool departs;
    uint32_t auto_finalize_s; /* upgrade.auto_finalize, or REG_FINALIZE_NEVER */
};

/* Load the log, start the threads, replay what the store lacks. A single voter leads, and its first
 * barrier is applied, when this returns; a member of a larger cluster has begun to look for it.
 * E_CORRUPT: damage in the middle of the log or in the term file, or log and store do not fit
 * together; @e says which file and what to do. E_DENIED, E_NOSPACE, E_IO; E_UNSUPPORTED: the
 * directory belongs to another server id; E_BUSY: another process uses it. */
int repl_start(struct repl **out, const struct repl_options *options, struct errmsg *e);

/* Before stopping: if this server leads others, hand leadership over, within @ms; what is proposed
 * meanwhile waits and goes to the new leader. Returns whether another server leads, or none could.
 * Any thread but the core. */
bool repl_handover(struct repl *repl, unsigned ms);
/* Tell the others that this server stops; it is not ready any more (registry/cluster.h). To be
 * called before repl_handover(). Any thread. */
void repl_retire(struct repl *repl);
/* Until the other servers can go on without this one, @ms at most: those that stay may have to take
 * out the ones that stop (forming.h), which takes these. False: they cannot. Any thread but the
 * core. */
bool repl_await_spare(struct repl *repl, unsigned ms);
/* Leadership handed over, and out of the configuration for good (a server that leaves). E_TIMEOUT,
 * E_NOTLEADER: the others still count it. The last voter stays. */
int repl_leave(struct repl *repl, unsigned ms, struct errmsg *e);

/* Records that the host has lacked the advertised address since @since_ms of clock_mono_ms(), or
 * with 0 that it has the address. Meanwhile this server is not ready, and the other servers list it
 * as failed. Any thread. */
void repl_set_address_lost(struct repl *repl, uint64_t since_ms);

/* Replaces repl_options.auto_finalize_s. Any thread. */
void repl_set_auto_finalize(struct repl *repl, uint32_t delay_s);

/* Refuse new proposals, finish those in the log, cancel the rest, stop the threads, free. Any
 * thread but the core. */
void repl_stop(struct repl *repl);

/* What other folders send requests to; lives as long as @repl. On a server that does not lead,
 * commands go to the leader, and are answered when this server's own store has applied them. */
struct reg_proposer *repl_proposer(struct repl *repl);
struct reg_read_barrier *repl_read_barrier(struct repl *repl);
struct reg_cluster *repl_cluster(struct repl *repl);
/* @local is this server's own prober. Requests about it (TTL, LIVE) go there; TTL of another node
 * goes to that server's; RENEW, whose leases the leader keeps, goes to the leader's. To be called
 * once, before requests come. */
struct reg_prober *repl_prober(struct repl *repl, struct reg_prober *local);
/* Returns the interface that sends probe queries to other servers. @local runs their queries. */
struct reg_remote_prober *repl_remote_prober(struct repl *repl, struct reg_remote_prober *local);

/* Returns the interface for calls to the leader (registry/leader_call.h). */
struct reg_leader_calls *repl_leader_calls(struct repl *repl);
/* Passes each connection of a client agent to @adopt, which runs on the core thread and owns @fd.
 * With NULL, such connections are closed. Any thread may call it; the previous function does not
 * run after it returns. */
void repl_pass_agents(struct repl *repl, void (*adopt)(void *arg, int fd), void *arg);

/* A snapshot of where replication stands. Any thread. */
struct repl_info {
    int state; /* RAFT_FOLLOWER, RAFT_CANDIDATE, RAFT_LEADER of raft.h */
    bool leader;
    char leader_address[128]; /* "" when unknown */
    uint64_t leader_id;
    uint64_t term;
    uint64_t last_index; /* last log entry */
    uint64_t commit_index;
    uint64_t applied_index;   /* applied to the store */
    uint64_t last_contact_ms; /* the age of the store: struct reg_freshness */
    uint64_t snapshot_index;
    uint64_t entries, commands, syncs; /* since start: log entries, commands in them, fdatasyncs */
    unsigned peers;                    /* servers in the configuration */
    struct reach reach;
};
void repl_info(struct repl *repl, struct repl_info *out);

#endif
