/* Snapshots on a schedule: of the servers that have one, the leader writes an archive of the state
 * into its folder, verified before it gets its name, and lets the oldest go.
 *
 * When the next one is due follows from the newest in the folder, so a restart, or another leader
 * with the same folder, does not begin anew. A failure is logged and counted, and tried again. */
#ifndef AGENT_BACKUPS_H_
#define AGENT_BACKUPS_H_

#include <stdint.h>

#include "agent/settings/config.h"
#include "base/err.h"
#include "raft/repl.h"
#include "registry/core/store.h"

struct backups;

struct backups_options {
    struct config_snapshots settings; /* all pointers are borrowed until backups_stop() */
    struct reg *store;
    struct repl *repl;
    const char *node_id;
    const char *address; /* "host:port" of this server */
};

/* Begin. E_NOMEM. A folder that cannot be had is a failure like any other, and stops no start. */
int backups_start(struct backups **out, const struct backups_options *o, struct errmsg *e);
/* Returns for how long a snapshot has been due, but not saved. It is 0 on a follower. Any thread.
 */
uint64_t backups_overdue_ms(const struct backups *b);
/* End, also in the middle of a snapshot, of which nothing is left. NULL is fine. */
void backups_stop(struct backups *b);

#endif
