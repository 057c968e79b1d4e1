/* Decides how to reconcile one entry with the catalog. The functions are pure.
 *
 *     Local     Catalog                                              Action
 *     absent    absent, or it has another owner                      none
 *     absent    registered by an agent or a file                     deregister
 *     present   absent, and it was synced in this epoch              forget (remote deregistration)
 *     present   absent otherwise, or after an unknown outcome        register
 *     present   another status, and ours is unacknowledged           send the status
 *     present   another definition, or ours is unacknowledged        register
 *     present   other tags, with EnableTagOverride                   adopt the tags
 *     present   another status                                       adopt the status */
#ifndef CLUSTER_CLIENT_LOCAL_DIFF_H_
#define CLUSTER_CLIENT_LOCAL_DIFF_H_

#include "cluster/client/local_entry.h"

enum local_action {
    LOCAL_NONE,
    LOCAL_REGISTER,
    LOCAL_DEREGISTER,
    LOCAL_SEND_STATUS,
    LOCAL_FORGET,
    LOCAL_ADOPT_TAGS,
    LOCAL_ADOPT_STATUS
};

/* The state of the catalog from which the remote records come. */
struct local_view {
    struct local_epoch epoch;
    uint64_t index;
};

bool local_epoch_same(const struct local_epoch *a, const struct local_epoch *b);

/* Returns the next action for @entry, which has no command in flight. */
enum local_action local_diff_entry(const struct local_entry *entry, const struct local_view *view);

#endif
