/* What the proposer of a restore can request: options, and a view of the state that it replaces.
 *
 * Options are one byte after the header in REG_CMD_RESTORE_BEGIN. A byte of 0 is omitted. */
#ifndef REGISTRY_RESTORE_OPTIONS_H_
#define REGISTRY_RESTORE_OPTIONS_H_

#include "registry/snapshot/snapshot.h"

enum {
    /* Replace only the KV store. REG_CMD_RESTORE_END fails with E_BUSY, and can be repeated, while
     * a large deletion is still being swept. */
    REG_RESTORE_KV_ONLY = 1,
    /* Instances that only the archive has keep their saved health. */
    REG_RESTORE_TRUST_HEALTH = 2,
    /* Replace only keys, sessions and prepared queries, without keeping live locks, and complete
     * the take-over from Consul (registry/operator/migration.h). It can fail like
     * REG_RESTORE_KV_ONLY. */
    REG_RESTORE_TAKE_OVER = 4,
    /* Instances that nothing probes or renews keep their saved health. The proposer sets it if the
     * cluster has no instances, as after the loss of all servers. */
    REG_RESTORE_RECOVERY = 8,
    /* Keep the ACL objects that were replicated from the primary datacenter. The proposer sets it
     * in a secondary datacenter. It has no effect before the first replication. */
    REG_RESTORE_SECONDARY = 16,
    /* Also restore revoked tokens (registry/acl/acl_revocation.h). */
    REG_RESTORE_REVOKED = 32,
    REG_RESTORE_OPTIONS = 63 /* all known options */
};

/* Returns true if a restore with REG_RESTORE_KV_ONLY uses the archive's table named @table. */
bool reg_restore_is_kv_table(const char *table);

/* Likewise for REG_RESTORE_TAKE_OVER. */
bool reg_restore_is_take_over_table(const char *table);

/* Asks this server to open a snapshot immediately before it applies the end of the restore @id.
 * It cancels an earlier request. reg_restore_capture_take() must follow. Any thread. */
void reg_restore_capture(struct reg *r, uint64_t id);
/* Ends the request and returns the snapshot, which the caller closes. Returns NULL if this server
 * did not apply the end, or had no free reader slot. Any thread. */
struct reg_snapshot *reg_restore_capture_take(struct reg *r, uint64_t id);

/* Write the path of the folder for undo copies to @out. It is next to the store's directory. */
#define RESTORE_UNDO_FOLDER "pre-restore"
void reg_restore_undo_dir(const struct reg *r, char *out, size_t size);

#endif
