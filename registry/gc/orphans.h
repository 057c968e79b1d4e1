/* Records whose parent was deleted. Only registry/ may use this header.
 *
 * Tokens and binding rules are deleted with their auth method, and prepared queries with their
 * session. They are interleaved with records that stay, so a range tombstone cannot cover them. The
 * command deletes only the parent and starts a scan, which later entries complete (collector.h).
 * Until then, lookups hide a record whose parent is missing or newer than the record. */
#ifndef REGISTRY_GC_ORPHANS_H_
#define REGISTRY_GC_ORPHANS_H_

#include "registry/acl/acl_object.h"
#include "registry/core/state.h"

/* Return whether the stored object @a belongs to a deleted auth method. */
bool acl_is_orphan(struct tx *tx, const struct reg_acl *a);
/* Start a scan for orphans of @kind, which is REG_ACL_TOKEN or REG_ACL_BINDING. */
void acl_orphans_start(struct reg *r, enum reg_acl_kind kind);

/* Return whether the stored prepared query @record is bound to an invalidated session. */
bool prepared_is_orphan(struct tx *tx, struct slice record);
/* If the entry invalidated a session, delete the queries that are bound to it, or start a scan if
 * there are many queries. Call it at the end of each entry. */
void prepared_orphans_start(struct reg *r);

/* Delete the orphans in the next batch of a scan. Return the cost, or 0 if no scan is pending. */
unsigned orphans_collect(struct reg *r);
/* Cancel all scans, because a restore replaced all records. */
void orphans_cancel(struct reg *r);

#endif
