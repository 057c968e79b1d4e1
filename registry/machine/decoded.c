/* What a command may be is asked in three steps, each of which knows less of who sent it: does it
 * decode, does it lack a name, may another server have sent it. The state machine takes the first
 * two. The bounds of the third are those that api/ has for clients: they keep the work of one
 * command and the size of one record small. */
#include "registry/machine/decoded.h"

#include <stdlib.h>

#include "base/err.h"
#include "base/rand.h"
#include "registry/author.h"
#include "registry/catalog/uptime.h"
#include "registry/kv/reserved_keys.h"

#define SESSION_TTL_MAX_NS ((int64_t)24 * 3600 * 1000000000)

struct reg_decoded *reg_decoded_new(void)
{
    return malloc(sizeof(struct reg_decoded));
}

void reg_decoded_free(struct reg_decoded *d)
{
    free(d);
}

int reg_decode(struct reg_decoded *d, uint8_t type, struct slice body)
{
    d->type = type;
    switch ((enum reg_command_type)type) {
        case REG_CMD_REGISTER:
            return reg_register_decode(body, &d->reg, d->room.checks, REG_CHECKS_MAX);
        case REG_CMD_DEREGISTER:
            return reg_deregister_decode(body, &d->dereg);
        case REG_CMD_CHECK_STATUS:
            return reg_check_status_decode(body, &d->status);
        case REG_CMD_KV:
            return reg_kv_op_decode(body, &d->kv);
        case REG_CMD_SESSION:
            return reg_session_op_decode(body, &d->session);
        case REG_CMD_EVENT:
            return reg_event_decode(body, &d->event);
        case REG_CMD_COORD:
            return reg_coord_decode(body, &d->coord);
        case REG_CMD_TXN:
            return reg_txn_decode(body, &d->txn, d->room.ops);
        case REG_CMD_PREPARED:
            return reg_prepared_op_decode(body, &d->prepared);
        case REG_CMD_MOVE:
            return reg_move_decode(body, &d->move);
        case REG_CMD_UPTIME:
            return reg_uptime_decode(body, &d->uptime_step_max_ms);
        case REG_CMD_REHOME:
            return reg_rehome_decode(body, &d->rehome);
        case REG_CMD_HISTORY:
            return reg_history_op_decode(body, &d->history);
        case REG_CMD_ELECTION:
            return reg_election_decode(body, &d->election);
        case REG_CMD_MIGRATION:
            return reg_migration_op_decode(body, &d->migration);
        case REG_CMD_SUPERSEDE:
            return reg_supersede_decode(body, &d->supersede);
        case REG_CMD_AUTOPILOT:
            return reg_autopilot_op_decode(body, &d->autopilot);
        case REG_CMD_STATE_HASH:
            return state_claim_decode(body, &d->claim);
        case REG_CMD_ACL:
            return reg_acl_op_decode(body, &d->acl);
        case REG_CMD_RESTORE_BEGIN:
        case REG_CMD_RESTORE_ROWS:
        case REG_CMD_RESTORE_END:
            return reg_restore_decode(body, &d->restore);
    }
    return E_CORRUPT;
}

bool reg_entry_decodes(struct reg_decoded *d, struct slice entry)
{
    struct reg_batch batch;
    uint8_t type;
    struct slice body;
    int rc = reg_batch_open(entry, &batch);
    while (rc == 0 && (rc = reg_batch_next(&batch, &type, &body)) == 0) {
        rc = reg_decode(d, type, body);
    }
    return rc == E_EOF;
}

/* ---- names ---- */

static const char *lacks_node(const struct reg_node *n)
{
    return n->name.len == 0 ? "a node without a name" : NULL;
}

static const char *lacks_service(const struct reg_service *s)
{
    return s->name.len == 0 ? "a service without a name" : NULL;
}

static const char *lacks_key(const struct reg_kv_op *c)
{
    bool writes = c->verb == REG_KV_SET || c->verb == REG_KV_CAS || c->verb == REG_KV_LOCK;
    return writes && c->key.len == 0 ? "a key without a name" : NULL;
}

static bool op_writes(const struct reg_txn_op *op)
{
    return op->verb == REG_TXN_SET || op->verb == REG_TXN_CAS;
}

static const char *lacks_op(const struct reg_txn_op *op)
{
    switch ((enum reg_txn_kind)op->kind) {
        case REG_TXN_KV:
            return lacks_key(&op->kv);
        case REG_TXN_NODE:
            return op_writes(op) ? lacks_node(&op->node) : NULL;
        case REG_TXN_SERVICE:
            return op_writes(op) ? lacks_service(&op->service) : NULL;
        case REG_TXN_CHECK:
            break;
    }
    return NULL;
}

const char *reg_decoded_lacks(const struct reg_decoded *d)
{
    const char *what = NULL;
    switch ((enum reg_command_type)d->type) {
        case REG_CMD_REGISTER:
            what = (d->reg.flags & REG_REG_NODE) != 0 ? lacks_node(&d->reg.node) : NULL;
            return what == NULL && (d->reg.flags & REG_REG_SERVICE) != 0
                       ? lacks_service(&d->reg.service)
                       : what;
        case REG_CMD_KV:
            return lacks_key(&d->kv);
        case REG_CMD_TXN:
            for (unsigned i = 0; what == NULL && i < d->txn.n; i++) {
                what = lacks_op(&d->txn.ops[i]);
            }
            return what;
        case REG_CMD_PREPARED:
            return d->prepared.verb != REG_PREPARED_DELETE && d->prepared.q.id.len == 0
                       ? "a prepared query without an ID"
                       : NULL;
        default:
            return NULL;
    }
}

/* ---- what other servers may send ---- */

