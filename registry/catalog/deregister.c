/* The deregistration of instances and nodes. A row is deleted after the rows that belong to it. If
 * those are many, lazy_deregister.c deletes them. */
#include "registry/catalog/commands.h"
#include "registry/catalog/continuity/receiver.h"
#include "registry/catalog/coord.h"
#include "registry/catalog/departed.h"
#include "registry/catalog/handover.h"
#include "registry/catalog/maintenance.h"
#include "registry/catalog/owner.h"
#include "registry/catalog/period.h"
#include "registry/catalog/rejoin.h"
#include "registry/catalog/saved_checks.h"
#include "registry/catalog/warmup.h"
#include "registry/catalog/write/writer.h"
#include "registry/core/registered.h"
#include "registry/gc/resume_cursor.h"
#include "registry/kv/sessions.h"
#include "registry/query/rows.h"

/* Calls @drop for each of the @ids, up to the work limit of a transaction. */
static void deregister_each(struct reg *r,
                            struct slice node,
                            const struct buf *ids,
                            void (*drop)(struct reg *r, struct slice node, struct slice id))
{
    for (struct rd it = rd_of(buf_slice(ids)); rd_left(&it) > 0 && txn_goes_on(r, STEPS_DELETE);) {
        drop(r, node, rd_bytes(&it));
    }
}

/* ---- instances ---- */

static void deregister_instance_checks(struct reg *r, const struct reg_service *instance)
{
    struct buf ids = BUF_INIT;
    if (!lazy_delete_checks(r, instance)) {
        rows_instance_check_ids(r, instance->node, instance->id, &ids);
        deregister_each(r, instance->node, &ids, catalog_drop_check);
    }
    buf_fini(&ids);
}

void catalog_drop_copied_service(struct reg *r, struct slice node, struct slice id)
{
    struct buf record = BUF_INIT;
    struct reg_service instance;
    if (rows_keep_service(r, node, id, &record, &instance)) {
        warmup_note(r, instance.node, instance.id);
        deregister_instance_checks(r, &instance);
        owner_forget_service(r, &instance);
        departed_note(r, &instance);
        receiver_forget(r, &instance);
        registered_index_delete(r, &instance);
        catalog_write_instance(r, (struct instance_change){.before = &instance});
    }
    buf_fini(&record);
}

/* @by_agent is true if the program or its agent has asked for the deregistration. */
static void deregister_instance(struct reg *r, struct slice node, struct slice id, bool by_agent)
{
    struct buf record = BUF_INIT;
    struct reg_service instance;
    if (rows_keep_service(r, node, id, &record, &instance)) {
        saved_checks_add_instance(r, &instance, by_agent || instance.origin == REG_ORIGIN_CATALOG);
        catalog_drop_copied_service(r, node, id);
    }
    buf_fini(&record);
}

void catalog_drop_service(struct reg *r, struct slice node, struct slice id)
{
    deregister_instance(r, node, id, false);
}

/* ---- nodes ---- */

static void deregister_node_entries(struct reg *r, struct slice node)
{
    struct buf ids = BUF_INIT;
    if (!lazy_delete_node(r, node)) {
        rows_service_ids(r, node, &ids);
        deregister_each(r, node, &ids, catalog_drop_copied_service);
        buf_reset(&ids);
        rows_check_ids(r, node, &ids); /* the node's own checks remain */
        deregister_each(r, node, &ids, catalog_drop_check);
    }
    buf_fini(&ids);
}

static void on_node_deleted(struct reg *r, const struct node_change *change)
{
    coords_drop(r, change->before->name);
    resume_cursor_clear(r, change->before->name);
}

void catalog_drop_node(struct reg *r, struct slice name)
{
    struct buf record = BUF_INIT;
    struct reg_node node;
    if (rows_keep_node(r, name, &record, &node)) {
        rejoin_save(r, &node);
        saved_checks_add_node(r, &node);
        sessions_evacuate(r, node.name);
        sessions_end_of_node(r, node.name);
        deregister_node_entries(r, node.name);
        catalog_write_node(r, (struct node_change){.before = &node, .on_stored = on_node_deleted});
    }
    buf_fini(&record);
}

/* ---- the command ---- */

/* Returns true if @c is an automatic deregistration of @instance whose reason has ceased to apply.
 */
static bool deregister_is_outdated(struct reg *r,
                                   const struct reg_deregister *c,
                                   const struct reg_service *instance)
{
    struct reg_check check;
    if (c->decided_index == 0) {
        return false;
    }
    return instance->modify_index > c->decided_index ||
           registered_index_get(r->tx, instance) > c->decided_index ||
           !rows_find_check(r, c->node, c->check_id, &check) ||
           check.create_index > c->decided_index || reg_status_of(check.status) != REG_CRITICAL;
}

/* A client agent has no record of the maintenance @check, as after the loss of its data directory.
 * The catalog owns the check from now on, so that the agent leaves it alone. */
static void deregister_adopt_maintenance(struct reg *r, const struct reg_check *check)
{
    if (r->feature_version >= FEATURE_SAVED_CHECKS && reg_is_maintenance(check) &&
        handover_is_client_node(r, check->node)) {
        struct reg_check adopted = *check;
        adopted.origin = REG_ORIGIN_CATALOG;
        catalog_write_check(r, (struct check_change){.before = check, .after = &adopted});
    }
}

/* Returns true if the check of @c was deleted. */
static bool deregister_check(struct reg *r, const struct reg_deregister *c)
{
    struct buf record = BUF_INIT;
    struct reg_check check;
    const bool exists = rows_keep_check(r, c->node, c->check_id, &record, &check);
    const bool deletes = exists && (!c->only_drain || reg_is_drain(&check));
    if (deletes) {
        catalog_drop_check(r, c->node, c->check_id);
        period_on_check_ended(r, &check);
    } else if (exists) {
        deregister_adopt_maintenance(r, &check);
    }
    buf_fini(&record);
    return deletes;
}

void apply_deregister(struct reg *r, const struct reg_deregister *c, struct reg_result *out)
{
    if (c->service_id.len > 0) {
        struct reg_service instance;
        out->ok = rows_find_service(r, c->node, c->service_id, &instance) &&
                  !deregister_is_outdated(r, c, &instance);
        if (out->ok && c->only_drain) { /* of its maintenance, only a drain ends */
            rejoin_save_maintenance(r, c->node, c->service_id);
        }
        if (out->ok) {
            deregister_instance(r, c->node, c->service_id,
                                r->command_type == REG_CMD_DEREGISTER && !c->only_drain);
        }
    } else if (c->check_id.len > 0) {
        out->ok = deregister_check(r, c);
    } else {
        struct reg_node node;
        out->ok = rows_find_node(r, c->node, &node);
        catalog_drop_node(r, c->node);
    }
}
