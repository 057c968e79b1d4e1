/* A proposal is applied by the cache, which has the servers' rules, and its records are then read
 * back. All other changes start at an entry, whose record is written to the cache as it is. */
#include "cluster/client/local_parts.h"

#include "base/log/log.h"
#include "registry/cache/cache.h"
#include "registry/cache/rejected.h"
#include "registry/catalog/maintenance.h"
#include "registry/machine/commands.h"
#include "registry/query/query.h"

void local_records_read(struct local_node *node, const struct local_entry *entry, struct buf *out)
{
    struct reg_service service;
    struct reg_check check;
    reg_read_begin(node->reader);
    if (entry->key.kind == LOCAL_SERVICE) {
        if (reg_service_find(node->reader, node->options.node, entry->key.id, &service) &&
            local_origin_is_ours(service.origin)) {
            local_service_encode(out, &service);
        }
    } else if (reg_check_find(node->reader, node->options.node, entry->key.id, &check) &&
               local_origin_is_ours(check.origin)) {
        local_check_encode(out, &check);
    }
    reg_read_end(node->reader);
}

bool local_records_is_foreign(struct local_node *node, struct local_key key)
{
    struct reg_service service;
    struct reg_check check;
    reg_read_begin(node->reader);
    const bool foreign =
        key.kind == LOCAL_SERVICE
            ? reg_service_find(node->reader, node->options.node, key.id, &service) &&
                  service.origin == REG_ORIGIN_CATALOG
            : reg_check_find(node->reader, node->options.node, key.id, &check) &&
                  check.origin == REG_ORIGIN_CATALOG;
    reg_read_end(node->reader);
    return foreign;
}

void local_records_set_rejected(struct local_node *node, struct local_entry *entry, bool rejected)
{
    const struct slice accepted = local_slice(entry->remote);
    if (rejected || entry->rejected) {
        reg_cache_set_rejected(node->options.store, entry->key.kind == LOCAL_SERVICE, entry->key.id,
                               rejected ? &accepted : NULL);
        entry->rejected = rejected;
    }
}

/* Applies @command to the cache, and frees it. */
static int records_apply(struct local_node *node, struct buf *command, struct errmsg *e)
{
    struct reg_result result;
    int rc = reg_command_validate(node->decoded, local_buf_content(command), e);
    if (rc == 0) {
        reg_cache_apply_local(node->options.store, buf_slice(command), &result);
        rc = result.status != 0 ? err_set(e, result.status, "%s", result.text) : 0;
    }
    buf_fini(command);
    return rc;
}

static int records_remove(struct local_node *node, struct local_key key, struct errmsg *e)
{
    struct buf command = BUF_INIT;
    struct reg_deregister removal = {.node = node->options.node};
    if (key.kind == LOCAL_SERVICE) {
        removal.service_id = key.id;
    } else {
        removal.check_id = key.id;
    }
    reg_command_deregister(&command, &removal);
    return records_apply(node, &command, e);
}

static int records_write(struct local_node *node, const struct local_entry *entry, struct errmsg *e)
{
    struct buf command = BUF_INIT;
    struct reg_check check;
    struct reg_register registration = {.node.name = node->options.node};
    if (entry->key.kind == LOCAL_SERVICE) {
        registration.flags = REG_REG_SERVICE;
        registration.service = local_service_of(entry->record);
    } else {
        check = local_check_of(entry->record);
        registration.checks = &check;
        registration.n_checks = 1;
    }
    reg_command_register(&command, &registration);
    return records_apply(node, &command, e);
}

/* Removes the entries of the checks of a service that has been removed. */
static void records_drop_checks(struct local_node *node, struct local_entry *service)
{
    while (!list_empty(&service->checks)) {
        struct local_entry *check = container_of(service->checks.next, struct local_entry, sibling);
        (void)local_entry_set(&node->table, check, slice_of(NULL, 0), local_slice(check->token));
        check->pending = false;
        local_mark_changed(node, check);
    }
}

/* Repeats the last update of @entry, which the cache received before it had the local record. */
static void records_adopt_indexes(struct local_node *node, const struct local_entry *entry)
{
    char since[REG_SINCE_SIZE];
    struct reg_update_item item = {.type = REG_ITEM_SERVICE};
    if (entry->key.kind == LOCAL_SERVICE) {
        item.service = local_service_of(entry->remote);
        item.service.node = node->options.node;
        item.service.create_index = entry->remote_create_index;
        item.service.modify_index = entry->remote_modify_index;
    } else {
        item.type = REG_ITEM_CHECK;
        item.check = local_check_of(entry->remote);
        item.check.node = node->options.node;
        item.check.create_index = entry->remote_create_index;
        item.check.modify_index = entry->remote_modify_index;
        reg_since_set(&item.check, entry->remote_since, since);
    }
    reg_cache_adopt_indexes(node->options.store, &item);
}

void local_records_restore_period(struct local_node *node, const struct local_entry *check)
{
    if (check->remote.len == 0) {
        return;
    }
    const struct reg_check remote = local_check_of(check->remote);
    if (remote.origin == REG_ORIGIN_CATALOG && reg_maintenance_period(&remote).len > 0) {
        records_adopt_indexes(node, check);
    }
}

