/* Changed entries are appended to the local state, so a write costs as much as its changes. When
 * the appended bytes exceed the snapshot, and after a failed write, the file is replaced.
 *
 * Ordinary writes leave LOCAL_RESERVE bytes allocated beyond the end of the file. If one fails for
 * lack of space, registrations by API are reverted, and its urgent changes are appended in that
 * reserve. The append has all unsaved entries, because their rows can depend on each other. */
#include "cluster/client/local_parts.h"

#include "base/log/log.h"
#include "cluster/client/local_state.h"
#include "registry/machine/commands.h"

enum {
    APPENDED_MIN = 256 * 1024, /* bytes that may be appended to a small snapshot */
    WRITE_RETRY_MS = 5000,     /* after a failed write, if no proposal needs one */
    WRITE_SLOW_MS = 1000       /* statuses do not wait for a write that takes longer */
};

/* The bytes of the reserve that a write of each urgency must leave. */
static const size_t journal_reserve_left[] = {
    [LOCAL_NOT_URGENT] = LOCAL_RESERVE,
    [LOCAL_URGENT_RENEWAL] = (size_t)LOCAL_RESERVE / 4 * 3,
    [LOCAL_URGENT_STATUS] = LOCAL_RESERVE / 2,
    [LOCAL_URGENT_REMOVAL] = 0};

void local_mark_unsaved(struct local_node *node, struct local_entry *entry)
{
    if (list_empty(&entry->unsaved) || entry->in_write) {
        list_remove(&entry->unsaved);
        list_push(&node->journal.unsaved, &entry->unsaved);
        entry->in_write = false;
    }
}

void local_allow_reserve(struct local_node *node, enum local_urgency urgency)
{
    node->journal.urgency = MAX(node->journal.urgency, urgency);
}

void local_mark_urgent(struct local_node *node, enum local_urgency urgency)
{
    local_allow_reserve(node, urgency);
    node->journal.needs_sync = true;
}

static bool journal_is_due(const struct local_journal *journal, uint64_t now_ms)
{
    if (journal->busy) {
        return false;
    }
    if (journal->failing) {
        const bool has_renewal = journal->urgency == LOCAL_URGENT_RENEWAL && journal->can_append;
        return journal->needs_sync || journal->urgency > LOCAL_URGENT_RENEWAL || has_renewal ||
               now_ms >= journal->ordinary_ms + WRITE_RETRY_MS;
    }
    return journal->needs_snapshot || journal->needs_sync || !list_empty(&journal->unsaved);
}

static void journal_encode(struct local_node *node, struct local_write *out)
{
    struct local_journal *journal = &node->journal;
    struct local_state_header header = {.boot_id = node->options.boot_id,
                                        .node_id = node->options.node_id,
                                        .node = node->options.node,
                                        .feature_version = journal->feature_version,
                                        .clean = node->stopping,
                                        .wall_offset_ms = node->wall_offset_ms};
    if (!journal->needs_snapshot || journal->uses_reserve) {
        local_state_encode_changes(&out->bytes, &header, &journal->unsaved);
        journal->appended_size += out->bytes.len;
        if (journal->uses_reserve ||
            journal->appended_size <= MAX(journal->snapshot_size, (size_t)APPENDED_MIN)) {
            return;
        }
        buf_reset(&out->bytes);
    }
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
    journal->uses_reserve = journal->failing && journal->can_append &&
                            journal->urgency != LOCAL_NOT_URGENT && !journal->has_registration;
    *out = (struct local_write){
        .bytes = BUF_INIT, .sync = journal->needs_sync, .reserve = LOCAL_RESERVE};
    if (journal->uses_reserve) {
        out->reserve = journal_reserve_left[journal->urgency];
    } else {
        journal->ordinary_ms = now_ms;
    }
    journal_encode(node, out);
    (void)local_buf_content(&out->bytes); /* checks the allocations */
    for (struct list *at = journal->unsaved.next; at != &journal->unsaved; at = at->next) {
        container_of(at, struct local_entry, unsaved)->in_write = true;
    }
    list_splice(&journal->writing, &journal->unsaved);
    journal->busy = true;
    journal->started = node->sequence;
    journal->started_ms = now_ms;
    journal->started_urgency = journal->urgency;
    journal->urgency = LOCAL_NOT_URGENT;
    journal->has_registration = false;
    journal->needs_sync = false;
    journal->needs_snapshot &= journal->uses_reserve;
    return true;
}

