/* Resume cursors for operations that need several commands. Only registry/ may use this header.
 *
 * A tombstone cannot describe rows that move, or that are interleaved with rows that stay. Each
 * command then processes some of a node's rows, and stores its position for the next one. The
 * cursor only avoids repeated scans: an operation that must reach every row scans again at its
 * end. */
#ifndef REGISTRY_GC_RESUME_CURSOR_H_
#define REGISTRY_GC_RESUME_CURSOR_H_

#include "registry/core/state.h"

enum resume_kind {
    RESUME_RENAME,        /* moving the instances of a renamed server */
    RESUME_RENAME_TARGET, /* the new node name of that server */
    RESUME_REHOME,        /* REG_CMD_REHOME */
    RESUME_SERVICES,      /* owner_delete() of services */
    RESUME_CHECKS,        /* owner_delete() of checks */
    RESUME_SESSIONS,      /* cluster_session_move.c: the next session to examine */
    RESUME_KINDS
};

/* Copy the stored ID or name to the empty buffer @id, and return it. It is empty without a cursor.
 */
struct slice resume_cursor_get(struct reg *r,
                               enum resume_kind kind,
                               struct slice node,
                               struct buf *id);
/* Store @id as the cursor. An empty @id removes the cursor. */
void resume_cursor_put(struct reg *r, enum resume_kind kind, struct slice node, struct slice id);
/* Remove all cursors of @node. */
void resume_cursor_clear(struct reg *r, struct slice node);

#endif
