/* Applies the commands of a live migration, and enforces which cluster may write a record.
 *
 * The commands inside a MIRROR command are applied by the usual functions, so indexes, history and
 * routes follow as for any other write. They share one registry index, like a transaction. */
#include "registry/acl/acl_local_deletion.h"
#include "registry/acl/acl_rows.h"
#include "registry/catalog/write/rows.h"
#include "registry/kv/reserved_keys.h"
#include "registry/machine/command_type.h"
#include "registry/operator/migration.h"
#include "registry/query/members.h"

static bool migration_node_is_member(struct reg *r, struct slice node)
{
    struct reg_check health;
    return rows_node_is_server(r, node) ||
           (rows_find_check(r, node, SLICE_LIT(REG_SERF_HEALTH), &health) &&
            health.origin == REG_ORIGIN_SYSTEM);
}

/* ---- the mirror ---- */

uint64_t migration_command_index(const struct reg_command *command, uint64_t next)
{
    struct reg_migration_op op;
    const bool raises = command->type == REG_CMD_MIGRATION &&
                        reg_migration_op_decode(command->body, &op) == 0 && op.consul_index >= next;
    return raises ? op.consul_index + 1 : next;
}

/* An agent may have claimed a node since the leader compared it. */
bool migration_skips_registration(struct reg *r, const struct reg_decoded *d)
{
    return migration_node_is_member(r, d->reg.node.name);
}

bool migration_skips_deregistration(struct reg *r, const struct reg_decoded *d)
{
    return migration_node_is_member(r, d->dereg.node);
}

static void migration_mirror_one(struct reg *r, struct slice encoded, struct reg_result *out)
{
    struct rd in = rd_of(encoded);
    const uint8_t number = rd_u8(&in);
    const struct reg_command command = {.type = number, .body = rd_raw(&in, rd_left(&in))};
    const char *missing;
    if (command_load(r, &command, &missing) != 0 || missing != NULL) {
        result_fail(out, E_INVAL, "the mirror has sent a malformed command");
        return;
    }
    const struct command_type *type = command_type_of(number);
    if (!type->is_mirrored) {
        result_fail(out, E_INVAL, "the mirror cannot send a command of type %u", number);
    } else if (type->mirror_skips == NULL || !type->mirror_skips(r, r->decoded)) {
        type->apply(r, r->decoded, out);
    }
}

/* Overwrites r->decoded. */
static void migration_mirror(struct reg *r, struct slice commands, struct reg_result *out)
{
    struct reg_migration state;
    migration_load(r->tx, &state);
    if (!migration_rules_of(state.phase)->reads_from_consul) {
        result_fail(out, E_CANCELED, "Rollcall does not follow Consul");
        return;
    }
    for (struct rd all = rd_of(commands); rd_ok(&all) && rd_left(&all) > 0;) {
        struct reg_result result = {.ok = true};
        migration_mirror_one(r, rd_bytes(&all), &result);
        if (result.status != 0 && out->status == 0) {
            result_fail(out, result.status, "%s", result.text);
        }
    }
}

void apply_migration(struct reg *r, const struct reg_migration_op *op, struct reg_result *out)
{
    if (op->verb == MIGRATION_SET) {
        migration_set(r, &op->state, out);
    } else if (op->verb == MIGRATION_REPORT) {
        migration_store_report(r, &op->report);
    } else {
        migration_mirror(r, op->commands, out);
    }
}

/* ---- one writer for each record ---- */

/* The reports of gateways and snapshot agents describe this cluster, so they stay here. */
static bool migration_kv_is_consuls(const struct reg_kv_op *op)
{
    return op->verb < REG_KV_GET && !kv_is_local_report(op->key);
}

static bool migration_txn_op_is_consuls(struct reg *r, const struct reg_txn_op *op)
{
    if (op->kind == REG_TXN_KV) {
        return migration_kv_is_consuls(&op->kv);
    }
    struct slice node = op->check.node;
    if (op->kind != REG_TXN_CHECK) {
        node = op->kind == REG_TXN_NODE ? op->node.name : op->service.node;
    }
    return op->verb != REG_TXN_GET && !migration_node_is_member(r, node);
}

bool consul_owns_registration(struct reg *r, const struct reg_decoded *d)
{
    const struct reg_register *c = &d->reg;
    struct reg_node node;
    for (unsigned i = 0; i < c->n_checks; i++) {
        if (c->checks[i].origin == REG_ORIGIN_SYSTEM) {
            return false; /* a member claims its node */
        }
    }
    return !migration_node_is_member(r, c->node.name) &&
           ((c->flags & REG_REG_NODE) != 0 || rows_find_node(r, c->node.name, &node));
}

/* A secondary datacenter sends its users' changes of global objects to the primary, so only ACL
 * replication proposes these commands there. */
static bool migration_is_replication(struct reg *r, const struct reg_acl_op *op)
{
    struct reg_acl stored;
    if (op->verb != REG_ACL_DELETE) {
        return op->verb == REG_ACL_REPLICATE;
    }
    if (!acl_get(r->tx, REG_ACL_SYSTEM, SLICE_LIT("system"), &stored) || stored.name.len == 0) {
        return false;
    }
    if (op->object.kind == REG_ACL_TOKEN) {
        return acl_get(r->tx, REG_ACL_TOKEN, op->object.id, &stored) ? !stored.local
                                                                     : op->object.local;
    }
    return op->object.kind == REG_ACL_POLICY || op->object.kind == REG_ACL_ROLE;
}

bool consul_owns_key(struct reg *r, const struct reg_decoded *d)
{
    (void)r;
    return migration_kv_is_consuls(&d->kv);
}

bool consul_owns_txn(struct reg *r, const struct reg_decoded *d)
{
    for (unsigned i = 0; i < d->txn.n; i++) {
        if (migration_txn_op_is_consuls(r, &d->txn.ops[i])) {
            return true;
        }
    }
    return false;
}

bool consul_owns_acl(struct reg *r, const struct reg_decoded *d)
{
    return d->acl.object.kind != REG_ACL_SYSTEM && !migration_is_replication(r, &d->acl);
}

bool consul_owns_all(struct reg *r, const struct reg_decoded *d)
{
    (void)r;
    (void)d;
    return true;
}

bool migration_rejects(struct reg *r, struct reg_result *out)
{
    const struct command_type *type = command_type_of(r->command_type);
    if (type->consul_owns == NULL ||
        !migration_rules_of(migration_stored_phase(r))->rejects_writes ||
        !type->consul_owns(r, r->decoded)) {
        return false;
    }
    result_fail(out, E_BUSY,
                "This data belongs to Consul while Rollcall follows it, so nothing was changed. "
                "Use Consul's API for it, and see `rollcall follow status`");
    return true;
}
