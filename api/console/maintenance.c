/* PUT /v1/x/maintenance: a check for each instance, as /v1/agent/service/maintenance makes it, also
 * for instances that no agent has. So either endpoint, and `rollcall maint`, can end it. */
#include "registry/catalog/maintenance.h"

#include "api/console/bulk.h"
#include "api/console/handlers.h"
#include "base/clock.h"
#include "registry/acl/visibility.h"
#include "registry/history/changelog.h"

static const char by_default[] =
    "Maintenance mode is enabled for this service, but no reason was provided. This is a default "
    "message.";

/* ---- what it would do ---- */

/* Would @s be in answers without a maintenance of its own? */
static bool maintenance_lets_back(struct api_req *r, const struct reg_service *s)
{
    struct reg_iter it;
    struct reg_check c;
    bool well = true;
    reg_host_checks(r->reader, &it, s);
    if (reg_checks_bar(&it, false)) {
        return false;
    }
    reg_instance_checks(r->reader, &it, s->node, s->id);
    while (well && reg_checks_next(&it, &c)) {
        well = reg_is_maintenance(&c) || !reg_status_bars(reg_status_of(c.status), false);
    }
    reg_iter_end(&it);
    return well;
}

static bool maintenance_takes_out(struct api_req *r, const struct reg_service *s)
{
    (void)r;
    (void)s;
    return false;
}

static void maintenance_render(struct api_req *r, struct buf *out)
{
    const struct bulk *a = r->user;
    bulk_render_preview(r, out, a->in.enable ? maintenance_takes_out : maintenance_lets_back);
}

/* ---- doing it ---- */

/* Let @c be as it was when it was there last, if that is remembered. */
static void maintenance_recall(struct api_req *r, struct reg_check *c)
{
    struct reg_change change;
    bool found = false;
    struct reg_changelog *story = reg_changelog_of(r->reader, REG_KIND_CHECK, c->node, c->check_id);
    while (!found && reg_changelog_next(story, &change)) {
        found = change.existed;
    }
    if (found) {
        const struct reg_check *was = &change.before.check;
        const bool ends = reg_maintenance_until(was) > clock_wall_ns();
        c->notes = api_copy(r, was->notes);
        c->definition = ends ? api_copy(r, was->definition) : c->definition;
    }
    reg_changelog_end(story);
}

static struct reg_check maintenance_check(struct api_req *r, const struct reg_service *s)
{
    const struct bulk *a = r->user;
    struct buf *id = api_buf(r);
    struct buf *definition = api_buf(r);
    buf_add_str(id, "_service_maintenance:");
    buf_add_slice(id, s->id);
    if (a->until_ns != 0) {
        reg_maintenance_define(definition, a->until_ns);
    }
    struct reg_check c = {
        .node = api_copy(r, s->node),
        .check_id = buf_slice(id),
        .name = SLICE_LIT("Service Maintenance Mode"),
        .status = SLICE_LIT("critical"),
        .notes = a->in.reason.len > 0 ? a->in.reason : slice_str(by_default),
        .type = SLICE_LIT("maintenance"),
        .definition = buf_slice(definition),
        .service_id = api_copy(r, s->id),
        .origin = reg_origin_is_agent(s->origin) ? REG_ORIGIN_AGENT : REG_ORIGIN_CATALOG};
    if (a->in.undo) {
        maintenance_recall(r, &c);
    }
    return c;
}

/* The maintenance that @s has; an agent's own may have another id. */
static void maintenance_end(struct api_req *r, struct bulk *a, const struct reg_service *s)
{
    struct reg_iter it;
    struct reg_check c;
    const struct acl *as = reg_read_as(r->reader, NULL);
    reg_instance_checks(r->reader, &it, s->node, s->id);
    while (a->n < BULK_MAX && reg_checks_next(&it, &c)) {
        if (reg_is_maintenance(&c) && reg_check_is_visible_on_any_node(r->acl, &c)) {
            bulk_add(a, &(struct reg_txn_op){.kind = REG_TXN_CHECK,
                                             .verb = REG_TXN_DELETE,
                                             .check = {.origin = c.origin,
                                                       .node = api_copy(r, c.node),
                                                       .check_id = api_copy(r, c.check_id)}});
        }
    }
    reg_iter_end(&it);
    (void)reg_read_as(r->reader, as);
}

/* The operations for all that are meant. Returns how many instances these are. */
static unsigned maintenance_plan(struct api_req *r, struct bulk *a)
{
    struct reg_iter it;
    struct reg_service s;
    unsigned n = 0;
    bool hidden = false;
    reg_read_begin(r->reader);
    (void)reg_read_as(r->reader, r->acl);
    reg_instances(r->reader, &it, a->in.service);
    while (n <= BULK_MAX && reg_instances_next_on_any_node(&it, &s)) {
        if (!bulk_selects(a, s.node, s.id)) {
            continue;
        }
        n++;
        hidden = hidden || !reg_instance_is_visible(r->acl, s.name, s.node);
        if (!a->in.enable) {
            maintenance_end(r, a, &s);
        } else if (a->n < BULK_MAX) {
            bulk_add(a, &(struct reg_txn_op){.kind = REG_TXN_CHECK,
                                             .verb = REG_TXN_SET,
                                             .check = maintenance_check(r, &s)});
        }
    }
    reg_iter_end(&it);
    reg_read_end(r->reader);
    if (hidden) {
        bulk_mark_filtered(r);
    }
    return n;
}

static void maintenance_done(struct api_req *r)
{
    api_reply_json(r, SLICE_LIT("{}"));
}

static void maintenance_run(struct api_req *r)
{
    struct bulk *a = r->user;
    const unsigned n = maintenance_plan(r, a);
    const char *denial = bulk_replacement_denial(r);
    a->what = a->in.enable ? "Entered maintenance mode" : "Left maintenance mode";
    a->done = maintenance_done;
    if (n == 0) {
        api_reply_error(r, 404, "No matching instance was found");
    } else if (n > BULK_MAX) {
        api_reply_error(r, 400, "The request matches more than %d instances: select fewer with IDs",
                        BULK_MAX);
    } else if (denial != NULL) {
        api_reply_denied(r, denial);
    } else {
        bulk_send(r);
    }
}

void maintenance_put(struct api_req *r)
{
    if (!bulk_begin(r)) {
        return;
    }
    const struct bulk *a = r->user;
    if (api_flag(r, "dry-run")) {
        bulk_preview(r, maintenance_render);
    } else if (a->in.enable && a->until_ns != 0 && a->until_ns <= clock_wall_ns()) {
        api_reply_error(r, 400, "Invalid Until: the time is in the past");
    } else if (a->until_ns != 0 && reg_rules(r->server->store) < FEATURE_HISTORY) {
        api_reply_error(r, 503, "Until is unavailable until all servers are upgraded");
    } else {
        api_await_fresh(r, false, maintenance_run);
    }
}
