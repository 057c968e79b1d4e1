/* The log's part of a conversion (registry/convert/README.md).
 *
 * The functions use the files in @dir, which belong to the stopped server @id, on one thread. They
 * return the errors of recover_look(). */
#ifndef RAFT_MEMBERSHIP_LOG_CONVERSION_H_
#define RAFT_MEMBERSHIP_LOG_CONVERSION_H_

#include "raft/membership/recover.h"
#include "registry/core/store.h"

/* The entries with commands that follow a state's checkpoint. */
struct unapplied_entries {
    uint64_t count;
    uint64_t n_below_floor;
    uint64_t n_rejected; /* commands; only log_conversion_apply() counts them */
};

/* Counts the entries after @applied. It changes only what a crash has left torn. */
int log_conversion_count(const char *dir,
                         uint64_t id,
                         uint64_t applied,
                         struct unapplied_entries *out,
                         struct errmsg *e);

/* Applies the remaining entries to @store, and completes its conversion. It then replaces the log
 * with an empty one of a new lineage, whose only member is @self. */
int log_conversion_apply(const char *dir,
                         const struct recover_server *self,
                         struct reg *store,
                         struct unapplied_entries *out,
                         struct errmsg *e);

#endif
