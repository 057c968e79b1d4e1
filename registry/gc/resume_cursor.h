/* How far a command came among the instances of a node, for the next one of its kind: what very
 * many rows need and cannot be marked (collector.h) is done by several commands. Header for
 * registry/ only.
 *
 * It only saves looks: whoever needs all of them looks again in the end. Before
 * FEATURE_LAZY_DERIVED_DATA there is none, and each command does all. */
#ifndef REGISTRY_GC_RESUME_CURSOR_H_
#define REGISTRY_GC_RESUME_CURSOR_H_

#include "registry/state.h"

enum place {
    RESUME_RENAME,        /* a server with another name takes its instances along ... */
    RESUME_RENAME_TARGET, /* ... to this node */
    RESUME_REHOME,        /* REG_CMD_REHOME */
    RESUME_SERVICES,      /* owner_delete(): services, then checks */
    RESUME_CHECKS,
    RESUME_SESSIONS, /* cluster_session_move.c: the next session to examine */
    PLACES
};

/* The id that was looked at last, or the name, copied to @id; empty: there is none. */
struct slice resume_cursor_get(struct reg *r, enum place p, struct slice node, struct buf *id);
/* @id is empty: there is no next command. */
void resume_cursor_put(struct reg *r, enum place p, struct slice node, struct slice id);
/* The node goes. */
void resume_cursor_clear(struct reg *r, struct slice node);

#endif
