/* Records whose parent was deleted. Only registry/ may use this header.
 *
 * Tokens and binding rules are deleted with their auth method, and prepared queries with their
 * session. They are interleaved with records that stay, so a range tombstone cannot cover them. The
 * command deletes only the parent and starts a scan, which later entries complete.
 * Until then, lookups hide a record whose parent is missing or newer than the record. */
#ifndef REGISTRY_GC_ORPHANS_H_
#define REGISTRY_GC_ORPHANS_H_

#include "registry/core/state.h"

enum orphan_kind { ORPHAN_TOKENS, ORPHAN_BINDING_RULES, ORPHAN_QUERIES, ORPHAN_KINDS };

/* The records that one scan examines. */
struct orphan_scan {
    enum orphan_kind kind;
    enum table table;
    struct key prefix;
    /* Return whether @record is an orphan, and set @id to its ID. */
    bool (*is_orphan)(struct tx *tx, struct slice record, struct slice *id);
    /* Delete a record without notifying watchers. */
    void (*remove)(struct reg *r, enum orphan_kind kind, struct slice id);
};

struct orphan_batch {
    unsigned steps; /* the examined rows plus one; 0 if the scan was not pending */
    unsigned deleted;
};

/* Start a scan from its first row. */
void orphans_start(struct reg *r, enum orphan_kind kind);
bool orphans_are_pending(struct tx *tx, enum orphan_kind kind);
/* Delete the orphans in the next batch of @scan, if it is pending. */
struct orphan_batch orphans_continue(struct reg *r, const struct orphan_scan *scan);
/* Delete all orphans of @scan immediately, and return their number. */
unsigned orphans_delete_all(struct reg *r, const struct orphan_scan *scan);
/* Cancel all scans, because a restore replaced all records. */
void orphans_cancel(struct reg *r);

/* Return whether the prepared query @record is bound to an invalidated session, and set @id to its
 * ID. */
bool prepared_is_orphan(struct tx *tx, struct slice record, struct slice *id);

#endif
