/* The data directory: its layout, its lock, and the node id kept in it.
 *
 *     <data>/lock       held (flock) while an agent runs here
 *     <data>/node-id    the node's UUID, one line
 *     <data>/own-name   empty; this server ends when another has its name
 *     <data>/registrations   only after a start: agent/reconciler/registrations.h
 *     <data>/consul-imported -from-consul is complete: agent/import/from_consul.h
 *     <data>/raft/      the log
 *     <data>/state/     the store
 *     <data>/before-conversion/   both from before a conversion: registry/convert/directory.h
 *
 * A client agent has no log, its store is a cache, and it has these files in addition:
 *
 *     <data>/client-agent        empty; marks the directory, which a server must not use
 *     <data>/agent-secret        a random UUID, and the node ID to which it belongs
 *     <data>/local-state.bin     its services and checks
 *     <data>/known-servers.bin   the servers of its cluster
 *
 * With -dev and no directory given, a temporary one is made, and removed at the end. */
#ifndef AGENT_DATADIR_H_
#define AGENT_DATADIR_H_

#include <limits.h>
#include <stdbool.h>

#include "base/err.h"
#include "base/rand.h"

struct datadir {
    char path[PATH_MAX - 64]; /* so that a file name always fits behind it */
    char raft[PATH_MAX];
    char state[PATH_MAX];
    bool temporary;
    int lock_fd;
};

enum datadir_role { DATADIR_SERVER, DATADIR_CLIENT };

/* Make what is missing and take the lock. @path NULL: a temporary directory.
 * E_DENIED, E_NOSPACE, E_IO; E_BUSY: another agent runs there; E_INVAL: the directory belongs to
 * the other role. @e names the directory. */
int datadir_open(struct datadir *d, const char *path, enum datadir_role role, struct errmsg *e);
/* Give the lock back; remove the directory if it is temporary. */
void datadir_close(struct datadir *d);

/* Exits if the files of a running server's store have disappeared. The Raft log checks its own. */
void datadir_require_state(const struct datadir *d);

/* Removes the files of a client agent's cache, which must be closed. */
int datadir_clear_cache(const struct datadir *d, struct errmsg *e);

/* The node's id: @configured if it is not NULL, else the one in the file, else a new one, which is
 * written. E_INVAL: the file holds no UUID; E_IO and others: it cannot be read or written. */
int datadir_node_id(const struct datadir *d,
                    const char *configured,
                    char out[UUID_LEN + 1],
                    struct errmsg *e);

/* Reads or creates the secret with which the client agent @node_id proves that it has this
 * directory. @out is empty if a new secret cannot be saved, because it would be lost at a restart. */
void datadir_agent_secret(const struct datadir *d, const char *node_id, char out[UUID_LEN + 1]);

/* Must this server have a name of its own? Call it before datadir_node_id(). Those that began under
 * a version that only warned go on with the name of another: a cluster that lives with it must not
 * end by an upgrade. */
int datadir_wants_own_name(const struct datadir *d, bool *wants, struct errmsg *e);

#endif
