/* The state is three sets of expiring rows:
 *
 *     node name, service ID -> node ID, encoded checks
 *     address, service ID   -> an empty ID, encoded checks
 *     node ID               -> node name, by which a renamed node finds its rows
 *
 * Each element of the first two values is written with buf_put_bytes(). */
#include "registry/catalog/saved_checks.h"

#include <sys/param.h>

#include "base/net/host.h"
#include "registry/catalog/agent_marks.h"
#include "registry/catalog/commands.h"
#include "registry/catalog/handover.h"
#include "registry/catalog/maintenance.h"
#include "registry/catalog/restore_pending.h"
#include "registry/catalog/shared_id.h"
#include "registry/catalog/write/addresses.h"
#include "registry/core/index.h"
#include "registry/core/reader_state.h"
#include "registry/gc/expiring_rows.h"
#include "registry/query/rows.h"

#define SAVED_RETENTION_NS ((int64_t)30 * 24 * 3600 * 1000000000)

enum {
    SAVED_ROWS_MAX = 65536,       /* in each set; the oldest row is evicted */
    SAVED_ROW_SIZE_MAX = 98304,   /* bytes; further checks of the target are not saved */
    SAVED_TEXT_MAX = 4096,        /* bytes; longer notes and outputs are truncated */
    SAVED_SCAN_MAX = 65536,       /* checks of one node or instance */
    SAVED_NODE_CHECKS_MAX = 4096, /* from the catalog API; each one rewrites its row */
    SAVED_EXPIRED_AT_ONCE = 64
};

static const struct expiring_set saved_by_node = {"saved-node", SAVED_ROWS_MAX, SAVED_RETENTION_NS};
static const struct expiring_set saved_by_host = {"saved-host", SAVED_ROWS_MAX, SAVED_RETENTION_NS};
static const struct expiring_set saved_names = {"saved-name", SAVED_ROWS_MAX, SAVED_RETENTION_NS};

/* A copy of a row. Without a stored row, it has no checks. */
struct saved_row {
    const struct expiring_set *set;
    struct key key;
    struct buf storage;
    struct slice node_id;
    struct rd checks;
};

/* ---- rows ---- */

struct reg_scope reg_scope_of(const struct reg_service *instance)
{
    const bool is_host = instance->origin == REG_ORIGIN_CLUSTER && instance->address.len > 0;
    return (struct reg_scope){is_host, is_host ? host_of(instance->address) : instance->node};
}

static bool saved_is_enabled(const struct reg *r)
{
    return r->feature_version >= FEATURE_SAVED_CHECKS && r->cache == NULL;
}

static const struct expiring_set *saved_set_of(struct reg_scope scope)
{
    return scope.is_host ? &saved_by_host : &saved_by_node;
}

/* Builds the key of a row. With an empty @id, it is also the prefix of the rows of @scope. */
static struct slice saved_key(struct key *key, struct reg_scope scope, struct slice id)
{
    uint8_t ip[IP_MAX];
    const size_t ip_size = scope.is_host ? reg_ip_parse(scope.name, ip) : 0;
    key_reset(key);
    key_id(key, slice_str(saved_set_of(scope)->name));
    if (ip_size > 0) {
        key_id(key, slice_of((const char *)ip, ip_size));
    } else {
        key_name(key, scope.name);
    }
    if (scope.name.len > 0) {
        key_id(key, id);
    }
    return key_slice(key);
}

/* Returns false if there is no row. The caller frees @row->storage in either case. */
static bool saved_row_read(struct reg *r,
                           struct reg_scope scope,
                           struct slice id,
                           struct saved_row *row)
{
    struct expiring_row stored;
    *row = (struct saved_row){.set = saved_set_of(scope)};
    if (!expiring_find(r->tx, saved_key(&row->key, scope, id), &stored)) {
        return false;
    }
    buf_add_slice(&row->storage, stored.value);
    stored_must(buf_ok(&row->storage) ? 0 : E_NOMEM, "saved checks");
    row->checks = rd_of(buf_slice(&row->storage));
    row->node_id = rd_bytes(&row->checks);
    return true;
}

static bool saved_next(struct rd *checks, struct reg_check *out)
{
    if (rd_left(checks) == 0) {
        return false;
    }
    stored_must(reg_check_decode(rd_bytes(checks), out), "saved check");
    return true;
}

