/* Decides how to reconcile one entry with the catalog. The functions are pure.
 *
 *     Local     Catalog                                              Action
 *     absent    absent, or it has another owner                      none
 *     absent    registered by an agent or a file                     deregister
 *     present   absent, with evidence of a deregistration            forget (remote deregistration)
 *     present   absent, with a conditional mark that is unverified   await the receipt
 *     present   absent otherwise                                     register
 *     present   another status, and ours is unacknowledged           send the status
 *     present   maintenance with another reason or expiry            adopt the reason and expiry
 *     present   another definition, or ours is unacknowledged        register
 *     present   other tags, with EnableTagOverride                   adopt the tags
 *     present   another status                                       adopt the status
 *
 * The evidence is a mark (registry/catalog/agent_marks.h). Older servers have no marks, so a
 * removal that the agent has seen on its current connection is evidence too. A conditional mark
 * is evidence only if the agent was reachable at its index. */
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
    LOCAL_AWAIT_RECEIPT,
    LOCAL_ADOPT_TAGS,
    LOCAL_ADOPT_MAINTENANCE,
    LOCAL_ADOPT_STATUS
};

/* The state of the catalog from which the remote records come. */
struct local_view {
    struct local_epoch epoch;
    uint64_t index;
    /* The agent has been connected, and its node alive, for all changes after this index. */
    uint64_t reachable_index;
    /* The server has yet to verify that for the changes from this index on. 0: there are none. */
    uint64_t unverified_index;
    /* The last process may have sent a deregistration that it could not save. */
    bool expects_unsaved;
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
/* Returns true if the catalog API has deleted the registered @entry, and the agent has not. */
bool local_diff_is_kept(const struct local_entry *entry, const struct local_view *view);

#endif
