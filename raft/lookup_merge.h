/* Collects the lookup statistics of all servers for this server (registry/lookups/demand.h), and
 * sends this server's statistics to servers that request them.
 *
 * A merge runs only while a request waits for one, and needs no leader. For raft/ only. Core thread
 * only, except where stated. */
#ifndef RAFT_LOOKUP_MERGE_H_
#define RAFT_LOOKUP_MERGE_H_

#include "raft/net/peers_uv.h"
#include "registry/cluster.h"

struct repl;

struct lookup_merge {
    struct queue in;                /* struct reg_reply, from any thread */
    struct lookup_round *round;     /* the merge in progress, or NULL */
    struct lookup_export *outgoing; /* the report that is being encoded, or NULL */
};

void lookup_merge_init(struct repl *repl);
void lookup_merge_fini(struct repl *repl);
/* Implements reg_cluster.merge_lookups. Any thread. */
int lookup_merge_submit(struct reg_cluster *self, struct reg_reply *reply);
/* Starts a merge if requests wait for one. Releases them at once if the server is stopping. */
void lookup_merge_step(struct repl *repl);
/* Handles CALL_LOOKUPS from another server. */
void lookup_merge_call(struct repl *repl, struct peer_call *call);

#endif
