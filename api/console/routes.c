/* x/list/routes: routes in the order in which gateways try them, with who answers, and which
 * gateways have them. */
#include <stdlib.h>

#include "api/console/health/health_request.h"
#include "api/console/health/view.h"
#include "api/console/listings.h"
#include "api/endpoints/common.h"
#include "api/gateways/gateway_record.h"
#include "api/gateways/route_json.h"
#include "api/gateways/route_table.h"
#include "api/history/author_name.h"
#include "registry/history/changelog.h"
#include "registry/history/history.h"

struct route_row {
    struct reg_route route;
    unsigned order; /* from 1 */
    bool conflict;
    const struct buf *gateways; /* struct gateway_has; the same for all */
};

/* A gateway that reports, and the index of the routes that it runs. */
struct gateway_has {
    struct slice name;
    uint64_t index;
};

static void routes_find_all(struct api_req *r, struct api_resource *res)
{
    (void)health_request_find_rough(r, res); /* @res says what it needs */
    handler_depend(r, res, REG_W_ROUTE_USE, slice_of(NULL, 0));
    handler_watch(res, REG_W_PREFIX, SLICE_LIT(GATEWAY_PREFIX));
}

static struct buf *gateways_of(struct api_req *r)
{
    struct buf *list = api_buf(r);
    struct reg_iter it;
    struct gateway_record g;
    unsigned seen = 0;
    const struct acl *as = reg_read_as(r->reader, NULL); /* reports need service:read instead */
    reg_kvs(r->reader, &it, SLICE_LIT(GATEWAY_PREFIX), slice_of(NULL, 0));
    while (gateway_record_next(&it, &seen, request_time_ms(r) * 1000000, &g)) {
        struct gateway_has has = {.name = g.name};
        if (acl_may(r->acl, ACL_SERVICE, g.name, ACL_READ) &&
            handler_uint(g.raw[REPORT_INDEX], &has.index)) {
            buf_add(list, &has, sizeof has);
        }
    }
    reg_iter_end(&it);
    (void)reg_read_as(r->reader, as);
    return list;
}

/* Methods and hosts in one text, to be searched; it lives until the next call. */
static struct slice taken_by(const struct reg_route *route, struct buf *room)
{
    struct rd it = reg_list_iter(route->hosts);
    struct slice host;
    buf_reset(room);
    for (unsigned i = 0; i < ROUTE_VERBS; i++) {
        if ((route->methods & 1U << i) != 0) {
            buf_add_str(room, route_verbs[i]);
            buf_add_char(room, ' ');
        }
    }
    while (reg_list_next(&it, &host)) {
        buf_add_slice(room, host);
        buf_add_char(room, ' ');
    }
    return buf_slice(room);
}

/* False: nothing of its service is there, for the caller. */
static bool route_view(struct api_req *r, const struct route_row *row, struct view *v)
{
    const struct health_service *s =
        health_snapshot_find(health_request_snapshot(r), row->route.service);
    return s != NULL && view_of(v, s, r->acl);
}

static void list_route(struct api_req *r,
                       struct listing *l,
                       const struct route_row *row,
                       struct buf *room)
{
    struct view v;
    const bool counts = listing_is_by(r, "Healthy") && route_view(r, row, &v);
    const struct reg_route *route = &row->route;
    const struct listing_cell cells[] = {
        {.number = row->order},
        {.text = route->path},
        {.text = route->service},
        {.text = slice_str(route_auth_names[route->auth]), .number = route->auth},
        {.number = (int64_t)route->modify_index}, /* it rises with time */
        {.text = row->conflict ? SLICE_LIT("conflict") : slice_of(NULL, 0)},
        {.text = taken_by(route, room), .number = route->methods},
        {.number = counts ? v.healthy : 0}};
    listing_add(l, cells, row);
}

static void routes_each(struct api_req *r, struct listing *l)
{
    const struct slice service = listing_param(r, "service");
    const struct route_table *t = route_table(r);
    const struct buf *gateways = gateways_of(r);
    struct buf *room = api_buf(r);
    bool *marks = t == NULL ? NULL : calloc(t->n + 1, sizeof *marks);
    if (marks != NULL) {
        (void)route_conflicts_mark(t, r->acl, marks); /* without memory none is marked */
    }
    for (unsigned i = 0; marks != NULL && i < t->n; i++) {
        const struct route_row row = {t->routes[i], i + 1, marks[i], gateways};
        if ((service.len == 0 || slice_ieq(service, row.route.service)) &&
            acl_may(r->acl, ACL_SERVICE, row.route.service, ACL_READ)) {
            list_route(r, l, &row, room);
        }
    }
    free(marks);
}

/* Those that have the route as it is now. */
static void put_gateways(struct json *j, const struct route_row *row)
{
    const struct gateway_has *g = (const struct gateway_has *)(const void *)row->gateways->p;
    json_key(j, "Gateways");
    json_arr(j);
    for (size_t i = 0; i < row->gateways->len / sizeof *g; i++) {
        if (g[i].index >= row->route.modify_index) {
            json_str(j, g[i].name);
        }
    }
    json_arr_end(j);
}

static void routes_write(struct api_req *r, const void *at, struct json *j)
{
    const struct route_row *row = at;
    struct view v;
    const bool seen = route_view(r, row, &v);
    const struct reg_author by = reg_author_of(r->reader, row->route.modify_index);
    json_obj(j);
    route_members_json(j, &row->route);
    json_put_u64(j, "Order", row->order);
    json_put_u64(j, "Healthy", seen ? v.healthy : 0);
    json_put_cstr(j, "State", reg_state_name(seen ? v.state : REG_IS_CRITICAL));
    json_put_ms(j, "Changed", reg_time_of(r->reader, row->route.modify_index));
    json_put_str(j, "By", author_name(r, &by));
    put_gateways(j, row);
    json_put_bool(j, "Conflict", row->conflict);
    json_obj_end(j);
}

const struct listing_kind listing_routes = {
    .name = "routes",
    .columns = {{"Order", true},
                {"Path", false},
                {"Service", false},
                {"Auth", true},
                {"Changed", true},
                {"Conflict", false},
                {"Methods", true},
                {"Healthy", true}},
    .sort = "Order",
    .row_size = sizeof(struct route_row),
    .find = routes_find_all,
    .each = routes_each,
    .write = routes_write,
};
