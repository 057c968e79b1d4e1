/* Finds the faults of decoded commands. A record without a name cannot be stored. The limits keep
 * the work of one command and the size of one record small. */
#include "registry/kv/reserved_keys.h"
#include "registry/machine/command_type.h"

#define SESSION_TTL_MAX_NS ((int64_t)24 * 3600 * 1000000000)

/* Sets *@fault to @text if @is_faulty, unless an earlier fault has set it. */
static void fault_if(const char **fault, bool is_faulty, const char *text)
{
    if (is_faulty && *fault == NULL) {
        *fault = text;
    }
}

static void validate_name_length(struct slice name, size_t max, struct command_faults *faults)
{
    fault_if(&faults->excess, name.len > max, "a name or ID is too long");
}

static void validate_node(const struct reg_node *node,
                          bool is_written,
                          struct command_faults *faults)
{
    fault_if(&faults->missing, is_written && node->name.len == 0, "a node without a name");
    validate_name_length(node->name, REG_NAME_MAX, faults);
}

static void validate_service(const struct reg_service *service, struct command_faults *faults)
{
    fault_if(&faults->missing, service->name.len == 0, "a service without a name");
    fault_if(&faults->excess, service->id.len == 0, "a service without an ID");
    validate_name_length(service->id, REG_NAME_MAX, faults);
    validate_name_length(service->name, REG_NAME_MAX, faults);
    fault_if(&faults->excess, reg_list_count(service->meta) > 2 * REG_META_PAIRS_MAX,
             "too much metadata");
}

static void validate_check(const struct reg_check *check, struct command_faults *faults)
{
    fault_if(&faults->excess, check->check_id.len == 0, "a check without an ID");
}

/* Only the leader writes reserved keys. */
static void validate_kv_op(const struct reg_kv_op *op, struct command_faults *faults)
{
    const bool writes = op->verb == REG_KV_SET || op->verb == REG_KV_CAS || op->verb == REG_KV_LOCK;
    fault_if(&faults->missing, writes && op->key.len == 0, "a key without a name");
    faults->is_leader_only = faults->is_leader_only || kv_sets_reserved(op);
}

void validate_registration(const struct reg_decoded *d, struct command_faults *faults)
{
    const struct reg_register *c = &d->reg;
    validate_node(&c->node, (c->flags & REG_REG_NODE) != 0, faults);
    if ((c->flags & REG_REG_SERVICE) != 0) {
        validate_service(&c->service, faults);
    }
    for (unsigned i = 0; i < c->n_checks; i++) {
        validate_check(&c->checks[i], faults);
    }
}

void validate_key(const struct reg_decoded *d, struct command_faults *faults)
{
    validate_kv_op(&d->kv, faults);
}

void validate_txn(const struct reg_decoded *d, struct command_faults *faults)
{
    for (unsigned i = 0; i < d->txn.n; i++) {
        const struct reg_txn_op *op = &d->txn.ops[i];
        const bool writes = op->verb == REG_TXN_SET || op->verb == REG_TXN_CAS;
        if (op->kind == REG_TXN_KV) {
            validate_kv_op(&op->kv, faults);
        } else if (writes && op->kind == REG_TXN_NODE) {
            validate_node(&op->node, true, faults);
        } else if (writes && op->kind == REG_TXN_SERVICE) {
            validate_service(&op->service, faults);
        } else if (writes) {
            validate_check(&op->check, faults);
        }
    }
}

void validate_session(const struct reg_decoded *d, struct command_faults *faults)
{
    const struct reg_session *s = &d->session.session;
    const size_t n_checks = reg_list_count(s->node_checks) + reg_list_count(s->service_checks) / 2;
    const bool is_valid = s->behavior <= REG_SESSION_DELETE && s->lock_delay_ns >= 0 &&
                          s->ttl_ns >= 0 && s->ttl_ns <= SESSION_TTL_MAX_NS;
    fault_if(&faults->excess, n_checks > REG_SESSION_CHECKS_MAX, "a session with too many checks");
    fault_if(&faults->excess, !is_valid, "a session with an invalid behavior, lock delay or TTL");
}

void validate_event(const struct reg_decoded *d, struct command_faults *faults)
{
    const struct reg_event *e = &d->event;
    const size_t size = e->name.len + e->payload.len + e->node_filter.len + e->service_filter.len +
                        e->tag_filter.len;
    fault_if(&faults->excess, size > REG_EVENT_SIZE_MAX, "a user event that is too large");
}

void validate_coordinate(const struct reg_decoded *d, struct command_faults *faults)
{
    const bool is_valid =
        d->coord.segment.len <= REG_COORD_SEGMENT_MAX && reg_coord_valid(&d->coord);
    fault_if(&faults->excess, !is_valid, "an invalid coordinate");
}

void validate_prepared(const struct reg_decoded *d, struct command_faults *faults)
{
    const struct reg_prepared_op *op = &d->prepared;
    fault_if(&faults->missing, op->verb != REG_PREPARED_DELETE && op->q.id.len == 0,
             "a prepared query without an ID");
    validate_name_length(op->q.name, REG_PREPARED_NAME_MAX, faults);
}

/* The salt of all tokens is created once. */
void validate_acl(const struct reg_decoded *d, struct command_faults *faults)
{
    const struct reg_acl_op *op = &d->acl;
    const bool replaces_salt = op->object.kind == REG_ACL_SYSTEM &&
                               slice_ieq(op->object.id, SLICE_LIT("system")) &&
                               op->verb != REG_ACL_INIT;
    faults->is_leader_only = replaces_salt || op->verb == REG_ACL_REPLICATE;
}

void validate_history(const struct reg_decoded *d, struct command_faults *faults)
{
    faults->is_leader_only = d->history.verb == REG_HISTORY_FORGET;
}

void validate_migration(const struct reg_decoded *d, struct command_faults *faults)
{
    faults->is_leader_only = d->migration.verb != MIGRATION_SET;
}
