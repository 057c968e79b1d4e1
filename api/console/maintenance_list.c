/* GET /v1/x/maintenance: lists the maintenance periods, also those of instances and nodes that are
 * not registered (registry/catalog/saved_checks.h). */
#include "api/console/handlers.h"
#include "api/endpoints/common.h"
#include "base/clock.h"
#include "base/text/json_emit.h"
#include "registry/catalog/maintenance.h"
#include "registry/catalog/saved_checks.h"
#include "registry/catalog/shared_id.h"

enum { LISTED_PERIODS_MAX = 20000 };

struct period_listing {
    struct api_req *r;
    struct json json;
    struct reg_now now;
    struct slice node, host, service, id; /* the filters; each may be empty */
    unsigned count;
    bool is_filtered;
};

/* One period. Its check has the name of its node, which is empty if only the host is known. */
struct listed_period {
    struct reg_check check;
    struct slice host; /* empty unless the scope is a host */
    bool is_registered;
};

static bool periods_selects(const struct period_listing *listing,
                            const struct listed_period *period)
{
    const struct reg_check *check = &period->check;
    const struct slice wanted = shared_id_plain(listing->id, period->host);
    return (listing->node.len == 0 || slice_ieq(listing->node, check->node)) &&
           (listing->host.len == 0 || slice_ieq(listing->host, period->host) ||
            reg_same_ip(listing->host, period->host)) &&
           (listing->service.len == 0 || slice_ieq(listing->service, check->service_name)) &&
           (wanted.len == 0 || slice_eq(wanted, shared_id_plain(check->service_id, period->host)));
}

/* Returns false if the list is full. A host needs the permission of a node with its address. */
static bool periods_add(struct period_listing *listing, const struct listed_period *period)
{
    const struct reg_check *check = &period->check;
    const struct acl *acl = listing->r->acl;
    if (!reg_is_maintenance(check) || !periods_selects(listing, period) ||
        (!period->is_registered && reg_maintenance_has_expired(check, listing->now))) {
        return true;
    }
    if (!acl_may(acl, ACL_NODE, check->node.len > 0 ? check->node : period->host, ACL_READ) ||
        (check->service_id.len > 0 && !acl_may(acl, ACL_SERVICE, check->service_name, ACL_READ))) {
        listing->is_filtered = true;
        return true;
    }
    if (++listing->count > LISTED_PERIODS_MAX) {
        return false;
    }
    json_emit(&listing->json,
              "{Node:?,Host:?,Service:?,ID:?,Period:?,Reason:?,Until:?,Registered:?}",
              J(check->node), J(period->host), J(check->service_name), J(check->service_id),
              J(reg_maintenance_selector(check)), J(check->notes),
              J_TIME_MS(reg_maintenance_until(check) / 1000000), J_BOOL(period->is_registered));
    return true;
}

static bool periods_add_saved(void *arg, bool is_host, const struct reg_check *check)
{
    struct listed_period period = {.check = *check};
    if (is_host) {
        period.host = check->node;
        period.check.node = SLICE_LIT("");
    }
    return periods_add(arg, &period);
}

static void periods_add_registered(struct period_listing *listing, struct reg_reader *reader)
{
    struct reg_iter it;
    struct reg_service instance;
    struct listed_period period = {.is_registered = true};
    bool more = true;
    reg_state_checks(reader, &it, SLICE_LIT("critical"));
    while (more && reg_checks_next(&it, &period.check)) {
        const struct reg_check *check = &period.check;
        period.host = SLICE_LIT("");
        if (reg_is_maintenance(check) && check->service_id.len > 0 &&
            reg_service_find(reader, check->node, check->service_id, &instance)) {
            const struct reg_scope scope = reg_scope_of(&instance);
            period.check.service_name = instance.name;
            period.host = scope.is_host ? scope.name : period.host;
        }
        more = periods_add(listing, &period);
    }
    reg_iter_end(&it);
}

static void periods_write(struct api_req *r, struct buf *out)
{
    struct period_listing listing = {.r = r,
                                     .json = json_to(out),
                                     .now = reg_now(r->reader, clock_wall_ns()),
                                     .node = api_value(r, "node"),
                                     .host = api_value(r, "host"),
                                     .service = api_value(r, "service"),
                                     .id = api_value(r, "id")};
    const struct acl *caller = reg_read_as(r->reader, NULL);
    json_obj(&listing.json);
    json_arr_member(&listing.json, "Periods");
    periods_add_registered(&listing, r->reader);
    reg_saved_checks_each(r->reader, (struct reg_scope){false, listing.node}, periods_add_saved,
                          &listing);
    reg_saved_checks_each(r->reader, (struct reg_scope){true, listing.host}, periods_add_saved,
                          &listing);
    json_arr_end(&listing.json);
    json_put_optional_bool(&listing.json, "MorePeriods", listing.count > LISTED_PERIODS_MAX);
    json_obj_end(&listing.json);
    (void)reg_read_as(r->reader, caller); /* it returns NULL */
    if (listing.is_filtered) {
        reg_read_hide(r->reader);
    }
    if (listing.is_filtered && r->who->anonymous) { /* api_reply_render() covers other tokens */
        api_set_header(r, "X-Consul-Results-Filtered-By-Acls", SLICE_LIT("true"));
    }
}

static void periods_reply(struct api_req *r)
{
    api_reply_render(r, periods_write);
}

void maintenance_get(struct api_req *r)
{
    api_await_fresh(r, false, periods_reply);
}
