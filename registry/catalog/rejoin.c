/* The state is three sets of expiring rows, so that many instances cannot evict a maintenance:
 *
 *     node ID, service ID -> u64 CreateIndex, u64 fingerprint
 *     node ID, check ID   -> a maintenance check that was removed with its node, or offline
 *     node ID, check ID   -> a maintenance check that the catalog API deleted with its instance */
#include "registry/catalog/rejoin.h"

#include "base/hash.h"
#include "base/vector.h"
#include "registry/catalog/agent_marks.h"
#include "registry/catalog/commands.h"
#include "registry/catalog/handover.h"
#include "registry/catalog/maintenance.h"
#include "registry/catalog/write/rows.h"
#include "registry/gc/expiring_rows.h"
#include "registry/query/members.h"
#include "registry/routes/route_publish.h"

#define REJOIN_RETENTION_NS ((int64_t)30 * 24 * 3600 * 1000000000)

enum {
    REJOIN_SCAN_MAX = 4096,   /* instances or checks of one node */
    REJOIN_REASON_MAX = 4096, /* bytes; a longer reason is truncated */
    REJOIN_EXPIRED_AT_ONCE = 64
};

static const struct expiring_set rejoin_indexes = {"rejoin-index", 262144, REJOIN_RETENTION_NS};
static const struct expiring_set rejoin_checks = {"rejoin-check", 65536, REJOIN_RETENTION_NS};
static const struct expiring_set rejoin_deleted = {"rejoin-deleted", 65536, REJOIN_RETENTION_NS};

/* Collects rows, because a scan must not write. */
struct rejoin_scan {
    struct reg *r;
    struct buf rows; /* the ID and the value of each */
    unsigned visited;
};

static uint64_t rejoin_fingerprint(const struct reg_service *service)
{
    return hash64(hash64(route_published(service), service->name), service->meta.raw);
}

static bool rejoin_visit_service(void *arg, const struct reg_service *service)
{
    struct rejoin_scan *scan = arg;
    /* If the catalog API deletes the node, a plain instance returns as a new one, as in Consul. */
    const bool is_new = scan->r->command_type == REG_CMD_TXN &&
                        reg_list_count(service->meta) == 0 && route_published(service) == 0;
    if (reg_origin_is_agent(service->origin) && !is_new) {
        buf_put_bytes(&scan->rows, service->id);
        buf_put_u32(&scan->rows, 2 * sizeof(uint64_t));
        buf_put_u64(&scan->rows, service->create_index);
        buf_put_u64(&scan->rows, rejoin_fingerprint(service));
    }
    return ++scan->visited < REJOIN_SCAN_MAX;
}

static bool rejoin_visit_check(void *arg, const struct reg_check *check)
{
    struct rejoin_scan *scan = arg;
    if (reg_is_maintenance(check)) {
        struct buf record = BUF_INIT;
        struct reg_check saved = *check;
        saved.notes.len = MIN(saved.notes.len, (size_t)REJOIN_REASON_MAX);
        saved.output.len = MIN(saved.output.len, (size_t)REJOIN_REASON_MAX);
        reg_check_encode(&record, &saved);
        buf_put_bytes(&scan->rows, check->check_id);
        buf_put_bytes(&scan->rows, buf_slice(&record));
        scan->rows.failed |= !buf_ok(&record);
        buf_fini(&record);
    }
    return slice_starts(check->check_id, SLICE_LIT("_")) && ++scan->visited < REJOIN_SCAN_MAX;
}

/* Writes and frees the rows of @scan. */
static void rejoin_write(struct rejoin_scan *scan,
                         const struct expiring_set *set,
                         struct slice node_id)
{
    stored_must(buf_ok(&scan->rows) ? 0 : E_NOMEM, "state of a client agent");
    for (struct rd in = rd_of(buf_slice(&scan->rows));
         rd_left(&in) > 0 && txn_goes_on(scan->r, STEPS_DELETE);) {
        struct key room;
        const struct slice key = expiring_key(&room, set, node_id, rd_bytes(&in));
        expiring_put(scan->r, set, key, rd_bytes(&in));
    }
    buf_fini(&scan->rows);
}

