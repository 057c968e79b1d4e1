/* The registration, the results and the deletion of checks, and their effects on warm-up, routes
 * and sessions. */
#include "registry/catalog/commands.h"
#include "registry/catalog/continuity/saved_ttl.h"
#include "registry/catalog/departed.h"
#include "registry/catalog/maintenance.h"
#include "registry/catalog/owner.h"
#include "registry/catalog/process_owner.h"
#include "registry/catalog/restore_pending.h"
#include "registry/catalog/warmup.h"
#include "registry/catalog/write/writer.h"
#include "registry/core/registered.h"
#include "registry/kv/sessions.h"
#include "registry/query/rows.h"
#include "registry/routes/routes.h"

/* Returns true if @check exists, and keeps its instance from passing. */
static bool checks_is_failing(const struct reg_check *check)
{
    return check != NULL && reg_status_of(check->status) != REG_PASSING;
}

/* Writes @change and applies its effects. Returns false if the check is unchanged. */
static bool checks_write(struct reg *r, struct check_change change)
{
    const struct reg_check *before = change.before;
    const struct reg_check *after = change.after;
    const struct reg_check *check = after != NULL ? after : before;
    if (!catalog_write_check(r, change)) {
        return false;
    }
    if (before != NULL && checks_is_failing(before) != checks_is_failing(after)) {
        warmup_note(r, check->node, check->service_id);
    }
    /* Gateways that use DNS also send requests to an instance with a warning. */
    const bool starts_warning = before != NULL && after != NULL &&
                                reg_status_of(before->status) == REG_CRITICAL &&
                                reg_status_of(after->status) != REG_CRITICAL;
    if (checks_is_failing(before) && (!checks_is_failing(after) || starts_warning ||
                                      !slice_eq(before->service_id, check->service_id))) {
        routes_note_recovery(r, before->node, before->service_id);
    }
    if (after == NULL || reg_status_of(after->status) == REG_CRITICAL) {
        sessions_end_of_check(r, check->node, check->check_id);
    }
    return true;
}

/* ---- registrations ---- */

/* Returns true if @c restarts the timers of the existing @check. A catalog write does so only for
 * an external check. A reload can register unchanged checks of files, which must not keep a dead
 * TTL check passing. */
static bool checks_restarts_timers(const struct reg *r,
                                   const struct reg_register *c,
                                   const struct reg_check *check)
{
    if (r->command_type != REG_CMD_REGISTER) {
        return false;
    }
    if ((c->flags & REG_REG_KEEP_STATUS) == 0) {
        return check->origin == REG_ORIGIN_CATALOG;
    }
    return check->origin != REG_ORIGIN_FILE || reg_status_of(check->status) == REG_CRITICAL;
}

static void checks_restart_timers(struct reg *r,
                                  const struct reg_register *c,
                                  const struct reg_check *before,
                                  const struct reg_check *after)
{
    saved_ttl_delete(r, before);
    if (before->probe.kind != REG_PROBE_NONE) {
        registered_notify(r, after,
                          slice_is(reg_confirming_owner(&c->service), OWNER_RELEASED_STAMP));
    }
    if (before->probe.deregister_after_ns > 0 || after->probe.deregister_after_ns > 0) {
        catalog_record_registration(r, after->node, after->service_id);
    }
}

/* Returns true if @check is an operator's maintenance that replaces a client agent's drain. The
 * catalog then owns it, so that an agent that has already ended the drain does not remove it. */
static bool checks_replaces_drain(struct reg *r,
                                  const struct reg_check *before,
                                  const struct reg_check *check)
{
    return reg_is_drain(before) && reg_is_operator_maintenance(check) &&
           slice_eq(before->service_id, check->service_id) && !rows_node_is_server(r, before->node);
}

