/* Stores the other servers that have stopped with different data, so that `rollcall status`
 * still reports them after a restart of this server. For raft/ only, on the core thread. */
#ifndef RAFT_MEMBERSHIP_DIVERGED_SERVERS_H_
#define RAFT_MEMBERSHIP_DIVERGED_SERVERS_H_

#include "raft/net/peers_uv.h"
#include "registry/cluster.h"

struct repl;

struct diverged_servers {
    uint64_t ids[PEERS_MAX];
    unsigned n;
};

/* Reads the list from the directory @dir. An unreadable file is logged, and counts as empty. */
void diverged_servers_load(struct diverged_servers *list, const char *dir);
/* Returns true if @list has the server @raft_id. */
bool diverged_servers_has(const struct diverged_servers *list, uint64_t raft_id);
/* Adds the diverged servers that have failed, and removes those that have returned, have left or
 * were replaced. Writes the file after a change. */
void diverged_servers_update(struct repl *repl);
/* Adds a problem to @view for each listed server that this one has not met since its start. */
void diverged_servers_judge(struct repl *repl, struct reg_cluster_view *view);

#endif
