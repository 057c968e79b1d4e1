/* Each record that a command writes or deletes is compared once with the stored one. In a
 * transaction only the last operation on a record counts. */
#include "registry/machine/growth.h"

#include "registry/catalog/maintenance.h"
#include "registry/machine/command_table.h"
#include "registry/machine/command_type.h"
#include "registry/prepared/prepared.h"
#include "registry/routes/route_split.h"

enum {
    ROW_OVERHEAD = 128,  /* bytes for the key and the index rows of a record */
    TREE_ROWS_MAX = 4096 /* keys that are read to measure the recursive deletes of one command */
};

struct estimate {
    struct reg_reader *rd;
    struct growth *out;
    struct buf record; /* scratch space for encoding */
    unsigned tree_rows;
    bool failed; /* out of memory */
};

/* Returns the size of the record in the scratch buffer, and empties the buffer. */
static uint64_t take_size(struct estimate *e)
{
    const uint64_t size = e->record.len + ROW_OVERHEAD;
    e->failed = e->failed || !buf_ok(&e->record);
    buf_reset(&e->record);
    return size;
}

/* Counts a record that changes from @before to @after bytes; 0 means absent. */
static void growth_count(struct estimate *e, uint64_t before, uint64_t after)
{
    if (after <= before) {
        e->out->freed += before - after;
    } else {
        e->out->added += after - before;
    }
}

static bool grows_little(uint64_t before, uint64_t after)
{
    return after > before && after - before <= GROWTH_SMALL;
}

/* Counts a session or a locked key. Small growth is charged to the reserve. */
static void count_lock(struct estimate *e, uint64_t before, uint64_t after)
{
    if (grows_little(before, after)) {
        e->out->locks += after - before;
    } else {
        growth_count(e, before, after);
    }
}

/* ---- keys ---- */

static uint64_t key_size(struct slice key, struct slice value)
{
    return ROW_OVERHEAD + key.len + value.len;
}

static bool kv_sets(const struct reg_kv_op *op)
{
    return op->verb == REG_KV_SET || op->verb == REG_KV_CAS;
}

static bool kv_deletes(const struct reg_kv_op *op)
{
    return op->verb == REG_KV_DELETE || op->verb == REG_KV_DELETE_CAS;
}

static void count_tree(struct estimate *e, struct slice prefix)
{
    struct reg_iter it;
    struct reg_kv kv;
    reg_kvs(e->rd, &it, prefix, slice_of(NULL, 0));
    while (e->tree_rows < TREE_ROWS_MAX && reg_kvs_next(&it, &kv)) {
        e->tree_rows++;
        e->out->freed += key_size(kv.key, kv.value);
    }
    reg_iter_end(&it);
}

/* Returns true for the keys that a rollback writes: the split of a service, and the reports in
 * which gateways confirm it. The existing services and reports limit their number. */
static bool growth_is_rollback_key(struct estimate *e, struct slice key, bool exists)
{
    struct slice service;
    struct reg_iter it;
    struct reg_service instance;
    if (!route_split_is_key(key, &service)) {
        return exists && slice_starts(key, SLICE_LIT(GATEWAY_PREFIX));
    }
    reg_instances(e->rd, &it, service);
    const bool has_instance = reg_instances_next(&it, &instance);
    reg_iter_end(&it);
    return exists || has_instance;
}

/* Counts an operation on one key. @in_tree: a recursive delete has counted the stored value. */
static void count_key(struct estimate *e, const struct reg_kv_op *op, bool in_tree)
{
    struct reg_kv stored;
    const bool exists = !in_tree && reg_kv_find(e->rd, op->key, &stored);
    const uint64_t before = exists ? key_size(stored.key, stored.value) : 0;
    const uint64_t after = kv_deletes(op) ? 0 : key_size(op->key, op->value);
    const bool holds = exists && slice_ieq(stored.session, op->session);
    if (kv_sets(op) && !in_tree && after <= GROWTH_SMALL &&
        growth_is_rollback_key(e, op->key, exists)) {
        return;
    }
    e->out->sets_keys = e->out->sets_keys || kv_sets(op);
    if (op->verb == REG_KV_LOCK) {
        count_lock(e, before, after);
        e->out->locks += holds ? 0 : ROW_OVERHEAD; /* the session's index of its keys */
    } else if (op->verb == REG_KV_UNLOCK) {
        /* A release also writes the value. Each one needs an acquisition, which was counted. */
        count_lock(e, before, holds && grows_little(before, after) ? before : after);
    } else {
        growth_count(e, before, after);
    }
}