static void checks_register(struct reg *r,
                            const struct reg_register *c,
                            const struct reg_check *requested)
{
    struct buf record = BUF_INIT;
    struct reg_check check = *requested;
    struct reg_check before;
    struct check_change change = {.after = &check};
    check.node = c->node.name;
    check.create_index = r->state.index;
    if (rows_keep_check(r, check.node, check.check_id, &record, &before)) {
        change.before = &before;
        check.create_index = before.create_index;
        check.node = before.node; /* the name can differ in case */
        if ((c->flags & REG_REG_KEEP_STATUS) != 0 && !pending_is_replaced(r, &before)) {
            check.status = before.status;
            check.output = before.output;
        }
        if (!checks_replaces_drain(r, &before, &check) && owner_keep_check(&before, &check)) {
            change.cause = CHANGE_OVERWRITE;
        }
    }
    if (check.status.len == 0) {
        check.status = SLICE_LIT("critical");
    }
    checks_write(r, change);
    if (change.before != NULL && checks_restarts_timers(r, c, &check)) {
        checks_restart_timers(r, c, &before, &check);
    } else if (change.before != NULL && before.probe.ttl_ns != check.probe.ttl_ns) {
        saved_ttl_delete(r, &before);
    }
    buf_fini(&record);
}

/* Returns true if @check is a drain that would replace an operator's maintenance. Its sender has
 * not seen that maintenance: the requests were concurrent, or a client agent was disconnected. */
static bool checks_drain_yields(struct reg *r, struct slice node, const struct reg_check *check)
{
    struct reg_check stored;
    return r->cache == NULL && reg_is_drain(check) &&
           rows_find_check(r, node, check->check_id, &stored) &&
           slice_eq(stored.service_id, check->service_id) && reg_is_operator_maintenance(&stored) &&
           reg_maintenance_period(&stored).len == 0;
}

/* Registers a maintenance check without replacing another period (maintenance.h). */
static void checks_register_maintenance(struct reg *r,
                                        const struct reg_register *c,
                                        const struct reg_check *requested)
{
    struct buf id = BUF_INIT;
    struct buf record = BUF_INIT;
    struct reg_check check = *requested;
    struct reg_check displaced;
    check.node = c->node.name;
    /* A check without a period needs slot 0. The catalog cannot replace an owned check there. */
    if (!maintenance_assign_slot(r, &check, 0, &id) && reg_maintenance_slot(&check) == 0 &&
        rows_keep_check(r, check.node, check.check_id, &record, &displaced) &&
        (check.origin != REG_ORIGIN_CATALOG || displaced.origin == REG_ORIGIN_CATALOG) &&
        maintenance_assign_slot(r, &displaced, 1, &id)) {
        checks_register(r, c, &displaced);
    }
    checks_register(r, c, &check);
    buf_fini(&record);
    buf_fini(&id);
}

void catalog_register_checks(struct reg *r, const struct reg_register *c)
{
    for (unsigned i = 0; i < c->n_checks; i++) {
        if (!reg_is_maintenance(&c->checks[i])) {
            checks_register(r, c, &c->checks[i]);
        } else if (!checks_drain_yields(r, c->node.name, &c->checks[i])) {
            checks_register_maintenance(r, c, &c->checks[i]);
        }
    }
}

/* ---- results and deletions ---- */

void apply_check_status(struct reg *r, const struct reg_check_status *c, struct reg_result *out)
{
    struct buf record = BUF_INIT;
    struct reg_check before;
    if (!rows_keep_check(r, c->node, c->check_id, &record, &before) ||
        (c->create_index != 0 && c->create_index != before.create_index)) {
        result_fail(out, E_NOTFOUND, "Unknown check ID \"%.*s\"", SLICE_ARGS(c->check_id));
    } else if (c->modify_index != 0 && c->modify_index != before.modify_index) {
        result_fail(out, E_BUSY, "Check \"%.*s\" was modified concurrently",
                    SLICE_ARGS(c->check_id));
    } else {
        struct reg_check after = before;
        saved_ttl_delete(r, &before);
        after.status = c->status;
        after.output = c->output;
        const struct check_change change = {
            .before = &before, .after = &after, .cause = CHANGE_RESULT};
        if (checks_write(r, change)) {
            pending_on_result(r, &after);
        }
    }
    buf_fini(&record);
}

void catalog_drop_check(struct reg *r, struct slice node, struct slice id)
{
    struct buf record = BUF_INIT;
    struct reg_check check;
    if (rows_keep_check(r, node, id, &record, &check)) {
        saved_ttl_delete(r, &check);
        departed_note_check(r, &check);
        checks_write(r, (struct check_change){.before = &check});
    }
    buf_fini(&record);
}
