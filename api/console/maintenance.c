/* PUT /v1/x/maintenance: enables or disables maintenance mode for instances of a service.
 *
 * It writes the same check as /v1/agent/service/maintenance, also for instances without an agent.
 * Either endpoint, and `rollcall maint`, can therefore disable it. On the node of a client agent
 * a new check belongs to the catalog, because the agent removes agent checks that it does not know.
 */
#include "registry/catalog/maintenance.h"

#include "api/console/bulk.h"
#include "api/console/handlers.h"
#include "base/clock.h"
#include "registry/history/changelog.h"
#include "registry/query/members.h"
#include "registry/query/visibility.h"

#define DEFAULT_REASON                                                                             \
    "Maintenance mode is enabled for this service, but no reason was provided. This is a default " \
    "message."

/* Returns the ID of the maintenance check of @s. It lives as long as @r. */
static struct slice maintenance_check_id(struct api_req *r, const struct reg_service *s)
{
    struct buf *id = api_buf(r);
    buf_add_str(id, "_service_maintenance:");
    buf_add_slice(id, s->id);
    return buf_slice(id);
}

static void plan_check(struct api_req *r, const struct reg_check *check, bool visible)
{
    struct bulk *bulk = bulk_of(r);
    struct reg_txn_op op = {
        .kind = REG_TXN_CHECK, .verb = bulk->in.undo ? REG_TXN_CAS : REG_TXN_SET, .check = *check};
    op.check.modify_index = bulk_replaced_check(bulk, r->reader, check);
    bulk->write.growth += op.check.modify_index == 0 ? (int64_t)check->notes.len : 0;
    write_plan_add(&bulk->write.plan, &op, 1, visible);
}

static bool plan_enable(struct api_req *r, const struct reg_service *s, bool visible)
{
    struct bulk *bulk = bulk_of(r);
    struct buf *definition = api_buf(r);
    if (bulk->until_ns != 0) {
        reg_maintenance_define(definition, bulk->until_ns);
    }
    const struct slice id = maintenance_check_id(r, s);
    struct reg_check old;
    const bool by_agent =
        reg_node_is_client_agent(r->reader, s->node)
            ? reg_check_find(r->reader, s->node, id, &old) && reg_origin_is_agent(old.origin)
            : reg_origin_is_agent(s->origin);
    const struct reg_check check = {
        .node = s->node,
        .check_id = id,
        .name = SLICE_LIT("Service Maintenance Mode"),
        .status = SLICE_LIT("critical"),
        .notes = bulk->in.reason.len > 0 ? bulk->in.reason : SLICE_LIT(DEFAULT_REASON),
        .type = SLICE_LIT("maintenance"),
        .definition = buf_slice(definition),
        .service_id = s->id,
        .origin = by_agent ? REG_ORIGIN_AGENT : REG_ORIGIN_CATALOG};
    plan_check(r, &check, visible);
    if (check.check_id.len <= s->id.len || !buf_ok(definition)) {
        stepped_write_refuse(&bulk->write, 503, "Out of memory while planning the maintenance");
    }
    return true;
}

/* Returns whether @s has an ended maintenance that an undo resumes, and plans that unless this is a
 * dry run. Maintenance that is active again stays as it is, but also counts as resumed. */
static bool plan_resume(struct api_req *r, const struct reg_service *s, bool visible)
{
    const struct bulk *bulk = bulk_of(r);
    struct reg_change change;
    struct reg_changelog *log =
        reg_changelog_of(r->reader, REG_KIND_CHECK, s->node, maintenance_check_id(r, s));
    bool resumes = reg_changelog_next(log, &change) && change.index > bulk->since_index;
    if (resumes && !change.exists) {
        const int64_t until_ns = reg_maintenance_until(&change.before.check);
        resumes = slice_eq(change.before.check.service_id, s->id) &&
                  (until_ns == 0 || until_ns > clock_wall_ns());
        if (reg_node_is_client_agent(r->reader, s->node)) {
            change.before.check.origin = REG_ORIGIN_CATALOG;
        }
        if (resumes && !bulk->dry_run) {
            plan_check(r, &change.before.check, visible);
        }
    }
    reg_changelog_end(log);
    return resumes;
}

/* An agent's own maintenance check can have another ID, so callers examine all checks. */
static bool is_disabled_by_request(const struct api_req *r, const struct reg_check *check)
{
    return reg_is_maintenance(check) && check->create_index > bulk_of(r)->since_index &&
           reg_check_is_visible_on_any_node(r->acl, check);
}

static bool plan_disable(struct api_req *r, const struct reg_service *s, bool visible)
{
    struct reg_iter it;
    struct reg_txn_op op = {.kind = REG_TXN_CHECK, .verb = REG_TXN_DELETE};
    reg_instance_checks(r->reader, &it, s->node, s->id);
    while (reg_checks_next(&it, &op.check)) {
        if (is_disabled_by_request(r, &op.check)) {
            op.check.notes = slice_of(NULL, 0); /* it can be long, and a deletion ignores it */
            bulk_plan_delete(r, &op, visible);
        }
    }
    reg_iter_end(&it);
    return true;
}

static enum bulk_effect maintenance_effect(struct api_req *r, const struct reg_service *s)
{
    const struct bulk *bulk = bulk_of(r);
    struct reg_iter it;
    struct reg_check check;
    if (bulk->in.enable) {
        return !bulk->in.undo || plan_resume(r, s, true) ? BULK_MAKES_UNHEALTHY : BULK_UNCHANGED;
    }
    reg_host_checks(r->reader, &it, s);
    bool healthy = !reg_checks_bar(&it, false);
    reg_instance_checks(r->reader, &it, s->node, s->id);
    while (healthy && reg_checks_next(&it, &check)) {
        healthy = is_disabled_by_request(r, &check) ||
                  !reg_status_bars(reg_status_of(check.status), false);
    }
    reg_iter_end(&it);
    return healthy ? BULK_MAKES_HEALTHY : BULK_MAKES_UNHEALTHY;
}

static void change_maintenance(struct api_req *r)
{
    const struct bulk_request *in = &bulk_of(r)->in;
    bulk_parse_since(r);
    if (in->enable) {
        bulk_plan_each(r, in->undo ? plan_resume : plan_enable);
        bulk_apply(r, "Entered maintenance mode");
    } else {
        bulk_plan_each(r, plan_disable);
        bulk_apply(r, "Left maintenance mode");
    }
}

void maintenance_put(struct api_req *r)
{
    const struct bulk *bulk = bulk_begin(r);
    if (bulk == NULL) {
        return;
    }
    if (bulk->dry_run) {
        bulk_parse_since(r);
        bulk_preview(r, maintenance_effect);
    } else if (bulk->in.enable && bulk->until_ns != 0 && bulk->until_ns <= clock_wall_ns()) {
        api_reply_error(r, 400, "Invalid Until: the time is in the past");
    } else if (bulk->until_ns != 0 && reg_feature_version(r->server->store) < FEATURE_HISTORY) {
        api_reply_error(r, 503, "Until is unavailable until all servers are upgraded");
    } else {
        api_await_fresh(r, false, change_maintenance);
    }
}
