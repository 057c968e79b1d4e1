/* A difference is attributed to another writer only if no command of this agent can explain it. In
 * every doubtful case the local record wins, so an instance is never lost. */
#include "cluster/client/local_diff.h"

#include "registry/catalog/maintenance.h"
#include "registry/catalog/restore_pending.h"

/* The servers truncate an output to 64 KiB, at the start of a character. */
enum { OUTPUT_TRUNCATED_FROM = 64 * 1024 - 4 };

bool local_epoch_same(const struct local_epoch *a, const struct local_epoch *b)
{
    return memcmp(a->cluster, b->cluster, sizeof a->cluster) == 0 &&
           a->node_index == b->node_index && a->restored_index == b->restored_index;
}

uint64_t local_diff_mark(const struct local_entry *entry,
                         const struct local_view *view,
                         enum reg_mark_action action)
{
    const uint64_t hash = reg_mark_entry(entry->key.kind == LOCAL_SERVICE, entry->key.id);
    const uint64_t *index = hash_map_find(&view->marks[action], hash);
    return index != NULL ? *index : 0;
}

bool local_diff_is_marked(const struct local_entry *entry,
                          const struct local_view *view,
                          enum reg_mark_action action)
{
    return entry->synced_index != 0 && !entry->pending &&
           memcmp(entry->synced_epoch.cluster, view->epoch.cluster, AGENT_CLUSTER_ID) == 0 &&
           local_diff_mark(entry, view, action) > entry->synced_index;
}

bool local_diff_is_kept(const struct local_entry *entry)
{
    /* A deregistered record is retained. When that expires, the entry loses its epoch too. */
    return entry->remote.len == 0 && entry->synced_epoch.node_index != 0 &&
           entry->retained.len == 0;
}

static enum local_action diff_service(const struct local_entry *entry)
{
    struct reg_service local = local_service_of(entry->record);
    const struct reg_service remote = local_service_of(entry->remote);
    const bool same_tags = slice_eq(local.tags.raw, remote.tags.raw);
    local.token = remote.token;
    local.tags = remote.tags;
    if (entry->pending || !reg_service_same(&local, &remote)) {
        return LOCAL_REGISTER;
    }
    if (same_tags) {
        return LOCAL_NONE;
    }
    return local.enable_tag_override && !entry->late_definition ? LOCAL_ADOPT_TAGS : LOCAL_REGISTER;
}

static enum local_action diff_check(const struct local_entry *entry)
{
    struct reg_check local = local_check_of(entry->record);
    const struct reg_check remote = local_check_of(entry->remote);
    const bool same_output = remote.output.len >= OUTPUT_TRUNCATED_FROM
                                 ? slice_starts(local.output, remote.output)
                                 : slice_eq(local.output, remote.output);
    const bool same_status = same_output && slice_eq(local.status, remote.status);
    const bool status_is_ours = entry->status_pending || entry->late_status ||
                                entry->late_definition || reg_check_is_pending(&remote);
    /* The status comes first, because the servers may keep rejecting a new definition. */
    if (!same_status && status_is_ours && local_origin_is_ours(remote.origin)) {
        return LOCAL_SEND_STATUS;
    }
    if (reg_is_maintenance(&local) && !entry->pending && !entry->late_definition &&
        (!slice_eq(local.notes, remote.notes) ||
         reg_maintenance_until(&local) != reg_maintenance_until(&remote))) {
        return LOCAL_ADOPT_MAINTENANCE;
    }
    local.status = remote.status;
    local.output = remote.output;
    local.probe = remote.probe;
    if (entry->pending || !reg_check_same(&local, &remote)) {
        return LOCAL_REGISTER;
    }
    return same_status ? LOCAL_NONE : LOCAL_ADOPT_STATUS;
}

enum local_action local_diff_entry(const struct local_entry *entry, const struct local_view *view)
{
    if (entry->record.len == 0) {
        const bool unwanted = entry->remote.len > 0 &&
                              (entry->foreign_removals > 0 ||
                               local_origin_is_ours(local_entry_origin(entry, entry->remote)));
        return unwanted ? LOCAL_DEREGISTER : LOCAL_NONE;
    }
    if (entry->remote.len == 0) {
        return local_diff_is_marked(entry, view, REG_MARK_DEREGISTERED) ? LOCAL_FORGET
                                                                        : LOCAL_REGISTER;
    }
    const enum local_action action =
        entry->key.kind == LOCAL_SERVICE ? diff_service(entry) : diff_check(entry);
    /* After a recovery, new marks would look older than the entry. A registration corrects that. */
    return action == LOCAL_NONE && view->index < entry->synced_index ? LOCAL_REGISTER : action;
}