static const char *service_fault(const struct reg_service *s)
{
    if (s->id.len == 0) {
        return "a service without an ID";
    }
    if (s->id.len > REG_NAME_MAX || s->name.len > REG_NAME_MAX) {
        return "a name or ID is too long";
    }
    return reg_list_count(s->meta) > 2 * REG_META_PAIRS_MAX ? "too much metadata" : NULL;
}

static const char *check_fault(const struct reg_check *c)
{
    return c->check_id.len == 0 ? "a check without an ID" : NULL;
}

static const char *register_fault(const struct reg_register *c)
{
    const char *fault = c->node.name.len > REG_NAME_MAX ? "a name or ID is too long" : NULL;
    if (fault == NULL && (c->flags & REG_REG_SERVICE) != 0) {
        fault = service_fault(&c->service);
    }
    for (unsigned i = 0; fault == NULL && i < c->n_checks; i++) {
        fault = check_fault(&c->checks[i]);
    }
    return fault;
}

static const char *txn_fault(const struct reg_txn *c)
{
    const char *fault = NULL;
    for (unsigned i = 0; fault == NULL && i < c->n; i++) {
        const struct reg_txn_op *op = &c->ops[i];
        if (op->kind == REG_TXN_KV || !op_writes(op)) {
            continue;
        }
        fault = op->kind == REG_TXN_SERVICE        ? service_fault(&op->service)
                : op->kind == REG_TXN_CHECK        ? check_fault(&op->check)
                : op->node.name.len > REG_NAME_MAX ? "a name or ID is too long"
                                                   : NULL;
    }
    return fault;
}

static const char *session_fault(const struct reg_session_op *c)
{
    const struct reg_session *s = &c->session;
    if (reg_list_count(s->node_checks) + reg_list_count(s->service_checks) / 2 >
        REG_SESSION_CHECKS_MAX) {
        return "a session with too many checks";
    }
    bool good = s->behavior <= REG_SESSION_DELETE && s->lock_delay_ns >= 0 && s->ttl_ns >= 0 &&
                s->ttl_ns <= SESSION_TTL_MAX_NS;
    return good ? NULL : "a session with an invalid behavior, lock delay or TTL";
}

static const char *event_fault(const struct reg_event *e)
{
    size_t size = e->name.len + e->payload.len + e->node_filter.len + e->service_filter.len +
                  e->tag_filter.len;
    return size > REG_EVENT_SIZE_MAX ? "a user event that is too large" : NULL;
}

static const char *bound_broken(const struct reg_decoded *d)
{
    switch ((enum reg_command_type)d->type) {
        case REG_CMD_REGISTER:
            return register_fault(&d->reg);
        case REG_CMD_TXN:
            return txn_fault(&d->txn);
        case REG_CMD_SESSION:
            return session_fault(&d->session);
        case REG_CMD_EVENT:
            return event_fault(&d->event);
        case REG_CMD_COORD:
            return d->coord.segment.len > REG_COORD_SEGMENT_MAX || !reg_coord_valid(&d->coord)
                       ? "an invalid coordinate"
                       : NULL;
        case REG_CMD_PREPARED:
            return d->prepared.q.name.len > REG_PREPARED_NAME_MAX ? "a name or ID is too long"
                                                                  : NULL;
        default:
            return NULL;
    }
}

/* The salt of all tokens is made once. */
static bool replaces_salt(const struct reg_acl_op *c)
{
    return c->object.kind == REG_ACL_SYSTEM && slice_ieq(c->object.id, SLICE_LIT("system")) &&
           c->verb != REG_ACL_INIT;
}

/* An older server forwards such writes of its clients. */
static bool decoded_sets_reserved_key(const struct reg_decoded *d)
{
    for (unsigned i = 0; d->type == REG_CMD_TXN && i < d->txn.n; i++) {
        if (d->txn.ops[i].kind == REG_TXN_KV && kv_sets_reserved(&d->txn.ops[i].kv)) {
            return true;
        }
    }
    return d->type == REG_CMD_KV && kv_sets_reserved(&d->kv);
}

static bool is_for_leaders(const struct reg_decoded *d)
{
    return d->type == REG_CMD_STATE_HASH || d->type == REG_CMD_REHOME ||
           (d->type == REG_CMD_HISTORY && d->history.verb == REG_HISTORY_FORGET) ||
           (d->type == REG_CMD_ACL &&
            (replaces_salt(&d->acl) || d->acl.verb == REG_ACL_REPLICATE)) ||
           d->type == REG_CMD_SUPERSEDE || decoded_sets_reserved_key(d) ||
           (d->type == REG_CMD_MIGRATION && d->migration.verb != MIGRATION_SET);
}

int reg_command_vet(struct reg_decoded *d, struct slice command, struct errmsg *e)
{
    struct rd r = rd_of(command);
    uint32_t len = rd_u32(&r);
    uint8_t type = rd_u8(&r);
    size_t left = rd_left(&r);
    struct slice body = rd_raw(&r, left);
    struct slice by;
    if (!rd_ok(&r) || len > REG_COMMAND_SIZE_MAX || len != left + 1 ||
        reg_author_split(&type, &body, &by) != 0 || reg_decode(d, type, body) != 0) {
        return err_set(e, E_CORRUPT, "the leader cannot decode the command");
    }
    if (is_for_leaders(d)) {
        return err_set(e, E_DENIED, "Permission denied: only the leader can issue this command");
    }
    const char *fault = reg_decoded_lacks(d);
    fault = fault == NULL ? bound_broken(d) : fault;
    return fault == NULL ? 0 : err_set(e, E_INVAL, "the leader rejected the command: %s", fault);
}
