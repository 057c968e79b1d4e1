/* The registration of a node, an instance and its checks. The whole command is validated before its
 * first write, so a rejected registration changes nothing. */
#include "registry/catalog/commands.h"
#include "registry/catalog/continuity/receiver.h"
#include "registry/catalog/departed.h"
#include "registry/catalog/handover.h"
#include "registry/catalog/owned_move.h"
#include "registry/catalog/owner.h"
#include "registry/catalog/rejoin.h"
#include "registry/catalog/restore_pending.h"
#include "registry/catalog/saved_checks.h"
#include "registry/catalog/superseded.h"
#include "registry/catalog/warmup.h"
#include "registry/catalog/write/writer.h"
#include "registry/core/registered.h"
#include "registry/query/rows.h"

static bool register_has(const struct reg_register *c, uint32_t flag)
{
    return (c->flags & flag) != 0;
}

/* ---- validation: each function returns false and sets @out if it rejects the command ---- */

/* As in Consul, a healthy node with another ID keeps its name. A node with a new ID may take over a
 * node that has no ID. */
static bool register_name_is_free(struct reg *r,
                                  const struct reg_node *node,
                                  bool is_new_id,
                                  struct reg_result *out)
{
    struct reg_node holder;
    struct reg_check health;
    if (!rows_find_node(r, node->name, &holder) || slice_ieq(holder.id, node->id) ||
        (holder.id.len == 0 && is_new_id)) {
        return true;
    }
    if (!rows_find_check(r, holder.name, SLICE_LIT("serfHealth"), &health) ||
        reg_status_of(health.status) == REG_CRITICAL) {
        return true;
    }
    result_fail(out, E_EXISTS,
                "failed inserting node: Error while renaming Node ID: \"%.*s\": Node name %.*s is "
                "reserved by node %.*s with name %.*s",
                SLICE_ARGS(node->id), SLICE_ARGS(node->name), SLICE_ARGS(holder.id),
                SLICE_ARGS(holder.name));
    return false;
}

static bool register_node_is_valid(struct reg *r,
                                   const struct reg_register *c,
                                   struct reg_result *out)
{
    struct reg_node known;
    if (!register_has(c, REG_REG_NODE)) {
        if (!rows_find_node(r, c->node.name, &known)) {
            result_fail(out, E_NOTFOUND, "Missing node registration");
            return false;
        }
        return true;
    }
    const bool is_new_id = !rows_find_node_by_id(r, c->node.id, &known);
    const bool keeps_name = !is_new_id && slice_ieq(known.name, c->node.name);
    return c->node.id.len == 0 || keeps_name || register_name_is_free(r, &c->node, is_new_id, out);
}

/* The instance of each check must exist on the node, or be part of the command. */
static bool register_checks_are_valid(struct reg *r,
                                      const struct reg_register *c,
                                      struct reg_result *out)
{
    for (unsigned i = 0; i < c->n_checks; i++) {
        const struct slice id = c->checks[i].service_id;
        const bool is_in_command = register_has(c, REG_REG_SERVICE) && slice_eq(id, c->service.id);
        struct reg_service instance;
        if (id.len == 0 || is_in_command || rows_find_service(r, c->node.name, id, &instance)) {
            continue;
        }
        if (register_has(c, REG_REG_CHECK_SERVICE)) {
            result_fail(out, E_NOTFOUND, "ServiceID \"%.*s\" does not exist", SLICE_ARGS(id));
        } else {
            result_fail(out, E_NOTFOUND, "failed inserting check: Missing service registration");
        }
        return false;
    }
    return true;
}

/* Returns true if the sender of @c was authorized to replace the row with these indexes, or if an
 * earlier operation of the same transaction wrote it. */
static bool register_may_replace(const struct reg *r,
                                 const struct reg_register *c,
                                 uint64_t create_index,
                                 uint64_t modify_index)
{
    return modify_index == r->state.index ||
           (register_has(c, REG_REG_REPLACE_AUTHORIZED) && create_index <= c->authorized_index);
}

/* Implements REG_REG_FREE_IDS: another service keeps an ID that it has registered since the sender
 * was authorized. */
static bool register_ids_are_free(struct reg *r,
                                  const struct reg_register *c,
                                  struct reg_result *out)
{
    struct reg_service instance;
    struct reg_check check;
    struct slice used = {NULL, 0};
    if (!register_has(c, REG_REG_FREE_IDS)) {
        return true;
    }
    if (register_has(c, REG_REG_SERVICE) &&
        rows_find_service(r, c->node.name, c->service.id, &instance) &&
        !register_may_replace(r, c, instance.create_index, instance.modify_index) &&
        !slice_ieq(instance.name, c->service.name)) {
        used = c->service.id;
    }
    for (unsigned i = 0; used.len == 0 && i < c->n_checks; i++) {
        if (rows_find_check(r, c->node.name, c->checks[i].check_id, &check) &&
            !register_may_replace(r, c, check.create_index, check.modify_index) &&
            !slice_eq(check.service_id, c->checks[i].service_id)) {
            used = c->checks[i].check_id;
        }
    }
    if (used.len > 0) {
        result_fail(out, E_DENIED, "Permission denied: another service has registered \"%.*s\"",
                    SLICE_ARGS(used));
    }
    return used.len == 0;
}

/* ---- nodes ---- */

/* As in Consul, a known ID with a new name renames the node: it keeps its CreateIndex, and loses
 * its instances and checks. Only a server renames its own node, and keeps the entries that it owns.
 */