static void saved_append(struct buf *checks, const struct reg_check *check)
{
    struct buf record = BUF_INIT;
    reg_check_encode(&record, check);
    buf_put_bytes(checks, buf_slice(&record));
    stored_must(buf_ok(&record) && buf_ok(checks) ? 0 : E_NOMEM, "saved checks");
    buf_fini(&record);
}

/* Replaces the checks of @row, or deletes it if @checks is empty. It frees @checks. */
static void saved_row_write(struct reg *r, const struct saved_row *row, struct buf *checks)
{
    struct buf value = BUF_INIT;
    buf_put_bytes(&value, row->node_id);
    buf_add_slice(&value, buf_slice(checks));
    stored_must(buf_ok(&value) ? 0 : E_NOMEM, "saved checks");
    if (checks->len > 0) {
        expiring_put(r, row->set, key_slice(&row->key), buf_slice(&value));
    } else {
        expiring_delete(r, row->set, key_slice(&row->key));
    }
    buf_fini(&value);
    buf_fini(checks);
}

static void saved_each(struct tx *tx, struct reg_scope scope, reg_saved_check_fn *visit, void *arg)
{
    struct key storage;
    struct slice key;
    struct slice stored;
    struct reg_check check;
    const struct slice prefix = saved_key(&storage, scope, SLICE_LIT(""));
    void *cursor = tx_cursor(tx, T_META);
    bool more = tx_seek(cursor, prefix, &key, &stored);
    while (more && slice_starts(key, prefix)) {
        struct rd checks = rd_of(expiring_decode(stored).value);
        (void)rd_bytes(&checks); /* the node ID */
        while (more && saved_next(&checks, &check)) {
            more = visit(arg, scope.is_host, &check);
        }
        more = more && tx_next(cursor, &key, &stored);
    }
    tx_cursor_free(cursor);
}

void reg_saved_checks_each(struct reg_reader *rd,
                           struct reg_scope scope,
                           reg_saved_check_fn *visit,
                           void *arg)
{
    saved_each(rd->tx, scope, visit, arg);
}

bool reg_saved_checks_exist(struct reg_reader *rd, const struct reg_service *instance, bool of_host)
{
    struct key key;
    struct expiring_row row;
    struct reg_check check;
    const struct reg_scope scope = reg_scope_of(instance);
    const struct slice id =
        of_host ? SLICE_LIT("") : shared_id_plain(instance->id, instance->address);
    if ((of_host && !scope.is_host) || !expiring_find(rd->tx, saved_key(&key, scope, id), &row)) {
        return false;
    }
    struct rd checks = rd_of(row.value);
    bool found = of_host;
    (void)rd_bytes(&checks); /* the node ID */
    while (!found && saved_next(&checks, &check)) {
        found = slice_ieq(check.service_name, instance->name);
    }
    return found;
}

static bool saved_collect(void *arg, bool is_host, const struct reg_check *check)
{
    (void)is_host;
    saved_append(arg, check);
    return true;
}

/* ---- saving ---- */

/* Adds @check to the row of @scope and @id, in place of an earlier copy. */
static void saved_add(struct reg *r,
                      struct reg_scope scope,
                      struct slice id,
                      struct slice node_id,
                      struct reg_check check)
{
    struct saved_row row;
    struct reg_check other;
    struct buf checks = BUF_INIT;
    (void)saved_row_read(r, scope, id, &row); /* a missing row has no checks */
    while (saved_next(&row.checks, &other)) {
        if (!slice_eq(other.check_id, check.check_id) ||
            !slice_ieq(other.service_name, check.service_name)) {
            saved_append(&checks, &other);
        }
    }
    check.node = scope.name;
    check.service_id = id;
    check.notes.len = MIN(check.notes.len, (size_t)SAVED_TEXT_MAX);
    check.output.len = MIN(check.output.len, (size_t)SAVED_TEXT_MAX);
    check.service_tags.raw = check.since = slice_of(NULL, 0);
    if (checks.len < SAVED_ROW_SIZE_MAX) {
        saved_append(&checks, &check);
    }
    row.node_id = node_id;
    saved_row_write(r, &row, &checks);
    buf_fini(&row.storage);
}

