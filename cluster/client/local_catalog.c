/* The updates of the local node fill the remote records of the entries. An update queues only the
 * entries that it changes. All entries are queued on a new connection and in a new epoch. */
#include "cluster/client/local_parts.h"

#include "registry/query/members.h"

enum { ENTRIES_MAX = 250000 }; /* further records of the catalog without an entry are ignored */

bool local_catalog_is_usable(const struct local_node *node)
{
    return node->connected && node->has_leader && node->has_view && node->has_node;
}

/* Queues all entries, and ends their backoff. */
static void catalog_queue_all(struct local_node *node)
{
    for (struct list *at = node->table.entries.next; at != &node->table.entries; at = at->next) {
        struct local_entry *entry = container_of(at, struct local_entry, link);
        entry->retry = (struct local_retry){0};
        entry->status_retry = (struct local_retry){0};
        local_mark_queued(node, entry);
    }
}

/* ---- the connection ---- */

void local_node_connect(struct local_node *node, const uint8_t cluster[AGENT_CLUSTER_ID])
{
    local_node_disconnect(node);
    node->connected = !node->stopping;
    memcpy(node->view.epoch.cluster, cluster, AGENT_CLUSTER_ID);
}

void local_node_disconnect(struct local_node *node)
{
    local_exchange_abandon(node);
    node->connected = false;
    node->has_view = false;
    node->ready = false;
    node->results_sent = false;
    node->late_until_ms = 0;
}

void local_node_set_leader(struct local_node *node, bool has_leader)
{
    if (has_leader != node->has_leader) {
        node->has_leader = has_leader;
        node->late_until_ms = 0;
        node->delayed_until_ms = 0;
    }
}

void local_node_tokens_changed(struct local_node *node)
{
    node->delayed_until_ms = 0;
    node->tokens.due_ms = 0;
}

bool local_node_ready(const struct local_node *node)
{
    return node->ready;
}

/* ---- updates ---- */

/* Returns the entry for a record of the catalog, or NULL if the record needs none. */
static struct local_entry *catalog_entry(struct local_node *node,
                                         enum local_kind kind,
                                         struct slice id,
                                         bool removed)
{
    return removed || node->table.count >= ENTRIES_MAX ? local_table_find(&node->table, kind, id)
                                                       : local_table_get(&node->table, kind, id);
}

/* If the catalog binds a check to another service, the deregistration of that service removes it.
 * That must not look like a remote deregistration. */
static void catalog_note_binding(struct local_node *node,
                                 struct local_entry *entry,
                                 struct slice service_id)
{
    if (entry->record.len > 0 && !entry->pending &&
        !slice_eq(local_check_of(entry->record).service_id, service_id)) {
        entry->pending = true;
        local_mark_unsaved(node, entry);
    }
}

/* A record whose index has decreased between two connections has lost writes, so the agent must
 * not adopt it. After a start the last index is unknown, and the agent keeps its own status.
 * A check that was never synchronized, such as an imported one, may have no result of its own. */
static void catalog_note_index(struct local_node *node, struct local_entry *entry, uint64_t index)
{
    const bool decreased = index < entry->remote_modify_index;
    const bool restarted = entry->remote_modify_index == 0 && entry->synced_epoch.node_index != 0;
    if (!node->has_view && entry->record.len > 0 && (decreased || restarted)) {
        entry->pending |= decreased;
        entry->status_pending |= entry->key.kind == LOCAL_CHECK;
        local_mark_unsaved(node, entry);
    }
    entry->remote_modify_index = index;
}

/* An instance that this agent has never sent, such as an imported one, was in the catalog before
 * the agent. Like Consul's agent at its start, the agent keeps the tags that may have been
 * overridden. */
static void catalog_inherit_tags(struct local_node *node,
                                 struct local_entry *entry,
                                 const struct reg_service *remote)
{
    if (node->has_view || entry->record.len == 0 || entry->synced_epoch.node_index != 0 ||
        entry->late_definition) {
        return;
    }
    struct reg_service local = local_service_of(entry->record);
    struct buf record = BUF_INIT;
    if (local.enable_tag_override && remote->enable_tag_override) {
        local.tags = remote->tags;
        local_service_encode(&record, &local);
        local_records_replace(node, entry, local_buf_content(&record));
    }
    buf_fini(&record);
}