void rejoin_save(struct reg *r, const struct reg_node *node)
{
    if (node->id.len == 0 || !handover_is_client_node(r, node->name)) {
        return;
    }
    struct rejoin_scan services = {.r = r};
    struct rejoin_scan checks = {.r = r};
    rows_each_service(r, node->name, SLICE_LIT(""), rejoin_visit_service, &services);
    if (r->feature_version < FEATURE_SAVED_CHECKS) {
        rows_each_check(r, node->name, SLICE_LIT("_"), rejoin_visit_check, &checks);
    }
    rejoin_write(&services, &rejoin_indexes, node->id);
    rejoin_write(&checks, &rejoin_checks, node->id);
}

/* Moves the value of a row to @out. Returns false if there is no such row. */
static bool rejoin_take(struct reg *r,
                        const struct expiring_set *set,
                        struct slice node_name,
                        struct slice id,
                        struct buf *out)
{
    struct reg_node node;
    struct key key;
    struct expiring_row row;
    if (!rows_find_node(r, node_name, &node) ||
        !expiring_find(r->tx, expiring_key(&key, set, node.id, id), &row)) {
        return false;
    }
    buf_add_slice(out, row.value);
    stored_must(buf_ok(out) ? 0 : E_NOMEM, "state of a client agent");
    expiring_delete(r, set, key_slice(&key));
    return true;
}

static bool rejoin_is_from_agent(const struct reg_service *service)
{
    return service->origin == REG_ORIGIN_AGENT || service->origin == REG_ORIGIN_FILE;
}

bool rejoin_awaits(struct reg *r, const struct reg_service *service)
{
    struct reg_node node;
    struct key key;
    struct expiring_row row;
    return rejoin_is_from_agent(service) && rows_find_node(r, service->node, &node) &&
           expiring_find(r->tx, expiring_key(&key, &rejoin_indexes, node.id, service->id), &row);
}

uint64_t rejoin_take_index(struct reg *r, const struct reg_service *service)
{
    struct buf value = BUF_INIT;
    if (!rejoin_is_from_agent(service) ||
        !rejoin_take(r, &rejoin_indexes, service->node, service->id, &value)) {
        return r->state.index;
    }
    struct rd in = rd_of(buf_slice(&value));
    const uint64_t saved = rd_u64(&in);
    const bool unchanged = rd_u64(&in) == rejoin_fingerprint(service);
    buf_fini(&value);
    return unchanged ? saved : r->state.index;
}

/* Restores the check @id, unless it has expired or would replace a check. */
static void rejoin_restore_check(struct reg *r,
                                 const struct expiring_set *set,
                                 struct slice node,
                                 struct slice id,
                                 struct slice service_id)
{
    struct buf record = BUF_INIT;
    struct reg_check check;
    if (rejoin_take(r, set, node, id, &record)) {
        const bool exists = rows_find_check(r, node, id, &check);
        stored_must(reg_check_decode(buf_slice(&record), &check), "check");
        const bool gets_own_slot = reg_maintenance_period(&check).len > 0;
        if ((!exists || gets_own_slot) && slice_eq(check.service_id, service_id) &&
            !reg_maintenance_has_expired(&check, age_entry_time(r))) {
            struct reg_result unused = {.ok = true};
            apply_register(
                r, &(struct reg_register){.node.name = node, .checks = &check, .n_checks = 1},
                &unused);
        }
    }
    buf_fini(&record);
}

/* Calls @visit with each ID that a maintenance check of an instance can have. */
static void rejoin_each_maintenance_id(
    struct reg *r,
    struct slice node,
    struct slice service_id,
    void (*visit)(struct reg *r, struct slice node, struct slice id, struct slice service_id))
{
    struct buf id = BUF_INIT;
    for (unsigned slot = 0; slot < REG_MAINTENANCE_SLOTS; slot++) {
        visit(r, node, reg_maintenance_id(&id, service_id, slot), service_id);
    }
    visit(r, node, reg_host_maintenance_id(&id, service_id), service_id);
    buf_fini(&id);
}

