/* Carries probe queries to other servers and their responses back (registry/remote_probe.h).
 *
 * A query is sent once. If it fails, healthcheck/ decides whether to send it again. For raft/ only.
 * Core thread only, except where stated. */
#ifndef RAFT_REMOTE_PROBE_H_
#define RAFT_REMOTE_PROBE_H_

#include "raft/net/peers_uv.h"
#include "registry/remote_probe.h"

struct repl;

struct remote_probes {
    struct reg_remote_prober prober;         /* any thread */
    struct reg_remote_prober *_Atomic local; /* runs the queries of other servers; may be NULL */
    struct queue in;                         /* struct reg_remote_probe, from any thread */
    atomic_bool closed;                      /* any thread */
    struct list calls;                       /* calls whose sender still waits */
    struct remote_load {
        uint64_t raft_id;
        unsigned n_calls; /* 0: this entry is free */
    } loads[PEERS_MAX];
};

void remote_probes_init(struct repl *repl);
void remote_probes_fini(struct repl *repl);
/* Sends the queries that were submitted, or cancels all of them after close(). */
void remote_probes_step(struct repl *repl);
/* Handles CALL_PROBE from another server. */
void remote_probes_call(struct repl *repl, struct peer_call *call, struct slice body);

#endif