static bool saved_is_period(const struct reg_check *check, bool by_owner)
{
    return reg_is_operator_maintenance(check) && check->probe.kind == REG_PROBE_NONE &&
           (!by_owner || reg_maintenance_period(check).len > 0 || reg_is_host_maintenance(check));
}

/* Saves the check @id of @node under the scope of its target. */
static void saved_add_check(struct reg *r, const struct reg_node *node, struct slice id)
{
    struct buf check_record = BUF_INIT;
    struct buf instance_record = BUF_INIT;
    struct reg_check check;
    struct reg_service instance = {.node = node->name};
    stored_must(rows_keep_check(r, node->name, id, &check_record, &check) ? 0 : E_CORRUPT, "check");
    if (check.service_id.len == 0 ||
        rows_keep_service(r, node->name, check.service_id, &instance_record, &instance)) {
        const struct reg_scope scope = reg_scope_of(&instance);
        check.service_name = instance.name;
        saved_add(r, scope, shared_id_plain(instance.id, instance.address),
                  scope.is_host ? SLICE_LIT("") : node->id, check);
    }
    buf_fini(&instance_record);
    buf_fini(&check_record);
}

/* Saves the checks @ids of @node, and frees the list. */
static void saved_add_checks(struct reg *r, const struct reg_node *node, struct buf *ids)
{
    struct key key;
    stored_must(buf_ok(ids) ? 0 : E_NOMEM, "list of checks");
    for (struct rd in = rd_of(buf_slice(ids)); rd_left(&in) > 0 && txn_goes_on(r, STEPS_DELETE);) {
        saved_add_check(r, node, rd_bytes(&in));
    }
    if (ids->len > 0 && node->id.len > 0) {
        expiring_put(r, &saved_names, expiring_key(&key, &saved_names, node->id, SLICE_LIT("")),
                     node->name);
    }
    buf_fini(ids);
}

struct saved_scan {
    bool by_owner;
    unsigned visited;
    unsigned n_catalog_checks;
    struct buf ids;
};

static bool saved_visit_period(void *arg, const struct reg_check *check)
{
    struct saved_scan *scan = arg;
    if (!slice_starts(check->check_id, SLICE_LIT("_"))) {
        return false;
    }
    if (saved_is_period(check, scan->by_owner)) {
        buf_put_bytes(&scan->ids, check->check_id);
    }
    return ++scan->visited < SAVED_SCAN_MAX;
}

static bool saved_visit_catalog_check(void *arg, const struct reg_check *check)
{
    struct saved_scan *scan = arg;
    if (check->origin == REG_ORIGIN_CATALOG && !reg_is_maintenance(check) &&
        !reg_check_is_placeholder(check)) {
        buf_put_bytes(&scan->ids, check->check_id);
        scan->n_catalog_checks++;
    }
    return ++scan->visited < SAVED_SCAN_MAX && scan->n_catalog_checks < SAVED_NODE_CHECKS_MAX;
}

void saved_checks_add_node(struct reg *r, const struct reg_node *node)
{
    if (!saved_is_enabled(r)) {
        return;
    }
    const bool is_client = handover_is_client_node(r, node->name);
    struct saved_scan scan = {.by_owner = !is_client && !rows_node_is_server(r, node->name)};
    rows_each_check(r, node->name, SLICE_LIT("_"), saved_visit_period, &scan);
    if (is_client && r->command_type != REG_CMD_TXN) { /* the catalog API means to delete them */
        scan.visited = 0;
        rows_each_check(r, node->name, SLICE_LIT(""), saved_visit_catalog_check, &scan);
    }
    saved_add_checks(r, node, &scan.ids);
}

void saved_checks_add_instance(struct reg *r, const struct reg_service *instance, bool by_owner)
{
    if (!saved_is_enabled(r)) {
        return;
    }
    struct buf ids = BUF_INIT;
    struct buf periods = BUF_INIT;
    struct buf node_record = BUF_INIT;
    struct reg_check check;
    struct reg_node node;
    rows_first_instance_check_ids(r, instance, REG_CHECKS_MAX, &ids);
    for (struct rd in = rd_of(buf_slice(&ids)); rd_left(&in) > 0;) {
        const struct slice id = rd_bytes(&in);
        if (slice_starts(id, SLICE_LIT("_")) && rows_find_check(r, instance->node, id, &check) &&
            saved_is_period(&check, by_owner)) {
            buf_put_bytes(&periods, id);
        }
    }
    if (periods.len > 0 && rows_keep_node(r, instance->node, &node_record, &node)) {
        saved_add_checks(r, &node, &periods);
    }
    buf_fini(&node_record);
    buf_fini(&periods);
    buf_fini(&ids);
}