/* ---- the catalog ---- */

static uint64_t node_size(struct estimate *e, const struct reg_node *node)
{
    reg_node_encode(&e->record, node);
    return take_size(e);
}

static uint64_t stored_node_size(struct estimate *e, struct slice name)
{
    struct reg_node stored;
    return reg_node_find(e->rd, name, &stored) ? node_size(e, &stored) : 0;
}

/* A smaller node is not credited, because a server ignores writes to its own node. */
static void count_node(struct estimate *e, const struct reg_node *node)
{
    const uint64_t before = stored_node_size(e, node->name);
    const uint64_t after = node_size(e, node);
    e->out->added += after > before ? after - before : 0;
}

/* The node is left out, so that an instance has the same size on every server. */
static uint64_t service_size(struct estimate *e, struct reg_service service)
{
    service.node = slice_of(NULL, 0);
    reg_service_encode(&e->record, &service);
    return take_size(e);
}

static uint64_t stored_service_size(struct estimate *e, struct slice node, struct slice id)
{
    struct reg_service stored;
    return reg_service_find(e->rd, node, id, &stored) ? service_size(e, stored) : 0;
}

/* The result and the fields that are copied from the node and the service are left out. */
static uint64_t check_size(struct estimate *e, struct reg_check check)
{
    const struct slice none = {NULL, 0};
    const bool standard = reg_status_of(check.status) != REG_STATUS_OTHER;
    check.status = standard ? none : check.status;
    check.output = check.output.len <= GROWTH_SMALL ? none : check.output;
    check.node = check.service_name = check.since = none;
    check.service_tags.raw = none;
    reg_check_encode(&e->record, &check);
    return take_size(e);
}

/* Returns true for the maintenance checks that the API creates, of which each node has one and each
 * instance a limited number. */
static bool is_maintenance(const struct reg_check *check)
{
    if (!reg_is_maintenance(check) || check->probe.kind != REG_PROBE_NONE) {
        return false;
    }
    const struct slice id = check->check_id;
    const char *colon = memchr(id.p, ':', id.len);
    const size_t at = colon == NULL ? id.len : (size_t)(colon - id.p) + 1;
    return slice_eq(slice_of(id.p + at, id.len - at), check->service_id) ||
           reg_maintenance_slot(check) < REG_MAINTENANCE_SLOTS;
}

static void count_check(struct estimate *e,
                        struct slice node,
                        const struct reg_check *check,
                        bool deletes)
{
    struct reg_check stored;
    const bool exists = reg_check_find(e->rd, node, check->check_id, &stored);
    const uint64_t before = exists ? check_size(e, stored) : 0;
    const uint64_t after = deletes ? 0 : check_size(e, *check) + (exists ? 0 : check->output.len);
    if (!deletes && is_maintenance(check) && after <= GROWTH_SMALL) {
        return;
    }
    growth_count(e, before, after);
    e->out->live += (int)!deletes - (int)exists;
}

/* Counts the checks of @service that the registration removes. */
static void count_replaced_checks(struct estimate *e,
                                  struct slice node,
                                  const struct reg_register *c)
{
    struct reg_iter it;
    struct reg_check stored;
    reg_instance_checks(e->rd, &it, node, c->service.id);
    for (unsigned n = 0; n < REG_CHECKS_MAX && reg_checks_next(&it, &stored); n++) {
        bool stays = stored.origin != REG_ORIGIN_AGENT || reg_is_maintenance(&stored);
        for (unsigned i = 0; !stays && i < c->n_checks; i++) {
            stays = slice_eq(c->checks[i].check_id, stored.check_id);
        }
        if (!stays) {
            growth_count(e, check_size(e, stored), 0);
            e->out->live--;
        }
    }
    reg_iter_end(&it);
}

