/* Changed entries are appended to the local state, so a write costs as much as its changes. When
 * the appended bytes exceed the snapshot, and after a failed write, the file is replaced. */
#include "cluster/client/local_parts.h"

#include "base/log/log.h"
#include "cluster/client/local_state.h"
#include "registry/cache/cache.h"
#include "registry/cache/rebooted_check.h"
#include "registry/machine/commands.h"

enum {
    APPENDED_MIN = 256 * 1024, /* bytes that may be appended to a small snapshot */
    WRITE_RETRY_MS = 5000,     /* after a failed write, if no proposal needs one */
    WRITE_SLOW_MS = 1000       /* statuses do not wait for a write that takes longer */
};

/* ---- marks ---- */

void local_mark_unsaved(struct local_node *node, struct local_entry *entry)
{
    if (list_empty(&entry->unsaved)) {
        list_push(&node->journal.unsaved, &entry->unsaved);
    }
}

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
    if (node_result_is_old(entry, rebooted ? UINT64_MAX : options->downtime_ms)) {
        node_reset_check(node, entry);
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
    list_init(&node->journal.unsaved);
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
    node->journal.needs_sync = true;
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
    reg_decoded_free(node->decoded);
    if (node->reader != NULL) {
        reg_reader_close(node->reader);
    }
    free(node);
}

/* ---- writes ---- */

static bool journal_is_due(const struct local_journal *journal, uint64_t now_ms)
{
    if (journal->busy) {
        return false;
    }
    if (journal->failing) {
        return journal->needs_sync || now_ms >= journal->started_ms + WRITE_RETRY_MS;
    }
    return journal->needs_snapshot || journal->needs_sync || !list_empty(&journal->unsaved);
}

static void journal_encode(struct local_node *node, struct local_write *out)
{
    struct local_journal *journal = &node->journal;
    if (!journal->needs_snapshot) {
        local_state_encode_changes(&out->bytes, &journal->unsaved);
        journal->appended_size += out->bytes.len;
        if (journal->appended_size <= MAX(journal->snapshot_size, (size_t)APPENDED_MIN)) {
            return;
        }
        buf_reset(&out->bytes);
    }
    const struct local_state_header header = {.boot_id = node->options.boot_id,
                                              .node_id = node->options.node_id,
                                              .node = node->options.node,
                                              .feature_version = journal->feature_version,
                                              .clean = node->stopping};
    local_state_encode_snapshot(&out->bytes, &header, &node->table);
    out->replace = true;
    journal->snapshot_size = out->bytes.len;
    journal->appended_size = 0;
}

bool local_node_next_write(struct local_node *node, uint64_t now_ms, struct local_write *out)
{
    struct local_journal *journal = &node->journal;
    if (!journal_is_due(journal, now_ms)) {
        return false;
    }
    *out = (struct local_write){.bytes = BUF_INIT, .sync = journal->needs_sync};
    journal_encode(node, out);
    (void)local_buf_content(&out->bytes); /* checks the allocations */
    struct list *link;
    while ((link = list_pop(&journal->unsaved)) != NULL) {
        local_table_release(&node->table, container_of(link, struct local_entry, unsaved));
    }
    journal->busy = true;
    journal->started = node->sequence;
    journal->started_ms = now_ms;
    journal->needs_sync = false;
    journal->needs_snapshot = false;
    return true;
}

void local_node_written(struct local_node *node)
{
    node->journal.written = node->journal.started;
    list_splice(&node->queue, &node->unwritten);
}

void local_node_saved(struct local_node *node, int status, const struct errmsg *e)
{
    struct local_journal *journal = &node->journal;
    if (status != 0) {
        local_requests_fail_write(node, e->text);
        journal->needs_snapshot = true;
    }
    if (status != 0 && !journal->failing) {
        log_error(LOCAL_LOG,
                  "Cannot save the local state; registrations and deregistrations fail until the "
                  "data directory is writable: error=\"%s\"",
                  e->text);
    } else if (status == 0 && journal->failing) {
        log_info(LOCAL_LOG, "The local state can be saved again");
    }
    local_node_written(node);
    journal->failing = status != 0;
    journal->finished = journal->started;
    journal->busy = false;
}

static bool journal_is_slow(const struct local_node *node)
{
    return node->journal.busy && node->now_ms >= node->journal.started_ms + WRITE_SLOW_MS;
}

bool local_awaits_write(const struct local_node *node, uint64_t sequence, bool is_status)
{
    return sequence > node->journal.written &&
           !(is_status && (node->journal.failing || journal_is_slow(node)));
}

/* Returns the next time at which the state of the writes changes by itself, or UINT64_MAX. */
static uint64_t journal_deadline(const struct local_node *node)
{
    const struct local_journal *journal = &node->journal;
    if (journal->busy) {
        return journal_is_slow(node) ? UINT64_MAX : journal->started_ms + WRITE_SLOW_MS;
    }
    if (journal->failing && !journal_is_due(journal, node->now_ms)) {
        return journal->started_ms + WRITE_RETRY_MS;
    }
    return list_empty(&node->unwritten) ? UINT64_MAX : node->now_ms + WRITE_SLOW_MS;
}

/* ---- steps ---- */

/* Rewrites the file when the cluster has finalized an upgrade. An empty cache has no version. */
static void journal_follow_version(struct local_journal *journal, uint8_t version)
{
    if (version != 0 &&
        feature_file_version(version) != feature_file_version(journal->feature_version)) {
        journal->feature_version = version;
        journal->needs_snapshot = true;
        journal->needs_sync = true;
    }
}

uint64_t local_node_step(struct local_node *node, uint64_t now_ms)
{
    node->now_ms = now_ms;
    node->started_ms = node->started_ms != 0 ? node->started_ms : now_ms;
    if (journal_is_slow(node)) {
        list_splice(&node->queue, &node->unwritten);
    }
    journal_follow_version(&node->journal, reg_feature_version(node->options.store));
    const uint64_t late_ms = local_catalog_step(node);
    local_undo_restore(node);
    const uint64_t retry_ms = local_exchange_step(node);
    const uint64_t expiry_ms = local_undo_expire(node);
    const uint64_t reply_ms = local_requests_step(node);
    const uint64_t write_ms = journal_deadline(node);
    if (node->adopted_index != 0) {
        reg_cache_announce_local(node->options.store, node->adopted_index);
        node->adopted_index = 0;
    }
    reg_reader_sync(node->reader); /* discards the notifications of our own commits */
    const uint64_t due_ms = MIN(MIN(late_ms, retry_ms), MIN(reply_ms, write_ms));
    return MIN(due_ms, expiry_ms);
}

size_t local_node_unsynced(const struct local_node *node)
{
    return node->unsynced;
}

bool local_node_has_saved_entries(const struct local_node *node)
{
    return node->table.size > 0 && !node->journal.failing;
}
