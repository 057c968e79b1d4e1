/* The start decides which of the loaded statuses are still valid. */
#include "cluster/client/local_parts.h"

#include "base/log/log.h"
#include "cluster/client/local_state.h"
#include "registry/cache/cache.h"
#include "registry/cache/rebooted_check.h"
#include "registry/machine/commands.h"

/* ---- marks ---- */

void local_mark_unsynced(struct local_node *node, struct local_entry *entry, bool unsynced)
{
    node->unsynced -= entry->unsynced;
    entry->unsynced = unsynced;
    node->unsynced += entry->unsynced;
}

void local_mark_queued(struct local_node *node, struct local_entry *entry)
{
    list_remove(&entry->queued);
    list_push(&node->queue, &entry->queued);
}

void local_mark_changed(struct local_node *node, struct local_entry *entry)
{
    local_mark_unsaved(node, entry);
    local_mark_unsynced(node, entry, entry->record.len > 0 || entry->pending);
    local_mark_queued(node, entry);
}

/* ---- start and stop ---- */

static bool node_result_is_old(const struct local_entry *entry, uint64_t downtime_ms)
{
    if (entry->key.kind != LOCAL_CHECK || entry->record.len == 0) {
        return false;
    }
    const struct reg_probe probe = local_check_of(entry->record).probe;
    const int64_t ttl_ms = probe.kind == REG_PROBE_TTL ? probe.ttl_ns / 1000000 : 0;
    return probe.kind != REG_PROBE_NONE && /* maintenance is a setting, not a result */
           downtime_ms > (uint64_t)MAX(ttl_ms, (int64_t)LOCAL_RESTART_MS);
}

static void node_reset_check(struct local_node *node, struct local_entry *entry)
{
    struct reg_check check = local_check_of(entry->record);
    struct buf record = BUF_INIT;
    check.status = SLICE_LIT("critical");
    check.output = SLICE_LIT(REG_REBOOTED_OUTPUT);
    local_check_encode(&record, &check);
    (void)local_entry_set(&node->table, entry, local_buf_content(&record),
                          local_slice(entry->token)); /* its service is unchanged */
    buf_fini(&record);
    entry->status_pending = true;
    local_mark_unsaved(node, entry);
}

/* Adapts a loaded entry to the way in which the last process ended. */
static void node_resume_entry(struct local_node *node,
                              struct local_entry *entry,
                              const struct local_state_header *header)
{
    const struct local_node_options *options = &node->options;
    const bool rebooted = options->boot_id.len == 0 || !slice_eq(header->boot_id, options->boot_id);
    const bool same_node =
        slice_eq(header->node_id, options->node_id) && slice_eq(header->node, options->node);
    const bool present = entry->record.len > 0;
    if (!header->clean) { /* these changes may have been in flight */
        entry->late_definition |= entry->pending;
        entry->late_status |= entry->status_pending;
    }
    node->has_late |= entry->late_definition || entry->late_status;
    /* A start counts as a reload, which undoes the remote deregistration of a file's entry. */
    if (!same_node || (present && local_entry_origin(entry, entry->record) == REG_ORIGIN_FILE)) {
        entry->synced_index = 0;
    }
    if (!(rebooted && local_ttl_resume_after_reboot(node, entry)) &&
        node_result_is_old(entry, rebooted ? UINT64_MAX : options->downtime_ms)) {
        node_reset_check(node, entry);
    }
    if (!rebooted) {
        local_ttl_resume_after_restart(node, entry);
    }
    local_mark_unsynced(node, entry, entry->pending || entry->status_pending);
}

static int node_load(struct local_node *node, struct slice file, struct errmsg *e)
{
    struct local_state_header header;
    size_t ignored;
    const int rc = local_state_decode(file, node->options.boot_id, &header, &node->table, &ignored);
    if (rc != 0) {
        return err_set(e, rc, "%s", err_text(rc));
    }
    node->journal.feature_version = header.feature_version;
    node->journal.can_append = ignored == 0;
    node->has_late = !header.clean;
    if (ignored > 0) {
        log_warn(LOCAL_LOG, "Ignored an incomplete write at the end of the local state: bytes=%zu",
                 ignored);
    }
    for (struct list *at = node->table.entries.next; at != &node->table.entries; at = at->next) {
        node_resume_entry(node, container_of(at, struct local_entry, link), &header);
    }
    return 0;
}

