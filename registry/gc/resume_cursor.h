/* How far a command came among the instances of a node, for the next one of its kind: what very
 * many rows need and cannot be marked (collector.h) is done by several commands. Header for registry/
 * only.
 *
 * It only saves looks: whoever needs all of them looks again in the end. Before
 * FEATURE_LAZY_DERIVED_DATA there is none, and each command does all. */
#ifndef REGISTRY_PLACE_H_
#define REGISTRY_PLACE_H_

#include "registry/state.h"

enum place {
    PLACE_RENAMING,   /* a server with another name takes its instances along ... */
    PLACE_RENAMED_TO, /* ... to this node */
    PLACE_REHOMING,   /* REG_CMD_REHOME */
    PLACE_SERVICES,   /* owner_delete(): services, then checks */
    PLACE_CHECKS,
    PLACE_SESSIONS, /* cluster_session_move.c: the next session to examine */
    PLACES
};

/* The id that was looked at last, or the name, copied to @id; empty: there is none. */
struct slice place_get(struct reg *r, enum place p, struct slice node, struct buf *id);
/* @id is empty: there is no next command. */
void place_put(struct reg *r, enum place p, struct slice node, struct slice id);
/* The node goes. */
void place_forget(struct reg *r, struct slice node);

#endif
