/* Decides how to reconcile one entry with the catalog. The functions are pure.
 *
 *     Local     Catalog                                              Action
 *     absent    absent, or it has another owner                      none
 *     absent    registered by an agent or a file                     deregister
 *     present   absent, with the mark of a deregistration            forget (remote deregistration)
 *     present   absent otherwise                                     register
 *     present   another status, and ours is unacknowledged           send the status
 *     present   maintenance with another reason or expiry            adopt the reason and expiry
 *     present   another definition, or ours is unacknowledged        register
 *     present   other tags, with EnableTagOverride                   adopt the tags
 *     present   another status                                       adopt the status
 *
 * The catalog API leaves no mark (registry/catalog/agent_marks.h), so the agent registers such an
 * entry again, as Consul's agent does. */
#ifndef CLUSTER_CLIENT_LOCAL_DIFF_H_
#define CLUSTER_CLIENT_LOCAL_DIFF_H_

#include "base/hash_map.h"
#include "cluster/client/local_entry.h"
#include "registry/catalog/agent_marks.h"

enum local_action {
    LOCAL_NONE,
    LOCAL_REGISTER,
    LOCAL_DEREGISTER,
    LOCAL_SEND_STATUS,
    LOCAL_FORGET,
    LOCAL_ADOPT_TAGS,
    LOCAL_ADOPT_MAINTENANCE,
    LOCAL_ADOPT_STATUS
};

/* The state of the catalog from which the remote records come. */
struct local_view {
    struct local_epoch epoch;
    uint64_t index;
    struct hash_map marks[REG_MARK_ACTIONS]; /* the index of each, by reg_mark.entry */
};

bool local_epoch_same(const struct local_epoch *a, const struct local_epoch *b);

/* Returns the index of the mark that @entry has for @action, or 0. */
uint64_t local_diff_mark(const struct local_entry *entry,
                         const struct local_view *view,
                         enum reg_mark_action action);
/* Returns true if @entry has a mark for @action that is newer than its last local change. */
bool local_diff_is_marked(const struct local_entry *entry,
                          const struct local_view *view,
                          enum reg_mark_action action);

/* Returns the next action for @entry, which has no command in flight. */
enum local_action local_diff_entry(const struct local_entry *entry, const struct local_view *view);
/* Returns true if the catalog has lost the registered @entry, and the agent has not removed it. */
bool local_diff_is_kept(const struct local_entry *entry);

#endif