static void register_node(struct reg *r, const struct reg_node *requested, bool by_server)
{
    struct buf record = BUF_INIT;
    struct reg_node node = *requested;
    struct reg_node before;
    bool is_renamed = false;
    node.create_index = r->state.index;
    if (rows_find_node_by_id(r, node.id, &before)) {
        is_renamed = !slice_ieq(before.name, node.name);
        if (is_renamed && !by_server && rows_node_is_server(r, before.name)) {
            node.id = slice_of(NULL, 0);
            is_renamed = false;
        } else {
            node.create_index = before.create_index;
        }
    }
    if (is_renamed) {
        buf_add_slice(&record, before.name);
        if (by_server) {
            server_rename_finish(r, buf_slice(&record), node.name);
        }
        catalog_drop_node(r, buf_slice(&record));
    }
    const bool exists = rows_keep_node(r, node.name, &record, &before);
    if (exists && !is_renamed) {
        node.create_index = before.create_index;
    }
    catalog_write_node(r, (struct node_change){.before = exists ? &before : NULL, .after = &node});
    buf_fini(&record);
}

/* ---- instances ---- */

/* A client agent's cache needs no such index, because its checker has a listener (registered.h). */
void catalog_record_registration(struct reg *r, struct slice node, struct slice id)
{
    struct reg_service instance;
    if (r->cache == NULL && id.len > 0 && rows_find_service(r, node, id, &instance) &&
        instance.create_index != r->state.index && !handover_is_client_node(r, node)) {
        registered_index_put(r, &instance);
    }
}

static void register_write_instance(struct reg *r, const struct reg_register *c)
{
    struct buf record = BUF_INIT;
    struct reg_service instance = c->service;
    struct reg_service before;
    instance.node = c->node.name;
    if (rows_keep_service(r, instance.node, instance.id, &record, &before)) {
        instance.create_index = before.create_index;
        instance.node = before.node; /* the name can differ in case */
        owner_keep_service(r, &before, &instance);
        catalog_write_instance(r, (struct instance_change){.before = &before, .after = &instance});
        warmup_note_process(r, &before, &instance);
    } else {
        instance.create_index = rejoin_take_index(r, &instance);
        catalog_write_instance(r, (struct instance_change){.after = &instance});
        warmup_note(r, instance.node, instance.id);
    }
    buf_fini(&record);
}

static void register_instance(struct reg *r, const struct reg_register *c)
{
    const struct slice node = c->node.name;
    const struct slice id = c->service.id;
    /* A restore also registers instances, but on behalf of their original owners. */
    const bool is_from_client = r->command_type == REG_CMD_REGISTER;
    if (register_has(c, REG_REG_MOVE)) {
        handover_take(r, c);
    }
    register_write_instance(r, c);
    superseded_note_registration(r, node, id);
    if (is_from_client && reg_origin_is_agent(c->service.origin)) {
        catalog_record_registration(r, node, id); /* for its separate checks */
    }
    pending_on_register(r, node, id);
    if (is_from_client && c->service.origin == REG_ORIGIN_CLUSTER &&
        !register_has(c, REG_REG_OWN_IDS | REG_REG_BY_HOST)) {
        departed_note_registrar(r, id); /* the client registers for another host */
    }
}

/* ---- the command ---- */

static void register_records(struct reg *r, const struct reg_register *c, struct reg_result *out)
{
    if (!register_node_is_valid(r, c, out) || !register_checks_are_valid(r, c, out) ||
        !register_ids_are_free(r, c, out) || !owned_ids_free(r, c, out) ||
        !superseded_replace(r, c, out)) {
        return;
    }
    const bool has_instance = register_has(c, REG_REG_SERVICE);
    if (register_has(c, REG_REG_NODE)) {
        const bool by_server = has_instance && c->service.origin == REG_ORIGIN_SYSTEM;
        if (by_server && server_rename_step(r, &c->node)) {
            out->ok = false; /* the server sends the command again */
            return;
        }
        if (by_server || !rows_node_is_server(r, c->node.name)) {
            register_node(r, &c->node, by_server);
        }
    }
    if (has_instance) {
        register_instance(r, c);
        if (register_has(c, REG_REG_REPLACE_CHECKS)) {
            out->ok = replace_checks(r, c);
        }
    }
    catalog_register_checks(r, c);
    rejoin_restore_maintenance(r, c);
    if (register_has(c, REG_REG_NODE)) {
        saved_checks_restore_node(r, c->node.name);
    }
    if (has_instance) {
        saved_checks_restore_instance(r, c->node.name, c->service.id);
    }
}

void catalog_write_records(struct reg *r, const struct reg_register *c, struct reg_result *out)
{
    struct buf server = BUF_INIT;
    struct reg_register command = *c;
    if (register_has(c, REG_REG_SERVICE) &&
        owned_has_moved(r, c->node.name, &c->service, &server)) {
        command.node.name = buf_slice(&server);
        command.flags &= ~(uint32_t)REG_REG_NODE;
    }
    register_records(r, &command, out);
    buf_fini(&server);
}

void catalog_refresh_checks(struct reg *r, struct slice node, const struct reg_service *registered)
{
    struct buf server = BUF_INIT;
    const bool has_moved = owned_has_moved(r, node, registered, &server);
    catalog_write_copies(r, has_moved ? buf_slice(&server) : node, registered->id);
    buf_fini(&server);
}

void apply_register(struct reg *r, const struct reg_register *c, struct reg_result *out)
{
    struct buf owner = BUF_INIT;
    struct reg_register command = *c;
    if (owned_stays(r, c, &owner)) {
        command.node.name = buf_slice(&owner);
        command.flags &= ~(uint32_t)REG_REG_NODE;
    }
    catalog_write_records(r, &command, out);
    if (register_has(c, REG_REG_SERVICE) && out->status == 0) {
        catalog_refresh_checks(r, command.node.name, &c->service);
        receiver_record(r, c, command.node.name);
    }
    buf_fini(&owner);
}