/* Returns true if @existing makes the period @added unnecessary. */
static bool saved_is_covered(struct reg *r,
                             const struct reg_check *added,
                             const struct reg_check *existing)
{
    const struct reg_now now = age_entry_time(r);
    return reg_is_operator_maintenance(existing) &&
           !reg_maintenance_ends_before(reg_maintenance_end_ns(existing, now),
                                        reg_maintenance_end_ns(added, now));
}

void saved_checks_add_host(struct reg *r, const struct reg_check *check)
{
    const struct reg_scope scope = {true, check->node};
    struct saved_row row;
    struct reg_check existing;
    if (!saved_row_read(r, scope, SLICE_LIT(""), &row) || !saved_next(&row.checks, &existing) ||
        !saved_is_covered(r, check, &existing)) {
        saved_add(r, scope, SLICE_LIT(""), SLICE_LIT(""), *check);
    }
    buf_fini(&row.storage);
}

/* ---- restoring ---- */

static bool saved_has_slot(const struct reg_check *check)
{
    return check->service_id.len > 0 && reg_maintenance_period(check).len > 0;
}

/* Registers @check for the target @service_id on @node, unless it is unnecessary. */
static void saved_register(struct reg *r,
                           struct slice node,
                           struct slice service_id,
                           struct reg_check check)
{
    struct buf id = BUF_INIT;
    struct reg_check existing;
    const bool has_slot = saved_has_slot(&check);
    if (reg_is_host_maintenance(&check)) {
        check.check_id = reg_host_maintenance_id(&id, service_id);
    } else if (service_id.len > 0 && reg_is_maintenance(&check)) {
        check.check_id = reg_maintenance_id(&id, service_id, 0); /* Fabio knows only this ID */
    }
    if (has_slot && handover_is_client_node(r, node)) {
        check.origin = REG_ORIGIN_CATALOG; /* the agent would remove a check that it lacks */
    }
    check.service_id = service_id;
    /* A period with its own ID and the agent API's period get different slots. */
    const bool is_needed =
        has_slot || !rows_find_check(r, node, check.check_id, &existing) ||
        (reg_is_maintenance(&check) && slice_eq(existing.service_id, service_id) &&
         (saved_has_slot(&existing) || !saved_is_covered(r, &check, &existing)));
    if (is_needed && !reg_maintenance_has_expired(&check, age_entry_time(r))) {
        catalog_register_checks(
            r, &(struct reg_register){.node.name = node, .checks = &check, .n_checks = 1});
    }
    buf_fini(&id);
}

/* Restores the row of @target, which is a node if its ID is empty. The checks of another service
 * stay saved, and another host with the node's name inherits only the maintenance. */
static void saved_restore_row(struct reg *r, const struct reg_service *target)
{
    struct saved_row row;
    struct reg_check check;
    struct reg_node node;
    struct buf remaining = BUF_INIT;
    if (!saved_row_read(r, reg_scope_of(target), shared_id_plain(target->id, target->address),
                        &row)) {
        return;
    }
    const bool is_same_host =
        rows_find_node(r, target->node, &node) && slice_ieq(node.id, row.node_id);
    while (saved_next(&row.checks, &check)) {
        if (!slice_ieq(check.service_name, target->name)) {
            saved_append(&remaining, &check);
        } else if (is_same_host || reg_is_maintenance(&check)) {
            saved_register(r, target->node, target->id, check);
        }
    }
    saved_row_write(r, &row, &remaining);
    buf_fini(&row.storage);
}

