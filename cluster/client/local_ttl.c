/* A node check often reports a job that runs rarely, such as a backup. Its result says nothing
 * about a process, so a reboot does not invalidate it.
 *
 * Deadlines are steady times in memory, and wall times in the file. They are saved again when the
 * wall clock jumps, so a clock that is corrected after the boot leaves no wrong deadline behind. */
#include "cluster/client/local_parts.h"

#include <stdlib.h>

#include "base/hash.h"

enum { CLOCK_JUMP_MS = 1000 }; /* a smaller change of the wall clock is ignored */

bool local_ttl_is_node_check(const struct local_entry *entry)
{
    return entry->key.kind == LOCAL_CHECK && entry->record.len > 0 && entry->service == NULL &&
           local_check_of(entry->record).probe.kind == REG_PROBE_TTL;
}

bool local_ttl_resume(struct local_node *node, struct local_entry *entry, bool rebooted)
{
    const int64_t deadline_ms = entry->ttl_deadline_ms;
    const int64_t wall_ms = MAX(node->options.wall_ms, (int64_t)0);
    entry->ttl_deadline_ms = 0;
    if (!local_ttl_is_node_check(entry) || deadline_ms <= wall_ms) {
        return false;
    }
    const int64_t left_ms =
        MIN(deadline_ms - wall_ms, local_check_of(entry->record).probe.ttl_ns / 1000000);
    /* The first write can precede the report of the probe thread. */
    entry->ttl_deadline_ms = (int64_t)node->options.now_ms + left_ms;
    return rebooted && left_ms > 0 &&
           hash_map_put(&node->ttls_left, hash64(0, entry->key.id), (uint64_t)left_ms);
}

void local_node_take_ttls(struct local_node *node, struct hash_map *out)
{
    *out = node->ttls_left;
    node->ttls_left = (struct hash_map){0};
}

void local_node_renew_ttl(struct local_node *node, struct slice id, uint64_t deadline_ms)
{
    struct local_entry *entry = local_table_find(&node->table, LOCAL_CHECK, id);
    if (entry != NULL && local_ttl_is_node_check(entry)) {
        entry->ttl_deadline_ms = (int64_t)deadline_ms;
        local_mark_unsaved(node, entry);
        local_allow_reserve(node, LOCAL_URGENT_RENEWAL);
    }
}

void local_node_set_wall_clock(struct local_node *node, int64_t wall_ms, uint64_t now_ms)
{
    const int64_t offset_ms = wall_ms - (int64_t)now_ms;
    if (llabs(offset_ms - node->wall_offset_ms) < CLOCK_JUMP_MS) {
        return;
    }
    node->wall_offset_ms = offset_ms;
    const struct list *checks = &node->table.node_checks;
    for (struct list *at = checks->next; at != checks; at = at->next) {
        struct local_entry *entry = container_of(at, struct local_entry, sibling);
        if (entry->ttl_deadline_ms != 0) {
            local_mark_unsaved(node, entry);
        }
    }
}