void local_node_written(struct local_node *node)
{
    node->journal.written = node->journal.started;
    list_splice(&node->queue, &node->unwritten);
}

/* Releases the entries of a successful write. */
static void journal_on_success(struct local_node *node)
{
    struct local_journal *journal = &node->journal;
    for (struct list *at = journal->unsaved.next; at != &journal->unsaved; at = at->next) {
        /* The write may have included an earlier state of this entry. */
        container_of(at, struct local_entry, unsaved)->in_file = true;
    }
    for (struct list *link; (link = list_pop(&journal->writing)) != NULL;) {
        struct local_entry *entry = container_of(link, struct local_entry, unsaved);
        entry->in_write = false;
        entry->in_file = true;
        local_table_release(&node->table, entry);
    }
    journal->can_append = true;
    if (journal->failing && !journal->uses_reserve) {
        log_info(LOCAL_LOG, "The local state can be saved again");
        journal->failing = false;
        journal->logged_loss = false;
    }
}

/* Keeps the entries of a failed write for an append. Reverted registrations of new entries are
 * dropped, because their number has no limit. */
static void journal_keep_unsaved(struct local_node *node)
{
    struct local_journal *journal = &node->journal;
    list_splice(&journal->writing, &journal->unsaved);
    for (struct list *link; (link = list_pop(&journal->writing)) != NULL;) {
        struct local_entry *entry = container_of(link, struct local_entry, unsaved);
        entry->in_write = false;
        if (journal->can_append && (entry->in_file || entry->record.len > 0 || entry->pending)) {
            list_push(&journal->unsaved, link);
        } else {
            entry->in_file |= entry->record.len > 0; /* the next snapshot has it */
            local_table_release(&node->table, entry);
        }
    }
}

static void journal_on_failure(struct local_node *node, int status, const struct errmsg *e)
{
    struct local_journal *journal = &node->journal;
    const bool is_urgent = journal->started_urgency != LOCAL_NOT_URGENT;
    journal->can_append &= status == E_FULL;
    const bool is_repeated = is_urgent && journal->can_append && !journal->uses_reserve;
    local_requests_fail_write(node, e->text, is_repeated);
    journal_keep_unsaved(node);
    journal->needs_snapshot = true;
    if (!journal->failing) {
        log_error(LOCAL_LOG,
                  "Cannot save the local state; registrations fail until the data directory is "
                  "writable: error=\"%s\"",
                  e->text);
    }
    journal->failing = true;
    if (is_repeated) {
        local_mark_urgent(node, journal->started_urgency);
    } else if (journal->started_urgency > LOCAL_URGENT_RENEWAL && !journal->logged_loss) {
        journal->logged_loss = true;
        log_error(LOCAL_LOG,
                  "Deregistrations, maintenance and failed checks apply, but are not saved. A "
                  "restart can undo them until the data directory is writable: error=\"%s\"",
                  e->text);
    }
}

void local_node_saved(struct local_node *node, int status, const struct errmsg *e)
{
    struct local_journal *journal = &node->journal;
    if (status == 0) {
        journal_on_success(node);
    } else {
        journal_on_failure(node, status, e);
    }
    local_node_written(node);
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

uint64_t local_journal_deadline(const struct local_node *node)
{
    const struct local_journal *journal = &node->journal;
    if (journal->busy) {
        return journal_is_slow(node) ? UINT64_MAX : journal->started_ms + WRITE_SLOW_MS;
    }
    if (journal->failing && !journal_is_due(journal, node->now_ms)) {
        return journal->ordinary_ms + WRITE_RETRY_MS;
    }
    return list_empty(&node->unwritten) ? UINT64_MAX : node->now_ms + WRITE_SLOW_MS;
}

/* Rewrites the file when the cluster has finalized an upgrade. An empty cache has no version. */
static void journal_follow_version(struct local_journal *journal, uint8_t version)
{
    if (version != 0 && version != journal->feature_version) {
        journal->feature_version = version;
        journal->needs_snapshot = true;
        journal->needs_sync = true;
    }
}

void local_journal_step(struct local_node *node)
{
    if (journal_is_slow(node)) {
        list_splice(&node->queue, &node->unwritten);
    }
    journal_follow_version(&node->journal, reg_feature_version(node->options.store));
}
