/* Transactions on nodes, services and checks (api/consul.md 4.4): each is the command of
 * the same meaning behind a look at the index, so what registering announces is told in one place.
 *
 * Consul's rule for cas is one for all three: index 0 wants that there is none, another one that
 * there is one of that index; delete-cas of what is not there fails. */
#include <stdio.h>
#include <string.h>

#include "registry/catalog/agent_marks.h"
#include "registry/catalog/commands.h"
#include "registry/catalog/maintenance.h"
#include "registry/catalog/owned_move.h"
#include "registry/catalog/owner.h"
#include "registry/catalog/write/rows.h"
#include "registry/core/index.h"
#include "registry/txn/apply_txn.h"

#define ARGS(s) (int)(s).len, (s).p == NULL ? "" : (s).p

/* What the three kinds differ in; found by the operation's record. */
struct subject {
    char name[200]; /* as errors call it: `service "s" on node "n"` */
    bool exists;
    uint64_t modify_index;
};

static void look(struct tx *tx, const struct reg_txn_op *op, struct subject *s)
{
    struct reg_node n;
    struct reg_service v;
    struct reg_check c;
    *s = (struct subject){.exists = false};
    switch ((enum reg_txn_kind)op->kind) {
        case REG_TXN_NODE:
            s->exists = rows_get_node(tx, op->node.name, &n);
            s->modify_index = s->exists ? n.modify_index : 0;
            (void)snprintf(s->name, sizeof s->name, "node \"%.*s\"", ARGS(op->node.name));
            break;
        case REG_TXN_SERVICE:
            s->exists = rows_get_service(tx, op->service.node, op->service.id, &v);
            s->modify_index = s->exists ? v.modify_index : 0;
            (void)snprintf(s->name, sizeof s->name, "service \"%.*s\" on node \"%.*s\"",
                           ARGS(op->service.id), ARGS(op->service.node));
            break;
        case REG_TXN_CHECK:
            s->exists = rows_get_check(tx, op->check.node, op->check.check_id, &c);
            s->modify_index = s->exists ? c.modify_index : 0;
            (void)snprintf(s->name, sizeof s->name, "check \"%.*s\" on node \"%.*s\"",
                           ARGS(op->check.check_id), ARGS(op->check.node));
            break;
        case REG_TXN_KV:
            break;
    }
}

/* The index that the operation expects. */
static uint64_t expected(const struct reg_txn_op *op)
{
    return op->kind == REG_TXN_NODE      ? op->node.modify_index
           : op->kind == REG_TXN_SERVICE ? op->service.modify_index
                                         : op->check.modify_index;
}

/* ---- what a result shows ---- */

/* The node's id comes before its name, as Consul looks it up. */
static bool encode_found(struct tx *tx, const struct reg_txn_op *op, struct buf *b)
{
    struct reg_node n;
    struct reg_service v;
    struct reg_check c;
    switch ((enum reg_txn_kind)op->kind) {
        case REG_TXN_NODE:
            if (op->node.id.len > 0 ? rows_get_node_by_id(tx, op->node.id, &n)
                                    : rows_get_node(tx, op->node.name, &n)) {
                reg_node_encode(b, &n);
                return true;
            }
            return false;
        case REG_TXN_SERVICE:
            if (rows_get_service(tx, op->service.node, op->service.id, &v)) {
                v.token = slice_of(NULL, 0); /* for nobody's eyes */
                reg_service_encode(b, &v);
                return true;
            }
            return false;
        case REG_TXN_CHECK:
            if (rows_get_check(tx, op->check.node, op->check.check_id, &c)) {
                reg_check_encode(b, &c);
                return true;
            }
            return false;
        case REG_TXN_KV:
            break;
    }
    return false;
}

static bool show(struct txn *t, const struct reg_txn_op *op)
{
    struct buf *b = t->scratch;
    buf_reset(b);
    if (!encode_found(t->tx, op, b)) {
        return false;
    }
    stored_must(buf_ok(b) ? 0 : E_NOMEM, "record");
    buf_put_u8(&t->results, op->kind);
    buf_put_bytes(&t->results, buf_slice(b));
    return true;
}

/* ---- changing ---- */

/* Consul's registration wraps these texts, its transactions do not. */
static void unwrap(struct reg_result *out)
{
    static const char *const wraps[] = {"failed inserting node: ", "failed inserting check: "};
    for (size_t i = 0; out->status != 0 && i < sizeof wraps / sizeof wraps[0]; i++) {
        size_t n = strlen(wraps[i]);
        if (strncmp(out->text, wraps[i], n) == 0) {
            memmove(out->text, out->text + n, strlen(out->text + n) + 1);
        }
    }
}