void saved_checks_restore_instance(struct reg *r, struct slice node, struct slice id)
{
    struct buf record = BUF_INIT;
    struct reg_service instance;
    if (!saved_is_enabled(r) || !rows_keep_service(r, node, id, &record, &instance)) {
        return;
    }
    saved_restore_row(r, &instance);
    const struct reg_scope scope = reg_scope_of(&instance);
    struct saved_row host;
    struct reg_check check;
    if (scope.is_host && saved_row_read(r, scope, SLICE_LIT(""), &host)) {
        if (saved_next(&host.checks, &check) &&
            !reg_maintenance_has_expired(&check, age_entry_time(r))) {
            saved_register(r, instance.node, instance.id, check);
            expiring_put(r, host.set, key_slice(&host.key), buf_slice(&host.storage));
        }
        buf_fini(&host.storage);
    }
    buf_fini(&record);
}

/* Moves the rows of @node from its former name, if it has had another one. */
static void saved_follow_rename(struct reg *r, const struct reg_node *node)
{
    struct key key;
    struct expiring_row name;
    struct reg_check check;
    struct buf checks = BUF_INIT;
    if (!expiring_find(r->tx, expiring_key(&key, &saved_names, node->id, SLICE_LIT("")), &name) ||
        slice_ieq(name.value, node->name)) {
        return;
    }
    saved_each(r->tx, (struct reg_scope){false, name.value}, saved_collect, &checks);
    for (struct rd in = rd_of(buf_slice(&checks)); saved_next(&in, &check);) {
        const struct reg_scope former = {false, check.node};
        struct saved_row row;
        if (saved_row_read(r, former, check.service_id, &row) && slice_ieq(row.node_id, node->id)) {
            for (struct reg_check moved; saved_next(&row.checks, &moved);) {
                saved_add(r, (struct reg_scope){false, node->name}, moved.service_id, node->id,
                          moved);
            }
            expiring_delete(r, row.set, key_slice(&row.key));
        }
        buf_fini(&row.storage);
    }
    expiring_put(r, &saved_names, key_slice(&key), node->name);
    buf_fini(&checks);
}

void saved_checks_restore_node(struct reg *r, struct slice name)
{
    struct buf record = BUF_INIT;
    struct reg_node node;
    if (saved_is_enabled(r) && rows_keep_node(r, name, &record, &node)) {
        saved_follow_rename(r, &node);
        saved_restore_row(r, &(struct reg_service){.node = node.name});
    }
    buf_fini(&record);
}

/* ---- ending ---- */

void saved_checks_end(struct reg *r, struct reg_scope scope, const struct reg_check *ended)
{
    struct saved_row row;
    struct reg_check check;
    struct buf remaining = BUF_INIT;
    if (!saved_is_enabled(r) || !saved_row_read(r, scope, ended->service_id, &row)) {
        return;
    }
    while (saved_next(&row.checks, &check)) {
        const bool is_selected =
            ended->check_id.len == 0 || (slice_eq(check.check_id, ended->check_id) &&
                                         slice_eq(check.definition, ended->definition));
        if (!is_selected || !slice_ieq(check.service_name, ended->service_name)) {
            saved_append(&remaining, &check);
        } else if (row.node_id.len > 0 && reg_origin_is_agent(check.origin)) {
            agent_marks_add_check(r, row.node_id, check.check_id); /* its agent has a copy */
        }
    }
    saved_row_write(r, &row, &remaining);
    buf_fini(&row.storage);
    if (!scope.is_host) {
        index_touch(r, REG_W_NODE, scope.name); /* for registry/cache/export.c */
    }
}

void saved_checks_end_host(struct reg *r, struct slice address)
{
    const struct reg_scope scope = {true, address};
    struct buf checks = BUF_INIT;
    struct reg_check check;
    saved_each(r->tx, scope, saved_collect, &checks);
    for (struct rd in = rd_of(buf_slice(&checks)); saved_next(&in, &check);) {
        if (reg_is_host_maintenance(&check)) {
            saved_checks_end(r, scope, &check);
        }
    }
    buf_fini(&checks);
}

void saved_checks_expire(struct reg *r)
{
    if (saved_is_enabled(r)) {
        expiring_collect(r, &saved_by_node, SAVED_EXPIRED_AT_ONCE);
        expiring_collect(r, &saved_by_host, SAVED_EXPIRED_AT_ONCE);
        expiring_collect(r, &saved_names, SAVED_EXPIRED_AT_ONCE);
    }
}
