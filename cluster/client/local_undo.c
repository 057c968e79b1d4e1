/* An undo writes an instance and its checks to the catalog, and marks them as restored. The servers
 * never had the definitions of the checks, so the agent takes all records from its own copies. */
#include "cluster/client/local_parts.h"

#include "base/log/log.h"
#include "registry/catalog/restored_check.h"

enum { RETAINED_SIZE_MAX = 4 * 1024 * 1024 }; /* beyond it, the oldest records are discarded */

/* Returns the clock of the retention, which stops while the catalog is unusable. The servers
 * measure the undo period on the log clock, which stops during their outage. */
static uint64_t undo_now_ms(const struct local_node *node)
{
    return (node->offline_since_ms != 0 ? node->offline_since_ms : node->now_ms) - node->offline_ms;
}

static void undo_update_clock(struct local_node *node)
{
    const bool is_online = local_catalog_is_usable(node);
    if (!is_online && node->offline_since_ms == 0) {
        node->offline_since_ms = node->now_ms;
    } else if (is_online && node->offline_since_ms != 0) {
        node->offline_ms += node->now_ms - node->offline_since_ms;
        node->offline_since_ms = 0;
    }
}

void local_undo_retain(struct local_node *node, struct local_entry *entry)
{
    struct buf record = BUF_INIT;
    struct buf retained = BUF_INIT;
    if (entry->key.kind == LOCAL_CHECK) {
        struct reg_check check = local_check_of(entry->record);
        reg_check_reset_result(&check);
        local_check_encode(&record, &check);
    } else {
        buf_add_slice(&record, local_slice(entry->record));
    }
    buf_put_bytes(&retained, local_buf_content(&record));
    buf_put_bytes(&retained, local_slice(entry->token));
    local_entry_set_retained(&node->table, entry, local_buf_content(&retained));
    entry->retained_until_ms = undo_now_ms(node) + REG_AGENT_UNDO_MS;
    buf_fini(&retained);
    buf_fini(&record);
}

static void undo_restore_entry(struct local_node *node, struct local_entry *entry)
{
    const struct local_retained retained = local_retained_of(local_slice(entry->retained));
    local_bytes_set(&entry->token, retained.token);
    local_records_replace(node, entry, retained.record);
    local_entry_set_retained(&node->table, entry, slice_of(NULL, 0));
    entry->synced_index = 0;
}

static bool undo_is_check_of(const struct local_entry *service, struct slice record)
{
    struct reg_check check;
    return reg_check_decode(record, &check) == 0 && local_origin_is_ours(check.origin) &&
           slice_eq(check.service_id, service->key.id);
}

/* Restores @service with its checks. Returns false and restores nothing if a definition is missing,
 * because the instance could be healthy without that check. */
static bool undo_restore_service(struct local_node *node, struct local_entry *service)
{
    const uint64_t index = local_diff_mark(service, &node->view, REG_MARK_RESTORED);
    VECTOR(struct local_entry *) entries = {0};
    bool complete = vector_push(&entries, &service);
    for (struct list *at = node->table.entries.next; at != &node->table.entries; at = at->next) {
        struct local_entry *check = container_of(at, struct local_entry, link);
        if (check->key.kind != LOCAL_CHECK || check->record.len > 0 ||
            local_diff_mark(check, &node->view, REG_MARK_RESTORED) < index) {
            continue;
        }
        if (undo_is_check_of(service, local_retained_of(local_slice(check->retained)).record)) {
            complete &= vector_push(&entries, &check);
        } else if (undo_is_check_of(service, local_slice(check->remote))) {
            complete = false;
        }
    }
    for (size_t i = 0; complete && i < entries.len; i++) {
        undo_restore_entry(node, entries.items[i]);
    }
    vector_fini(&entries);
    return complete;
}

void local_undo_restore(struct local_node *node)
{
    if (!node->has_new_marks || !local_catalog_is_usable(node) || node->call.active) {
        return;
    }
    node->has_new_marks = false;
    for (struct list *at = node->table.entries.next; at != &node->table.entries; at = at->next) {
        struct local_entry *entry = container_of(at, struct local_entry, link);
        if (entry->key.kind != LOCAL_SERVICE || entry->record.len > 0) {
            continue;
        }
        if (entry->retained.len > 0 &&
            local_diff_is_marked(entry, &node->view, REG_MARK_RESTORED) &&
            undo_restore_service(node, entry)) {
            log_info(LOCAL_LOG, "Restored a service after an undo: service=%.*s",
                     SLICE_ARGS(entry->key.id));
            node->journal.needs_sync = true;
        } else if (entry->remote.len > 0 && !entry->pending &&
                   local_diff_mark(entry, &node->view, REG_MARK_RESTORED) > entry->synced_index) {
            log_warn(LOCAL_LOG,
                     "Cannot undo a deregistration, because the agent no longer has the "
                     "definition; register the service again: service=%.*s",
                     SLICE_ARGS(entry->key.id));
        }
    }
    reg_commit(node->options.store);
}

uint64_t local_undo_expire(struct local_node *node)
{
    struct local_table *table = &node->table;
    undo_update_clock(node);
    const bool expires = node->ready && node->offline_since_ms == 0;
    while (!list_empty(&table->retained)) {
        struct local_entry *oldest =
            container_of(table->retained.next, struct local_entry, in_retained);
        /* The records of the last process expire together. A disconnected agent may have missed an
         * undo, so it keeps them all. */
        const uint64_t until_ms =
            expires ? MAX(oldest->retained_until_ms, node->started_ms + REG_AGENT_UNDO_MS)
                    : UINT64_MAX;
        if (undo_now_ms(node) < until_ms && table->retained_size <= RETAINED_SIZE_MAX) {
            return expires ? until_ms + node->offline_ms : UINT64_MAX;
        }
        local_entry_set_retained(table, oldest, slice_of(NULL, 0));
        local_mark_unsaved(node, oldest);
    }
    return UINT64_MAX;
}
