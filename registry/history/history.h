/* The retention of history, and the mapping between indexes and times.
 *
 * History starts at the *floor*: the oldest index at which every read is complete. The leader
 * raises the floor on all servers when history exceeds its age or size limit. A large restore moves
 * it to the present. Each server deletes the versions below the floor in the background. Times are
 * the leader's wall-clock times from the log, in Unix milliseconds. */
#ifndef REGISTRY_HISTORY_HISTORY_H_
#define REGISTRY_HISTORY_HISTORY_H_

#include "base/err.h"
#include "registry/core/store.h"

/* The values are stored in the log. The last three require FEATURE_ERASING_PURGE. */
enum reg_history_verb {
    REG_HISTORY_FORGET = 1, /* raises the floor to @index; only the leader proposes it */
    /* These erase a limited number of the versions of a key, or of the token with the accessor ID
     * @key, that ended at or before @index. 0 selects the newest versions. See history_purge.h. */
    REG_HISTORY_PURGE_KEY,
    REG_HISTORY_PURGE_TOKEN,
    /* These erase all remaining versions, and start the erasure of the files. */
    REG_HISTORY_ERASE_KEY,
    REG_HISTORY_ERASE_TOKEN,
    REG_HISTORY_NOOP /* lets any server add an entry to the log (raft/erasure.c) */
};

struct reg_history_op {
    uint8_t verb; /* enum reg_history_verb */
    uint64_t index;
    struct slice key;
};

void reg_command_history(struct buf *out, const struct reg_history_op *op);
/* Returns 0 or E_CORRUPT. op->key points into @body. */
int reg_history_op_decode(struct slice body, struct reg_history_op *op);
/* If history exceeds a limit, append the command that raises the floor to @command and return true.
 * Any thread of the leader. */
bool reg_history_due(struct reg *reg, struct buf *command);

struct reg_history {
    uint64_t from_index; /* the floor; 0: there is no history */
    int64_t from_ms;     /* the time of the floor */
    uint64_t bytes;
};

/* Describe the retained history. Call this and the next three between reg_read_begin() and
 * reg_read_end(). */
void reg_history(struct reg_reader *reader, struct reg_history *out);
/* Return the index of the last change at or before @ms, or 0 if @ms precedes the floor. */
uint64_t reg_index_at(struct reg_reader *reader, int64_t ms);
/* Return the time of the change @index, or 0 if it precedes the floor. */
int64_t reg_time_of(struct reg_reader *reader, uint64_t index);
/* Show the state as of @index until reg_read_end(). The indexes of resources are capped at @index.
 * Returns E_NOTFOUND if @index precedes the floor or is in the future. */
int reg_read_at(struct reg_reader *reader, uint64_t index);
/* Make each later reg_read_begin() call reg_read_at(@index); 0 ends that. If that call fails, the
 * reader shows the current state. */
void reg_reader_stay(struct reg_reader *reader, uint64_t index);
/* Return whether the reader shows an earlier state. */
bool reg_read_is_historical(const struct reg_reader *reader);

#endif
