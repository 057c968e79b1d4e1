/* PUT /v1/x/deregister: deregisters instances of a service, or with Undo restores them. */
#include "api/console/bulk.h"
#include "api/console/handlers.h"
#include "registry/catalog/maintenance.h"
#include "registry/catalog/saved_checks.h"
#include "registry/catalog/shared_id.h"

/* Plans the end of the periods that the deregistration of @s will have saved. */
static void plan_end_of_periods(struct api_req *r, const struct reg_service *s)
{
    struct reg_iter it;
    struct reg_check check;
    bool has_period = false;
    reg_instance_checks(r->reader, &it, s->node, s->id);
    while (!has_period && reg_checks_next(&it, &check)) {
        has_period = reg_is_operator_maintenance(&check);
    }
    reg_iter_end(&it);
    if (has_period && reg_reader_feature_version(r->reader) >= FEATURE_SAVED_CHECKS) {
        const struct reg_scope scope = reg_scope_of(s);
        bulk_plan_period(bulk_of(r),
                         &(struct reg_period){.verb = REG_PERIOD_END_SAVED,
                                              .is_host = scope.is_host,
                                              .scope = scope.name,
                                              .service_name = s->name,
                                              .service_id = shared_id_plain(s->id, s->address)});
    }
}

static bool plan_deregistration(struct api_req *r, const struct reg_service *s, bool visible)
{
    struct bulk *bulk = bulk_of(r);
    if (s->origin == REG_ORIGIN_SYSTEM) {
        return false;
    }
    const struct reg_txn_op op = {.kind = REG_TXN_SERVICE,
                                  .verb = REG_TXN_DELETE,
                                  .service = {.origin = s->origin, .node = s->node, .id = s->id}};
    bulk_plan_delete(r, &op, visible);
    plan_end_of_periods(r, s);
    if (visible) {
        json_str(&bulk->listed, s->id);
    }
    return true;
}

static enum bulk_effect deregistration_effect(struct api_req *r, const struct reg_service *s)
{
    (void)r;
    return s->origin == REG_ORIGIN_SYSTEM ? BULK_UNCHANGED : BULK_MAKES_UNHEALTHY;
}

static void start_deregistration(struct api_req *r)
{
    bulk_of(r)->list_name = "Removed";
    bulk_plan_each(r, plan_deregistration);
    bulk_apply(r, "Deregistered service");
}

static void on_restore_planned(struct api_req *r, void *arg)
{
    struct bulk *bulk = arg;
    bulk->list_name = "Restored";
    if (bulk->dry_run) {
        bulk_preview(r, NULL);
    } else {
        bulk_apply(r, "Restored deregistered service");
    }
}

static void start_instance_restore(struct api_req *r)
{
    bulk_parse_since(r);
    stepped_write_use_file(r);
    api_work(r, bulk_plan_restore, bulk_of(r), on_restore_planned);
}

void deregister_put(struct api_req *r)
{
    const struct bulk *bulk = bulk_begin(r, false);
    if (bulk == NULL) {
        return;
    }
    if (bulk->in.undo && bulk->n_ids == 0 && bulk->in.since.len == 0) {
        api_reply_error(r, 400, "Missing IDs: list the instances to restore, or specify Since");
    } else if (bulk->dry_run && !bulk->in.undo) {
        bulk_preview(r, deregistration_effect);
    } else {
        api_await_fresh(r, false, bulk->in.undo ? start_instance_restore : start_deregistration);
    }
}
