/* Applies the commands of a live migration, and enforces which cluster may write a record.
 *
 * The commands inside a MIRROR command are applied by the usual functions, so indexes, history and
 * routes follow as for any other write. They share one registry index, like a transaction. */
#include "registry/acl/acl_rows.h"
#include "registry/catalog/owner.h"
#include "registry/catalog/rows.h"
#include "registry/operator/migration.h"
#include "registry/query/members.h"
#include "registry/routes/route.h"

static bool migration_node_is_member(struct reg *r, struct slice node)
{
    struct reg_check health;
    return owner_is_server(r, node) ||
           (rows_find_check(r, node, SLICE_LIT(REG_SERF_HEALTH), &health) &&
            health.origin == REG_ORIGIN_SYSTEM);
}

/* ---- the state ---- */

/* Stores @next as the successor of @previous. */
static void migration_advance(struct reg *r,
                              const struct reg_migration *previous,
                              struct reg_migration next)
{
    const int64_t now_ms = r->wall_ns / 1000000;
    const struct migration_rules *before = migration_rules_of(previous->phase);
    const struct migration_rules *after = migration_rules_of(next.phase);
    next.version = previous->version + 1;
    next.since_ms = next.phase == previous->phase ? previous->since_ms : now_ms;
    next.held_since_ms = before->holds_writes ? previous->held_since_ms : now_ms;
    next.pause_ms = previous->pause_ms;
    if (before->holds_writes) {
        next.pause_ms = now_ms > next.held_since_ms ? (uint64_t)(now_ms - next.held_since_ms) : 0;
    }
    /* Cached responses and the leases of sessions depend on these rules. */
    r->all = r->all || before->reads_from_consul != after->reads_from_consul ||
             before->rejects_writes != after->rejects_writes;
    migration_store(r, &next);
    index_touch(r, REG_W_AGENT, SLICE_LIT(MIGRATION_WATCH_NAME));
}

static void migration_set(struct reg *r, const struct reg_migration *next, struct reg_result *out)
{
    struct reg_migration current;
    migration_load(r->tx, &current);
    if (current.version != next->version) {
        result_fail(out, E_BUSY, "The state of the migration has just changed; try again");
        return;
    }
    migration_advance(r, &current, *next);
    if (current.phase == MIGRATION_OFF) {
        migration_store_report(r, &(struct reg_migration_report){.synced_ms = 0});
    }
}

void migration_complete_take_over(struct reg *r)
{
    struct reg_migration current;
    migration_load(r->tx, &current);
    struct reg_migration next = current;
    next.phase = MIGRATION_TAKEN_OVER;
    migration_advance(r, &current, next);
}

/* ---- the mirror ---- */

uint64_t migration_command_index(uint8_t type, struct slice body, uint64_t next)
{
    struct reg_migration_op op;
    const bool raises = type == REG_CMD_MIGRATION && reg_migration_op_decode(body, &op) == 0 &&
                        op.consul_index >= next;
    return raises ? op.consul_index + 1 : next;
}

/* An agent may have claimed a node since the leader compared it. */
static void migration_mirror_one(struct reg *r,
                                 const struct reg_decoded *command,
                                 struct reg_result *out)
{
    switch (command->type) {
        case REG_CMD_REGISTER:
            if (!migration_node_is_member(r, command->reg.node.name)) {
                apply_register(r, &command->reg, out);
            }
            break;
        case REG_CMD_DEREGISTER:
            if (!migration_node_is_member(r, command->dereg.node)) {
                apply_deregister(r, &command->dereg, out);
            }
            break;
        case REG_CMD_KV:
            apply_kv(r, &command->kv, out);
            break;
        case REG_CMD_ACL:
            apply_acl(r, &command->acl, out);
            break;
        case REG_CMD_PREPARED:
            apply_prepared(r, &command->prepared, out);
            break;
        default:
            result_fail(out, E_INVAL, "the mirror cannot send a command of type %u", command->type);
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
        struct rd command = rd_of(rd_bytes(&all));
        const uint8_t type = rd_u8(&command);
        if (reg_decode(&r->decoded, type, rd_raw(&command, rd_left(&command))) != 0 ||
            reg_decoded_lacks(&r->decoded) != NULL) {
            result_fail(&result, E_INVAL, "the mirror has sent a malformed command");
        } else {
            migration_mirror_one(r, &r->decoded, &result);
        }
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

/* The reports of gateways describe this cluster, so they stay here. */
static bool migration_kv_is_consuls(const struct reg_kv_op *op)
{
    return op->verb < REG_KV_GET && !slice_starts(op->key, SLICE_LIT(GATEWAY_PREFIX));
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

static bool migration_registration_is_consuls(struct reg *r, const struct reg_register *c)
{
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
    if (r->rules < FEATURE_FOLLOWING_REPLICA) {
        return false;
    }
    if (op->verb != REG_ACL_DELETE) {
        return op->verb == REG_ACL_REPLICATE;
    }
    if (!acl_get(r->tx, REG_ACL_SYSTEM, SLICE_LIT("system"), &stored) || stored.name.len == 0) {
        return false;
    }
    if (op->object.kind == REG_ACL_TOKEN) {
        return acl_get(r->tx, REG_ACL_TOKEN, op->object.id, &stored) && !stored.local;
    }
    return op->object.kind == REG_ACL_POLICY || op->object.kind == REG_ACL_ROLE;
}

static bool migration_command_is_consuls(struct reg *r, const struct reg_decoded *command)
{
    switch (command->type) {
        case REG_CMD_KV:
            return migration_kv_is_consuls(&command->kv);
        case REG_CMD_SESSION:
        case REG_CMD_PREPARED:
            return true;
        case REG_CMD_ACL:
            return command->acl.object.kind != REG_ACL_SYSTEM &&
                   !migration_is_replication(r, &command->acl);
        case REG_CMD_REGISTER:
            return migration_registration_is_consuls(r, &command->reg);
        case REG_CMD_TXN:
            for (unsigned i = 0; i < command->txn.n; i++) {
                if (migration_txn_op_is_consuls(r, &command->txn.ops[i])) {
                    return true;
                }
            }
            return false;
        default:
            return false;
    }
}

/* Older servers do not know the state, so it has no effect while one is a member. */
static uint8_t migration_effective_phase(struct reg *r)
{
    struct reg_migration state = {.phase = MIGRATION_OFF};
    if (r->rules >= FEATURE_MIGRATION) {
        migration_load(r->tx, &state);
    }
    return state.phase;
}

bool migration_rejects(struct reg *r, const struct reg_decoded *command, struct reg_result *out)
{
    if (!migration_rules_of(migration_effective_phase(r))->rejects_writes ||
        !migration_command_is_consuls(r, command)) {
        return false;
    }
    result_fail(out, E_BUSY,
                "This data belongs to Consul while Rollcall follows it, so nothing was changed. "
                "Use Consul's API for it, and see `rollcall follow status`");
    return true;
}

bool migration_rejects_restore(struct reg *r, bool is_take_over, struct reg_result *out)
{
    const uint8_t phase = migration_effective_phase(r);
    if (is_take_over && phase != MIGRATION_TAKE_OVER_COPY) {
        result_fail(out, E_CANCELED, "the take-over was canceled");
    } else if (!is_take_over && migration_rules_of(phase)->rejects_writes) {
        result_fail(out, E_CANCELED, "Rollcall follows Consul; run `rollcall follow stop` first");
    }
    return out->status != 0;
}
