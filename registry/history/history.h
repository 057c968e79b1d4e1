/* The retention of history.
 *
 * The leader raises the floor (history_read.h) on all servers when history exceeds its age or size
 * limit. A large restore moves it to the present, and a server that lacks disk space raises its
 * own. Each server deletes the versions below the floor in the background. Times are the leader's
 * wall-clock times from the log, in Unix milliseconds. */
#ifndef REGISTRY_HISTORY_HISTORY_H_
#define REGISTRY_HISTORY_HISTORY_H_

#include "base/err.h"
#include "registry/core/history_read.h"

/* The values are stored in the log. */
enum reg_history_verb {
    REG_HISTORY_FORGET = 1, /* raises the floor to @index; only the leader proposes it */
    /* These erase a limited number of the versions of a key, or of the token with the accessor ID
     * @key, that ended at or before @index. 0 selects the newest versions. See history_purge.h. */
    REG_HISTORY_PURGE_KEY,
    REG_HISTORY_PURGE_TOKEN,
    /* These erase all remaining versions, and start the erasure of the files. */
    REG_HISTORY_ERASE_KEY,
    REG_HISTORY_ERASE_TOKEN,
    REG_HISTORY_NOOP, /* lets any server add an entry to the log (raft/erasure.c) */
    /* As REG_HISTORY_ERASE_KEY, for the deleted keys below @key. Requires FEATURE_KEPT_HISTORY. */
    REG_HISTORY_ERASE_PREFIX
};

struct reg_history_op {
    uint8_t verb; /* enum reg_history_verb */
    uint64_t index;
    struct slice key;
};

void reg_command_history(struct buf *out, const struct reg_history_op *message);
/* Returns 0 or E_CORRUPT. The key points into @in. */
int reg_history_op_decode(struct slice in, struct reg_history_op *message);
/* If history exceeds a limit, append the command that raises the floor to @command and return true.
 * Any thread of the leader. */
bool reg_history_due(struct reg *reg, struct buf *command);

#endif
