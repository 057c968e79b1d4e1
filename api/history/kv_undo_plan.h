/* The plan of a KV undo: the writes that make keys equal to their state at an earlier index.
 *
 * The plan compares the view that ?at= shows with the current keys, so its result does not depend
 * on how or how often a key changed. Only values and flags are restored, never sessions. Each
 * write is a check-and-set against the compared version. */
#ifndef API_HISTORY_KV_UNDO_PLAN_H_
#define API_HISTORY_KV_UNDO_PLAN_H_

#include "api/endpoints/key_listing.h"
#include "api/steps/stepped_write.h"
#include "base/text/json_array.h"

enum kv_undo_action {
    KV_UNDO_NONE,
    KV_UNDO_CREATE,
    KV_UNDO_CHANGE,
    KV_UNDO_DELETE,
    KV_UNDO_LOCKED, /* blocked: a session holds the key */
    KV_UNDO_PURGED  /* blocked: the value to restore is unknown */
};

/* Returns the action that turns @current into @target. NULL means that the key is absent. */
enum kv_undo_action kv_undo_decide(const struct reg_kv *target,
                                   const struct reg_kv *current,
                                   bool force);

struct kv_undo {
    struct stepped_write write;
    struct reg *store;
    struct key_listing listing;
    struct slice key; /* with @recurse, a prefix */
    bool recurse, force, skip_blocked;
    bool route_imports; /* the setting */
    uint64_t target;    /* the index whose state is restored */
    int64_t target_ms;
    uint64_t cas; /* a planned key must not have changed after this index */

    /* Results. */
    uint64_t index;            /* of the current state in the comparison */
    struct json keys, skipped; /* the elements of the response's arrays */

    /* For the handler. */
    struct buf *response;
    struct reg_txn_op *step_ops;
};

/* Fills the plan and the results of the struct kv_undo @arg, or refuses its write. It opens its own
 * readers, so it can run on a worker thread. */
void kv_undo_plan(void *arg);

#endif