void estimate_registration(struct estimate *e, const struct reg_decoded *d)
{
    const struct reg_register *c = &d->reg;
    struct slice node = c->node.name;
    struct reg_service moved;
    if ((c->flags & REG_REG_NODE) != 0) {
        count_node(e, &c->node);
    }
    if ((c->flags & REG_REG_SERVICE) != 0) {
        const bool unique = (c->flags & REG_REG_UNIQUE_ID) != 0; /* replaces any address */
        if ((unique || (c->flags & REG_REG_MOVE) != 0) &&
            reg_owned_find_nearest(e->rd, node, c->service.id, c->service.address, &moved) &&
            (unique || reg_owned_same(&moved, &c->service))) {
            node = moved.node;
        }
        growth_count(e, stored_service_size(e, node, c->service.id), service_size(e, c->service));
        if ((c->flags & REG_REG_REPLACE_CHECKS) != 0) {
            count_replaced_checks(e, node, c);
        }
    }
    for (unsigned i = 0; i < c->n_checks; i++) {
        count_check(e, node, &c->checks[i], false);
    }
}

/* ---- transactions ---- */

static bool op_deletes(const struct reg_txn_op *op)
{
    return op->kind == REG_TXN_KV ? kv_deletes(&op->kv) || op->kv.verb == REG_KV_DELETE_TREE
                                  : op->verb == REG_TXN_DELETE || op->verb == REG_TXN_DELETE_CAS;
}

static bool op_stores(const struct reg_txn_op *op)
{
    return op->kind == REG_TXN_KV
               ? kv_sets(&op->kv) || op->kv.verb == REG_KV_LOCK || op->kv.verb == REG_KV_UNLOCK
               : op->verb == REG_TXN_SET || op->verb == REG_TXN_CAS;
}

static bool op_is_tree(const struct reg_txn_op *op)
{
    return op->kind == REG_TXN_KV && op->kv.verb == REG_KV_DELETE_TREE;
}

/* Returns true if @later replaces the result of @op. */
static bool op_supersedes(const struct reg_txn_op *later, const struct reg_txn_op *op)
{
    if (later->kind != op->kind || op_is_tree(later) != op_is_tree(op) ||
        (!op_stores(later) && !op_deletes(later))) {
        return false;
    }
    switch ((enum reg_txn_kind)op->kind) {
        case REG_TXN_KV:
            return slice_eq(later->kv.key, op->kv.key);
        case REG_TXN_NODE:
            return slice_ieq(later->node.name, op->node.name);
        case REG_TXN_SERVICE:
            return slice_eq(later->service.id, op->service.id) &&
                   slice_ieq(later->service.node, op->service.node);
        case REG_TXN_CHECK:
            return slice_eq(later->check.check_id, op->check.check_id) &&
                   slice_ieq(later->check.node, op->check.node);
    }
    return false;
}

/* Returns true if a recursive delete with a shorter prefix, or any for a single key, covers @op. */
static bool op_is_in_tree(const struct reg_txn *txn, const struct reg_txn_op *op)
{
    for (unsigned i = 0; i < txn->n; i++) {
        const struct reg_txn_op *tree = &txn->ops[i];
        if (op_is_tree(tree) && slice_starts(op->kv.key, tree->kv.key) &&
            (!op_is_tree(op) || tree->kv.key.len < op->kv.key.len)) {
            return true;
        }
    }
    return false;
}

static void count_op(struct estimate *e, const struct reg_txn *txn, const struct reg_txn_op *op)
{
    const bool deletes = op_deletes(op);
    switch ((enum reg_txn_kind)op->kind) {
        case REG_TXN_KV:
            if (!op_is_tree(op)) {
                count_key(e, &op->kv, op_is_in_tree(txn, op));
            } else if (!op_is_in_tree(txn, op)) {
                count_tree(e, op->kv.key);
            }
            break;
        case REG_TXN_NODE:
            if (deletes) {
                growth_count(e, stored_node_size(e, op->node.name), 0);
            } else {
                count_node(e, &op->node);
            }
            break;
        case REG_TXN_SERVICE:
            growth_count(e, stored_service_size(e, op->service.node, op->service.id),
                         deletes ? 0 : service_size(e, op->service));
            break;
        case REG_TXN_CHECK:
            count_check(e, op->check.node, &op->check, deletes);
            break;
    }
}

/* The comparisons are quadratic in the operations, of which there are at most REG_TXN_OPS_MANY. */
static void count_txn(struct estimate *e, const struct reg_txn *txn)
{
    bool stores = false;
    for (unsigned i = 0; i < txn->n; i++) {
        stores = stores || op_stores(&txn->ops[i]);
    }
    for (unsigned i = 0; stores && i < txn->n; i++) {
        const struct reg_txn_op *op = &txn->ops[i];
        bool counts = op_stores(op) || op_deletes(op);
        for (unsigned later = i + 1; counts && later < txn->n; later++) {
            counts = !op_supersedes(&txn->ops[later], op);
        }
        if (counts) {
            count_op(e, txn, op);
        }
    }
}