static int node_open(struct local_node *node, const struct slice *file, struct errmsg *e)
{
    int rc = reg_reader_open(node->options.store, NULL, NULL, &node->reader);
    if (rc != 0) {
        return err_set(e, rc, "cannot open a store reader: %s", err_text(rc));
    }
    node->decoded = reg_decoded_new();
    if (node->decoded == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    rc = file != NULL ? node_load(node, *file, e) : 0;
    return rc != 0 ? rc : local_records_rebuild(node, e);
}

int local_node_new(struct local_node **out,
                   const struct local_node_options *options,
                   const struct slice *file,
                   struct errmsg *e)
{
    struct local_node *node = local_allocate(sizeof *node);
    node->options = *options;
    node->journal.needs_snapshot = true; /* it records this boot, and clears `clean` */
    node->delayed_until_ms = UINT64_MAX;
    local_table_init(&node->table);
    node->table.acl = options->acl;
    list_init(&node->journal.unsaved);
    list_init(&node->journal.writing);
    list_init(&node->requests);
    list_init(&node->queue);
    list_init(&node->unwritten);
    list_init(&node->delayed);
    const int rc = node_open(node, file, e);
    if (rc != 0) {
        local_node_free(node);
        return rc;
    }
    *out = node;
    return 0;
}

void local_node_resume(struct local_node *node, uint64_t paused_ms)
{
    log_warn(LOCAL_LOG,
             "The agent was paused; outdated checks are critical until their next result: "
             "paused_ms=%llu",
             (unsigned long long)paused_ms);
    for (struct list *at = node->table.entries.next; at != &node->table.entries; at = at->next) {
        struct local_entry *entry = container_of(at, struct local_entry, link);
        if (node_result_is_old(entry, paused_ms)) {
            node_reset_check(node, entry);
            entry->status_sequence = ++node->sequence;
            local_records_recreate(node, entry);
        }
    }
    reg_commit(node->options.store);
}

void local_node_stop(struct local_node *node)
{
    local_node_disconnect(node);
    node->stopping = true;
    node->journal.needs_snapshot = true;
    local_mark_urgent(node, LOCAL_URGENT_STATUS); /* the next process should have the statuses */
}

void local_node_free(struct local_node *node)
{
    if (node == NULL) {
        return;
    }
    local_requests_cancel(node);
    local_table_fini(&node->table);
    vector_fini(&node->call.sent);
    hash_map_fini(&node->view.marks[REG_MARK_DEREGISTERED]);
    hash_map_fini(&node->view.marks[REG_MARK_RESTORED]);
    hash_map_fini(&node->ttls_left);
    reg_decoded_free(node->decoded);
    if (node->reader != NULL) {
        reg_reader_close(node->reader);
    }
    free(node);
}

/* ---- steps ---- */

uint64_t local_node_step(struct local_node *node, uint64_t now_ms)
{
    node->now_ms = now_ms;
    node->started_ms = node->started_ms != 0 ? node->started_ms : now_ms;
    local_journal_step(node);
    const uint64_t late_ms = local_catalog_step(node);
    local_undo_restore(node);
    const uint64_t retry_ms = local_exchange_step(node);
    const uint64_t tokens_ms = local_tokens_step(node);
    const uint64_t expiry_ms = local_undo_expire(node);
    const uint64_t reply_ms = local_requests_step(node);
    const uint64_t write_ms = local_journal_deadline(node);
    if (node->adopted_index != 0) {
        if (reg_cache_announce_local(node->options.store, node->adopted_index)) {
            local_exchange_reserve_index(node);
        }
        node->adopted_index = 0;
    }
    reg_reader_sync(node->reader); /* discards the notifications of our own commits */
    const uint64_t due_ms = MIN(MIN(late_ms, retry_ms), MIN(reply_ms, write_ms));
    return MIN(due_ms, MIN(tokens_ms, expiry_ms));
}

size_t local_node_unsynced(const struct local_node *node)
{
    return node->unsynced;
}

bool local_node_has_saved_entries(const struct local_node *node)
{
    return node->table.size > 0 && !node->journal.failing;
}
