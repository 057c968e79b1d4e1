/* The maintenance of a host is one saved row, and a copy of it as a check of each cluster-owned
 * instance. A copy moves with its instance, also to a client agent. */
#include "registry/catalog/period.h"

#include "registry/catalog/commands.h"
#include "registry/catalog/maintenance.h"
#include "registry/catalog/saved_checks.h"
#include "registry/catalog/write/addresses.h"
#include "registry/codec.h"
#include "registry/query/rows.h"

COMMAND_CODEC(reg_period,
              reg_command_period,
              REG_CMD_PERIOD,
              U8(verb),
              BOOL(is_host),
              BYTES(scope),
              BYTES(service_id),
              BYTES(service_name),
              BYTES(check_id),
              BYTES(definition),
              BYTES(reason),
              CHECK(m->verb >= REG_PERIOD_START_HOST && m->verb <= REG_PERIOD_END_SAVED &&
                    m->scope.len > 0));

/* Returns true if the instance has the maintenance of its host. @id then has the check ID. */
static bool period_has_host_check(struct reg *r,
                                  struct slice node,
                                  struct slice service_id,
                                  struct buf *id)
{
    struct reg_check check;
    return rows_find_check(r, node, reg_host_maintenance_id(id, service_id), &check) &&
           slice_eq(check.service_id, service_id);
}

static void period_remove_host_check(struct reg *r, struct slice node, struct slice service_id)
{
    struct buf id = BUF_INIT;
    if (period_has_host_check(r, node, service_id, &id)) {
        catalog_drop_check(r, node, buf_slice(&id));
    }
    buf_fini(&id);
}

void period_on_check_ended(struct reg *r, const struct reg_check *check)
{
    struct buf record = BUF_INIT;
    struct buf instances = BUF_INIT;
    struct buf id = BUF_INIT;
    struct reg_service instance;
    if (!reg_is_host_maintenance(check) ||
        !rows_keep_service(r, check->node, check->service_id, &record, &instance)) {
        return;
    }
    bool is_last = reg_scope_of(&instance).is_host;
    addresses_instances(r, instance.address, REG_HOST_INSTANCES_MAX, &instances);
    for (struct rd in = rd_of(buf_slice(&instances)); is_last && rd_left(&in) > 0;) {
        const struct slice node = rd_bytes(&in);
        is_last = !period_has_host_check(r, node, rd_bytes(&in), &id);
    }
    if (is_last) {
        saved_checks_end(r, reg_scope_of(&instance),
                         &(struct reg_check){.check_id = SLICE_LIT(REG_HOST_MAINTENANCE),
                                             .definition = check->definition});
    }
    buf_fini(&id);
    buf_fini(&instances);
    buf_fini(&record);
}

static void period_change_host(struct reg *r, const struct reg_period *period)
{
    void (*change)(struct reg *, struct slice node, struct slice id) = period_remove_host_check;
    if (period->verb == REG_PERIOD_START_HOST) {
        saved_checks_add_host(r, &(struct reg_check){.node = period->scope,
                                                     .check_id = SLICE_LIT(REG_HOST_MAINTENANCE),
                                                     .name = SLICE_LIT("Node Maintenance Mode"),
                                                     .status = SLICE_LIT("critical"),
                                                     .notes = period->reason,
                                                     .type = SLICE_LIT("maintenance"),
                                                     .definition = period->definition,
                                                     .origin = REG_ORIGIN_AGENT});
        change = saved_checks_restore_instance;
    } else {
        saved_checks_end_host(r, period->scope);
    }
    struct buf instances = BUF_INIT;
    addresses_instances(r, period->scope, REG_HOST_COPIES_MAX, &instances);
    for (struct rd in = rd_of(buf_slice(&instances)); rd_left(&in) > 0;) {
        const struct slice node = rd_bytes(&in);
        change(r, node, rd_bytes(&in));
    }
    buf_fini(&instances);
}

void apply_period(struct reg *r, const struct reg_period *period, struct reg_result *out)
{
    if (r->feature_version < FEATURE_SAVED_CHECKS) {
        result_fail(out, E_UNSUPPORTED, "The upgrade has not been finalized");
    } else if (period->verb == REG_PERIOD_END_SAVED) {
        saved_checks_end(r, (struct reg_scope){period->is_host, period->scope},
                         &(struct reg_check){.service_id = period->service_id,
                                             .service_name = period->service_name,
                                             .check_id = period->check_id,
                                             .definition = period->definition});
    } else {
        period_change_host(r, period);
    }
}