void estimate_txn(struct estimate *e, const struct reg_decoded *d)
{
    count_txn(e, &d->txn);
}

void estimate_key(struct estimate *e, const struct reg_decoded *d)
{
    const struct reg_txn_op op = {.kind = REG_TXN_KV, .kv = d->kv};
    count_txn(e, &(struct reg_txn){.ops = &op, .n = 1});
}

/* ---- other records ---- */

void estimate_session(struct estimate *e, const struct reg_decoded *d)
{
    const struct reg_session_op *op = &d->session;
    if (op->verb == REG_SESSION_CREATE) {
        reg_session_encode(&e->record, &op->session);
        count_lock(e, 0, take_size(e));
        e->out->live++;
    }
}

static uint64_t prepared_size(struct estimate *e, const struct reg_prepared *query)
{
    reg_prepared_encode(&e->record, query);
    return take_size(e);
}

void estimate_prepared(struct estimate *e, const struct reg_decoded *d)
{
    const struct reg_prepared_op *op = &d->prepared;
    struct reg_prepared stored;
    if (op->verb != REG_PREPARED_DELETE) {
        const bool exists = reg_prepared_find(e->rd, op->q.id, &stored);
        growth_count(e, exists ? prepared_size(e, &stored) : 0, prepared_size(e, &op->q));
    }
}

/* The fields that an update of a token keeps are left out. */
static uint64_t acl_size(struct estimate *e, struct reg_acl object)
{
    if (object.kind == REG_ACL_TOKEN) {
        object.secret = object.config = object.method = slice_of(NULL, 0);
    }
    reg_acl_encode(&e->record, &object);
    return take_size(e);
}

void estimate_acl(struct estimate *e, const struct reg_decoded *d)
{
    const struct reg_acl_op *op = &d->acl;
    struct reg_acl stored;
    if (op->verb == REG_ACL_CREATE || op->verb == REG_ACL_UPDATE || op->verb == REG_ACL_REPLICATE) {
        const bool exists =
            reg_acl_find(e->rd, (enum reg_acl_kind)op->object.kind, op->object.id, &stored);
        growth_count(e, exists ? acl_size(e, stored) : 0, acl_size(e, op->object));
    }
}

/* ---- Commands that cannot add to the state ---- */

bool key_adds(struct rd body)
{
    const uint8_t verb = rd_u8(&body);
    return verb == REG_KV_SET || verb == REG_KV_CAS || verb == REG_KV_LOCK;
}

/* Only a transaction that deletes one entry of the catalog is known to add nothing. */
bool txn_adds(struct rd body)
{
    const uint16_t n = rd_u16(&body);
    const uint8_t kind = rd_u8(&body);
    return n != 1 || kind < REG_TXN_NODE || rd_u8(&body) != REG_TXN_DELETE;
}

bool session_adds(struct rd body)
{
    return rd_u8(&body) == REG_SESSION_CREATE;
}

bool prepared_adds(struct rd body)
{
    return rd_u8(&body) != REG_PREPARED_DELETE;
}

bool acl_adds(struct rd body)
{
    const uint8_t verb = rd_u8(&body);
    return verb == REG_ACL_CREATE || verb == REG_ACL_UPDATE || verb == REG_ACL_REPLICATE;
}

/* ---- The estimate ---- */

int growth_estimate(struct reg_reader *rd, struct slice command, struct growth *out)
{
    struct estimate e = {.rd = rd, .out = out, .record = BUF_INIT};
    struct reg_command parts;
    *out = (struct growth){.added = 0};
    if (reg_command_open(command, &parts) != 0) {
        return E_CORRUPT;
    }
    struct reg_decoded *d = reg_decoded_new();
    const int rc = d == NULL ? E_NOMEM : command_decode(d, &parts);
    if (rc == 0 && command_type_of(d->type)->estimate != NULL) {
        reg_read_begin(rd);
        command_type_of(d->type)->estimate(&e, d);
        reg_read_end(rd);
    }
    reg_decoded_free(d);
    buf_fini(&e.record);
    return e.failed ? E_NOMEM : rc;
}
