/* The health of restored instances: releases those that no fresh result would reach, and counts the
 * others.
 *
 * A restore makes the checks of returning instances pending (restore_pending.h), because they may
 * have been deregistered on purpose. In a cluster without instances, the restore is a recovery
 * instead. Its proposer then writes back the saved status of each check that nothing probes or
 * renews, and removes the placeholder checks. These are ordinary commands, which servers of all
 * versions apply in the same way.
 *
 * All functions run on the restore's thread, outside a read transaction of @reader. */
#ifndef API_SNAPSHOT_SNAPSHOT_HEALTH_H_
#define API_SNAPSHOT_SNAPSHOT_HEALTH_H_

#include "registry/port.h"
#include "registry/store.h"

/* Zeroed at first. The caller frees `saved`. */
struct restore_health {
    bool recovery;          /* the cluster had no instances */
    bool trusted;           /* ?trust-health: also release the checks of an earlier restore */
    uint64_t archive_index; /* a placeholder up to this index is part of the saved state */
    struct buf saved;       /* node, ID, status and output of checks; smaller than the archive */
    uint64_t critical;      /* the result: instances that still have a pending check */
};

/* Returns true if the cluster has no live instance, except those that its servers define. */
bool restore_health_is_recovery(struct reg_reader *reader);

/* Saves the status in @row, a valid row of the archive's table "checks", if it may be needed.
 * Returns 0 or E_NOMEM. */
int restore_health_add_check(struct restore_health *health,
                             struct reg_reader *reader,
                             struct slice row);

/* Releases and counts instances after the restore. Returns the error of a reader or a proposal.
 * It can be repeated after an error. */
int restore_health_finish(struct restore_health *health,
                          struct reg *store,
                          struct reg_proposer *proposer);

#endif