static void set(struct reg *r, const struct reg_txn_op *op, struct reg_result *out)
{
    struct reg_register c = {.flags = 0};
    switch ((enum reg_txn_kind)op->kind) {
        case REG_TXN_NODE:
            c.flags = REG_REG_NODE;
            c.node = op->node;
            break;
        case REG_TXN_SERVICE:
            c.flags = REG_REG_SERVICE;
            c.node.name = op->service.node;
            c.service = op->service;
            break;
        case REG_TXN_CHECK:
            c.node.name = op->check.node;
            c.checks = &op->check;
            c.n_checks = 1;
            break;
        case REG_TXN_KV:
            return;
    }
    c.flags |= op->free_ids ? (uint32_t)REG_REG_FREE_IDS : 0;
    catalog_write_records(r, &c, out);
    unwrap(out);
}

/* Only an undo creates a record that has an owner with a check-and-set. */
static void txn_note_undo(struct reg *r, const struct reg_txn_op *op)
{
    struct reg_deregister entry;
    if (op->kind == REG_TXN_SERVICE && reg_origin_is_agent(op->service.origin)) {
        entry = (struct reg_deregister){.node = op->service.node, .service_id = op->service.id};
        agent_marks_add(r, &entry, REG_MARK_RESTORED);
    } else if (op->kind == REG_TXN_CHECK && reg_origin_is_agent(op->check.origin)) {
        entry = (struct reg_deregister){.node = op->check.node, .check_id = op->check.check_id};
        agent_marks_add(r, &entry, REG_MARK_RESTORED);
    } else if (op->kind == REG_TXN_CHECK && op->check.origin == REG_ORIGIN_SYSTEM) {
        index_touch(r, REG_W_NODE, SLICE_LIT("")); /* the leader reads the client agents again */
    }
}

/* Only the console's endpoints and the leader name the owner of the record that they delete. */
static bool txn_deletion_is_final(const struct reg_txn_op *op)
{
    return op->kind != REG_TXN_NODE &&
           reg_origin_is_agent(op->kind == REG_TXN_SERVICE ? op->service.origin : op->check.origin);
}

static void drop(struct reg *r, const struct reg_txn_op *op)
{
    struct reg_result unused = {.ok = true};
    struct reg_deregister c = {.node = op->kind == REG_TXN_NODE      ? op->node.name
                                       : op->kind == REG_TXN_SERVICE ? op->service.node
                                                                     : op->check.node};
    if (op->kind == REG_TXN_SERVICE) {
        c.service_id = op->service.id;
    } else if (op->kind == REG_TXN_CHECK) {
        c.check_id = op->check.check_id;
    }
    /* Without an id it would mean the node. */
    if (op->kind == REG_TXN_NODE || c.service_id.len > 0 || c.check_id.len > 0) {
        owner_delete(r, &c, op->free_ids, txn_deletion_is_final(op), &unused);
    }
}

static void stale(const char *what, const struct subject *s, struct reg_result *out)
{
    result_fail(out, E_INVAL, "failed to %s %s, index is stale", what, s->name);
}

static void txn_catalog_run(struct txn *t, const struct reg_txn_op *op, struct reg_result *out)
{
    static const char *const kinds[] = {"Node", "Service", "Check"};
    struct subject s;
    look(t->tx, op, &s);
    switch (op->verb) {
        case REG_TXN_GET:
            if (!show(t, op)) {
                result_fail(out, E_NOTFOUND, "%s doesn't exist", s.name);
            }
            return;
        case REG_TXN_CAS:
            if (expected(op) != (s.exists ? s.modify_index : 0)) {
                stale("set", &s, out);
                return;
            }
            set(t->r, op, out);
            txn_note_undo(t->r, op);
            break;
        case REG_TXN_SET:
            set(t->r, op, out);
            break;
        case REG_TXN_DELETE_CAS:
            if (!s.exists || expected(op) != s.modify_index) {
                stale("delete", &s, out);
                return;
            }
            drop(t->r, op);
            return;
        case REG_TXN_DELETE:
            if (!maintenance_apply_end(t->r, op)) {
                drop(t->r, op);
            }
            return;
        default:
            result_fail(out, E_PROTO, "unknown %s verb \"%.*s\"", kinds[op->kind - REG_TXN_NODE],
                        ARGS(op->unknown));
            return;
    }
    if (out->status == 0) {
        (void)show(t, op); /* it is there: it was just written */
    }
}

/* What is shown of an instance that has moved stands where it is now. */
void txn_catalog(struct txn *t, const struct reg_txn_op *op, struct reg_result *out)
{
    struct buf host = BUF_INIT;
    struct reg_txn_op moved = *op;
    if (t->r != NULL && op->verb == REG_TXN_SET && op->kind == REG_TXN_SERVICE &&
        owned_has_moved(t->r, op->service.node, &op->service, &host)) {
        moved.service.node = buf_slice(&host);
    }
    txn_catalog_run(t, &moved, out);
    buf_fini(&host);
}
