/* Converts a state below the version floor (registry/feature.h).
 *
 * The state of one server is brought to FEATURE_FLOOR, and the other servers receive it from that
 * server. Only reg_convert_inspect() may be used on the original files; the other functions work on
 * a copy (directory.h). */
#ifndef REGISTRY_CONVERT_CONVERT_H_
#define REGISTRY_CONVERT_CONVERT_H_

#include "registry/core/store.h"

/* What the files of a state show without opening it. */
struct reg_convert_files {
    uint64_t raft_index; /* the last applied entry that is durable; 0: none */
    /* The state is below the floor. Otherwise it can still be, because a checkpoint records the
     * version of a finalization before the state has it. */
    bool is_old;
};

/* Reads the directory @dir without changing it. Returns 0 or an error of reg_open(). */
int reg_convert_inspect(const char *dir, struct reg_convert_files *out, struct errmsg *e);

/* Returns true if @store has applied entries, and its feature version is below the floor. */
bool reg_is_below_floor(struct reg *store);

/* Works like reg_open() for a state of any data format. It keeps all history. */
int reg_convert_open(struct reg **store, const char *dir, struct errmsg *e);

/* Applies a log entry of any version with the rules of at least the floor, and logs each rejected
 * command. Adds their number to *@n_rejected. Returns 0, E_CORRUPT or E_NOMEM. */
int reg_convert_entry(struct reg *store,
                      uint64_t raft_index,
                      uint64_t raft_term,
                      struct slice entry,
                      uint64_t *n_rejected);

/* Stores the floor and the current schema, and makes the state durable. Sets *@raft_index and
 * *@raft_term to its last entry. Returns 0, E_NOSPACE or E_IO. */
int reg_convert_finish(struct reg *store,
                       uint64_t *raft_index,
                       uint64_t *raft_term,
                       struct errmsg *e);

#endif