static void rejoin_save_check(struct reg *r,
                              const struct expiring_set *set,
                              const struct reg_check *check)
{
    struct reg_node node;
    struct rejoin_scan scan = {.r = r};
    (void)rejoin_visit_check(&scan, check); /* no scan continues */
    stored_must(rows_find_node(r, check->node, &node) ? 0 : E_CORRUPT, "node of a check");
    rejoin_write(&scan, set, node.id);
}

static void rejoin_save_deleted(struct reg *r,
                                struct slice node,
                                struct slice id,
                                struct slice service_id)
{
    struct reg_check check;
    if (rows_find_check(r, node, id, &check) && slice_eq(check.service_id, service_id)) {
        rejoin_save_check(r, &rejoin_deleted, &check);
    }
}

static void rejoin_save_unseen(struct reg *r,
                               struct slice node,
                               struct slice id,
                               struct slice service_id)
{
    struct reg_check check;
    if (rows_find_check(r, node, id, &check) && slice_eq(check.service_id, service_id) &&
        reg_is_operator_maintenance(&check)) {
        rejoin_save_check(r, &rejoin_checks, &check);
    }
}

static void rejoin_restore_with_node(struct reg *r,
                                     struct slice node,
                                     struct slice id,
                                     struct slice service_id)
{
    rejoin_restore_check(r, &rejoin_checks, node, id, service_id);
}

static void rejoin_restore_deleted(struct reg *r,
                                   struct slice node,
                                   struct slice id,
                                   struct slice service_id)
{
    rejoin_restore_check(r, &rejoin_deleted, node, id, service_id);
}

static void rejoin_discard_deleted(struct reg *r,
                                   struct slice node,
                                   struct slice id,
                                   struct slice service_id)
{
    struct buf record = BUF_INIT;
    (void)service_id;
    (void)rejoin_take(r, &rejoin_deleted, node, id, &record); /* there is rarely a row */
    buf_fini(&record);
}

void rejoin_save_instance(struct reg *r, struct slice node, struct slice service_id)
{
    struct reg_service service;
    if (r->feature_version < FEATURE_SAVED_CHECKS && service_id.len > 0 &&
        rows_find_service(r, node, service_id, &service) && rejoin_is_from_agent(&service) &&
        handover_is_client_node(r, node)) {
        rejoin_each_maintenance_id(r, node, service_id, rejoin_save_deleted);
    }
}

void rejoin_save_maintenance(struct reg *r, struct slice node, struct slice service_id)
{
    if (r->feature_version < FEATURE_SAVED_CHECKS && handover_is_client_node(r, node)) {
        rejoin_each_maintenance_id(r, node, service_id, rejoin_save_unseen);
    }
}

void rejoin_restore_maintenance(struct reg *r, const struct reg_register *c)
{
    const bool has_instance =
        (c->flags & REG_REG_SERVICE) != 0 && rejoin_is_from_agent(&c->service);
    if (has_instance) {
        const bool is_kept = (c->flags & REG_REG_KEPT_BY_AGENT) != 0;
        rejoin_each_maintenance_id(r, c->node.name, c->service.id,
                                   is_kept ? rejoin_restore_deleted : rejoin_discard_deleted);
    }
    if (r->command_type != REG_CMD_REGISTER) {
        return;
    }
    if (c->n_checks > 0 && c->checks[0].origin == REG_ORIGIN_SYSTEM) { /* serfHealth */
        rejoin_restore_with_node(r, c->node.name, SLICE_LIT("_node_maintenance"), SLICE_LIT(""));
    }
    if (has_instance) {
        rejoin_each_maintenance_id(r, c->node.name, c->service.id, rejoin_restore_with_node);
    }
}

void rejoin_expire(struct reg *r)
{
    expiring_collect(r, &rejoin_indexes, REJOIN_EXPIRED_AT_ONCE);
    expiring_collect(r, &rejoin_checks, REJOIN_EXPIRED_AT_ONCE);
    expiring_collect(r, &rejoin_deleted, REJOIN_EXPIRED_AT_ONCE);
}
