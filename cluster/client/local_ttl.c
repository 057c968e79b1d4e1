/* The first restart after a heartbeat may have prevented the next heartbeat, so it grants a whole
 * TTL. That deadline is saved until a heartbeat arrives, and a further restart adds only its
 * downtime.
 *
 * A node check often reports a job that runs rarely, such as a backup. Its result says nothing
 * about a process, so a reboot does not invalidate it. Each of its deadlines is saved.
 *
 * Deadlines are steady times in memory, and wall times in the file. They are saved again when the
 * wall clock jumps, so a clock that is corrected after the boot leaves no wrong deadline behind. */
#include "cluster/client/local_parts.h"

#include <stdlib.h>

#include "base/hash.h"

enum {
    CLOCK_JUMP_MS = 1000,      /* a smaller change of the wall clock is ignored */
    GRACE_MAX_MS = 3600 * 1000 /* of the first restart, if the deadline is known */
};

bool local_ttl_is_node_check(const struct local_entry *entry)
{
    return entry->key.kind == LOCAL_CHECK && entry->record.len > 0 && entry->service == NULL &&
           local_check_of(entry->record).probe.kind == REG_PROBE_TTL;
}

/* Makes the TTL of @entry end in @left_ms. Returns false without memory. */
static bool ttl_continue(struct local_node *node, struct local_entry *entry, int64_t left_ms)
{
    entry->ttl_deadline_ms = (int64_t)node->options.now_ms + left_ms;
    return hash_map_put(&node->ttls_left, hash64(0, entry->key.id), (uint64_t)left_ms);
}

static void ttl_forget(struct local_entry *entry)
{
    entry->ttl_deadline_ms = 0;
    entry->is_ttl_interrupted = false;
}

/* Returns the time until the loaded deadline of @entry, or 0. */
static int64_t ttl_left_ms(const struct local_entry *entry, int64_t wall_ms)
{
    const int64_t from_ms = MAX(wall_ms, (int64_t)0);
    const int64_t ttl_ms = local_check_of(entry->record).probe.ttl_ns / 1000000;
    return entry->ttl_deadline_ms <= from_ms ? 0 : MIN(entry->ttl_deadline_ms - from_ms, ttl_ms);
}

bool local_ttl_resume_after_reboot(struct local_node *node, struct local_entry *entry)
{
    const int64_t left_ms =
        local_ttl_is_node_check(entry) ? ttl_left_ms(entry, node->options.wall_ms) : 0;
    if (left_ms <= 0) {
        ttl_forget(entry);
        return false;
    }
    return ttl_continue(node, entry, left_ms);
}

void local_ttl_resume_after_restart(struct local_node *node, struct local_entry *entry)
{
    const bool is_check = entry->key.kind == LOCAL_CHECK && entry->record.len > 0;
    const struct reg_check check = is_check ? local_check_of(entry->record) : (struct reg_check){0};
    if (check.probe.kind != REG_PROBE_TTL || reg_status_of(check.status) == REG_CRITICAL) {
        ttl_forget(entry);
        return;
    }
    /* After a longer downtime than the TTL, the check is critical, so this cannot overflow. */
    const int64_t stopped_ms = node->options.wall_ms - (int64_t)node->options.downtime_ms;
    const int64_t ttl_ms = check.probe.ttl_ns / 1000000;
    const int64_t left_ms = entry->ttl_deadline_ms != 0 ? ttl_left_ms(entry, stopped_ms) : ttl_ms;
    const int64_t least_ms = entry->is_ttl_interrupted ? 0 : MIN(ttl_ms, (int64_t)GRACE_MAX_MS);
    entry->is_ttl_interrupted = true;
    /* Without memory, the probe thread starts a whole TTL. */
    (void)ttl_continue(node, entry, MAX(MAX(left_ms, least_ms), (int64_t)1));
}

void local_node_take_ttls(struct local_node *node, struct hash_map *out)
{
    *out = node->ttls_left;
    node->ttls_left = (struct hash_map){0};
}

void local_node_renew_ttl(struct local_node *node, struct slice id, uint64_t deadline_ms)
{
    struct local_entry *entry = local_table_find(&node->table, LOCAL_CHECK, id);
    if (entry != NULL && (local_ttl_is_node_check(entry) || entry->is_ttl_interrupted)) {
        entry->ttl_deadline_ms = local_ttl_is_node_check(entry) ? (int64_t)deadline_ms : 0;
        entry->is_ttl_interrupted = false;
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
    const struct list *entries = &node->table.entries;
    for (struct list *at = entries->next; at != entries; at = at->next) {
        struct local_entry *entry = container_of(at, struct local_entry, link);
        if (entry->ttl_deadline_ms != 0) {
            local_mark_unsaved(node, entry);
        }
    }
}