static void catalog_apply_record(struct local_node *node, const struct reg_update_item *item)
{
    const bool is_service = item->type == REG_ITEM_SERVICE;
    struct local_entry *entry =
        is_service ? catalog_entry(node, LOCAL_SERVICE, item->service.id, item->removed)
                   : catalog_entry(node, LOCAL_CHECK, item->check.check_id, item->removed);
    if (entry == NULL) {
        return;
    }
    struct buf record = BUF_INIT;
    if (!item->removed && is_service) {
        local_service_encode(&record, &item->service);
        entry->remote_create_index = item->service.create_index;
        catalog_inherit_tags(node, entry, &item->service);
        catalog_note_index(node, entry, item->service.modify_index);
    } else if (!item->removed) {
        local_check_encode(&record, &item->check);
        entry->remote_create_index = item->check.create_index;
        catalog_note_index(node, entry, item->check.modify_index);
        entry->remote_since = reg_since_of(&item->check);
        catalog_note_binding(node, entry, item->check.service_id);
    }
    local_bytes_set(&entry->remote, local_buf_content(&record));
    entry->removed_offline = entry->record.len == 0 && (entry->removed_offline || !node->has_view);
    buf_fini(&record);
    local_mark_queued(node, entry);
}

static void catalog_set_marks(struct local_node *node, struct slice encoded)
{
    struct reg_mark mark;
    struct rd in = rd_of(encoded);
    hash_map_clear(&node->view.marks[REG_MARK_DEREGISTERED]);
    hash_map_clear(&node->view.marks[REG_MARK_RESTORED]);
    for (size_t n = 0; n < ENTRIES_MAX && reg_marks_next(&in, &mark); n++) {
        (void)hash_map_put(&node->view.marks[mark.action], mark.entry, mark.index); /* it is new */
    }
    node->has_new_marks = true;
}

static void catalog_apply_item(struct local_node *node, const struct reg_update_item *item)
{
    if (item->type == REG_ITEM_NODE) {
        node->has_node = !item->removed && slice_ieq(item->node.id, node->options.node_id);
        node->view.epoch.node_index = item->removed ? 0 : item->node.create_index;
    } else if (item->type == REG_ITEM_SERVICE || item->type == REG_ITEM_CHECK) {
        catalog_apply_record(node, item);
    } else if (item->extra.type == REG_EXTRA_MARKS && node->has_node) {
        catalog_set_marks(node, item->extra.body);
    }
}

static void catalog_clear(struct local_node *node)
{
    for (struct list *at = node->table.entries.next; at != &node->table.entries; at = at->next) {
        struct local_entry *entry = container_of(at, struct local_entry, link);
        local_bytes_set(&entry->remote, slice_of(NULL, 0));
    }
    catalog_set_marks(node, slice_of(NULL, 0));
    node->has_node = false;
}

void local_node_on_update(struct local_node *node, const struct reg_update *update)
{
    const bool complete = update->status == REG_UPDATE_COMPLETE;
    if (update->status == REG_UPDATE_DENIED) {
        node->has_view = false;
    }
    if (!node->connected || (!complete && !node->has_view)) {
        return;
    }
    const struct local_epoch previous = node->view.epoch;
    if (complete) {
        catalog_clear(node);
    }
    struct reg_update_item item;
    for (struct rd items = rd_of(update->items); reg_update_next(&items, &item);) {
        catalog_apply_item(node, &item);
    }
    node->has_view = true;
    node->view.index = update->store_index;
    node->view.epoch.restored_index = update->restored_index;
    if (complete || !local_epoch_same(&previous, &node->view.epoch)) {
        catalog_queue_all(node);
        node->calls_until_ready = 2 * (node->table.count / AGENT_COMMANDS_MAX + 2);
    }
}

/* ---- commands with an unknown outcome ---- */

void local_catalog_expect_late(struct local_node *node, struct local_entry *entry, bool is_status)
{
    entry->late_status |= is_status;
    entry->late_definition |= !is_status;
    local_mark_unsaved(node, entry);
    node->has_late = true;
    node->late_until_ms = 0;
}

static void catalog_end_late_period(struct local_node *node)
{
    for (struct list *at = node->table.entries.next; at != &node->table.entries; at = at->next) {
        struct local_entry *entry = container_of(at, struct local_entry, link);
        if (entry->late_definition || entry->late_status) {
            entry->late_definition = false;
            entry->late_status = false;
            local_mark_unsaved(node, entry);
            local_mark_queued(node, entry);
        }
    }
    node->has_late = false;
}

/* Returns true if the effect of a late command may have arrived and has not been compared yet. */
static bool catalog_has_uncompared(const struct local_node *node)
{
    return node->call.active || !list_empty(&node->queue) || !list_empty(&node->unwritten);
}

uint64_t local_catalog_step(struct local_node *node)
{
    if (!node->has_late || !local_catalog_is_usable(node)) {
        node->late_until_ms = 0;
        return UINT64_MAX;
    }
    if (node->late_until_ms == 0) {
        node->late_until_ms = node->now_ms + LOCAL_LATE_MS;
    }
    if (node->now_ms < node->late_until_ms) {
        return node->late_until_ms;
    }
    if (catalog_has_uncompared(node)) {
        return node->now_ms + LOCAL_RESPONSE_MS;
    }
    catalog_end_late_period(node);
    return UINT64_MAX;
}