void local_records_restore_checks(struct local_node *node, const struct local_entry *service)
{
    if (service->key.kind != LOCAL_SERVICE || service->remote.len == 0 ||
        !local_origin_is_ours(local_entry_origin(service, service->remote))) {
        return;
    }
    for (struct list *at = node->table.entries.next; at != &node->table.entries; at = at->next) {
        const struct local_entry *entry = container_of(at, struct local_entry, link);
        if (entry->key.kind != LOCAL_CHECK || entry->record.len > 0 || entry->remote.len == 0 ||
            entry->pending) {
            continue;
        }
        const struct reg_check remote = local_check_of(entry->remote);
        if (remote.origin == REG_ORIGIN_CATALOG && slice_eq(remote.service_id, service->key.id)) {
            records_adopt_indexes(node, entry);
        }
    }
}

static void records_note_adoption(struct local_node *node, const struct local_entry *entry)
{
    const uint64_t known = entry->remote.len > 0
                               ? entry->remote_modify_index
                               : local_diff_mark(entry, &node->view, REG_MARK_DEREGISTERED);
    const uint64_t index = MAX(known, 1);
    node->adopted_index = node->adopted_index == 0 ? index : MIN(node->adopted_index, index);
}

static void records_update_cache(struct local_node *node, struct local_entry *entry)
{
    struct errmsg why;
    const bool present = entry->record.len > 0;
    if (!present) {
        records_drop_checks(node, entry);
        local_tokens_forget(entry);
    }
    local_mark_changed(node, entry);
    if ((present ? records_write(node, entry, &why) : records_remove(node, entry->key, &why)) !=
        0) {
        log_error(LOCAL_LOG,
                  "Cannot update the cache; fix the cause and restart the agent: %s=%.*s "
                  "error=\"%s\"",
                  local_entry_noun(entry), SLICE_ARGS(entry->key.id), why.text);
    } else if (present && entry->remote.len > 0) {
        records_adopt_indexes(node, entry);
    }
    records_note_adoption(node, entry);
}

void local_records_replace(struct local_node *node, struct local_entry *entry, struct slice record)
{
    const bool returns = entry->record.len == 0 && record.len > 0;
    if (!local_entry_set(&node->table, entry, record, local_slice(entry->token))) {
        /* The service of this check has been removed in the meantime. */
        (void)local_entry_set(&node->table, entry, slice_of(NULL, 0), local_slice(entry->token));
    }
    records_update_cache(node, entry);
    if (returns) {
        local_records_restore_checks(node, entry);
    }
}

void local_records_recreate(struct local_node *node, struct local_entry *entry)
{
    (void)records_remove(node, entry->key, NULL); /* the write reports a broken cache */
    records_update_cache(node, entry);
}

/* ---- the start ---- */

/* Appends the key of a cached record to @keys if it is ours and has no local entry. */
static void records_note_obsolete(const struct local_node *node,
                                  struct local_key key,
                                  uint8_t origin,
                                  struct buf *keys)
{
    const struct local_entry *entry = local_table_find(&node->table, key.kind, key.id);
    if (local_origin_is_ours(origin) && (entry == NULL || entry->record.len == 0)) {
        buf_put_u8(keys, (uint8_t)key.kind);
        buf_put_bytes(keys, key.id);
    }
}

static void records_list_obsolete(struct local_node *node, struct buf *keys)
{
    struct reg_iter it;
    struct reg_service service;
    struct reg_check check;
    reg_read_begin(node->reader);
    reg_node_services(node->reader, &it, node->options.node);
    while (reg_node_services_next(&it, &service)) {
        records_note_obsolete(node, (struct local_key){LOCAL_SERVICE, service.id}, service.origin,
                              keys);
    }
    reg_iter_end(&it);
    reg_node_checks(node->reader, &it, node->options.node);
    while (reg_checks_next(&it, &check)) {
        records_note_obsolete(node, (struct local_key){LOCAL_CHECK, check.check_id}, check.origin,
                              keys);
    }
    reg_iter_end(&it);
    reg_read_end(node->reader);
}

static int records_remove_obsolete(struct local_node *node, struct errmsg *e)
{
    struct buf keys = BUF_INIT;
    int rc = 0;
    records_list_obsolete(node, &keys);
    for (struct rd in = rd_of(local_buf_content(&keys)); rc == 0 && rd_left(&in) > 0;) {
        struct local_key key = {.kind = rd_u8(&in) == LOCAL_CHECK ? LOCAL_CHECK : LOCAL_SERVICE};
        key.id = rd_bytes(&in);
        rc = records_remove(node, key, e);
    }
    buf_fini(&keys);
    return rc;
}

static int records_write_all(struct local_node *node, enum local_kind kind, struct errmsg *e)
{
    for (struct list *at = node->table.entries.next; at != &node->table.entries; at = at->next) {
        const struct local_entry *entry = container_of(at, struct local_entry, link);
        if (entry->key.kind != kind || entry->record.len == 0) {
            continue;
        }
        const int rc = records_write(node, entry, e);
        if (rc != 0) {
            err_prefix(e, "cannot restore the %s \"%.*s\"", local_entry_noun(entry),
                       SLICE_ARGS(entry->key.id));
            return rc;
        }
    }
    return 0;
}

int local_records_rebuild(struct local_node *node, struct errmsg *e)
{
    int rc = records_remove_obsolete(node, e);
    reg_cache_clear_rejected(node->options.store);
    if (rc == 0) {
        rc = records_write_all(node, LOCAL_SERVICE, e);
    }
    if (rc == 0) {
        rc = records_write_all(node, LOCAL_CHECK, e);
    }
    reg_commit(node->options.store);
    return rc;
}
