/* The list x/list/routes: routes in the order in which gateways try them, with the health of their
 * service and the gateways that run them. */
#include "api/console/gateways.h"
#include "api/console/health/health_request.h"
#include "api/console/listing.h"
#include "api/console/service_row.h"
#include "api/endpoints/common.h"
#include "api/gateways/route_json.h"
#include "api/gateways/route_table.h"
#include "api/history/author_name.h"
#include "base/text/json_emit.h"
#include "registry/history/changelog.h"

struct route_row {
    const struct reg_route *route;
    unsigned order; /* starts at 1 */
    bool conflict;
    struct gateway_record *gateways; /* shared by all rows */
    unsigned n_gateways;
};

static void routes_list_find(struct api_req *r, struct api_resource *res)
{
    (void)health_request_find_rough(r, res); /* sets an error in @res if there is no snapshot */
    handler_depend(r, res, REG_W_ROUTE_USE, slice_of(NULL, 0));
    handler_watch(res, REG_W_PREFIX, SLICE_LIT(GATEWAY_PREFIX));
}

/* Writes the methods, the hosts and the displayed path to @text, for searching. */
static struct slice search_text(const struct reg_route *route, struct buf *text)
{
    struct slice host;
    buf_reset(text);
    for (unsigned i = 0; i < ROUTE_VERBS; i++) {
        if ((route->methods & 1U << i) != 0) {
            buf_printf(text, "%s ", route_verbs[i]);
        }
    }
    for (struct rd it = reg_list_iter(route->hosts); reg_list_next(&it, &host);) {
        buf_add_slice(text, host);
        buf_add_char(text, ' ');
    }
    buf_add_slice(text, route->path);
    buf_add_str(text, route->match == ROUTE_PREFIX ? "*" : "");
    return buf_slice(text);
}

static void routes_each(struct api_req *r, struct listing *l)
{
    const struct slice service = api_value(r, "service");
    const struct route_table *table = route_table(r);
    if (table == NULL) {
        listing_fail(l);
        return;
    }
    struct buf *text = api_buf(r);
    struct route_row row = {.route = NULL};
    bool *conflicts = api_alloc(r, table->n + 1);
    (void)route_conflicts_mark(table, r->acl, conflicts); /* marks none without memory */
    row.n_gateways = gateways_visible(r, &row.gateways);
    for (unsigned i = 0; i < table->n; i++) {
        const struct reg_route *route = &table->routes[table->listed[i]];
        if ((service.len > 0 && !slice_ieq(service, route->service)) ||
            !acl_may(r->acl, ACL_SERVICE, route->service, ACL_READ)) {
            continue;
        }
        struct view health;
        const bool counted =
            listing_is_by(r, "Healthy") && service_view(r, route->service, &health);
        row.route = route;
        row.order = i + 1;
        row.conflict = conflicts[table->listed[i]];
        const struct listing_cell cells[] = {
            {.number = row.order},
            {.text = route->path},
            {.text = route->service},
            {.text = slice_str(route_auth_names[route->auth]), .number = route->auth},
            {.number = (int64_t)route->modify_index}, /* sorts like the time of the change */
            {.text = slice_str(row.conflict ? "conflict" : "")},
            {.text = search_text(route, text), .number = route->methods},
            {.number = counted ? health.healthy : 0}};
        listing_add(l, cells, &row);
    }
}

static void routes_write(struct api_req *r, const void *data, struct json *j)
{
    const struct route_row *row = data;
    const uint64_t changed = row->route->modify_index;
    struct view health;
    const bool visible = service_view(r, row->route->service, &health);
    const struct reg_author author = reg_author_of(r->reader, changed);
    json_obj(j);
    route_members_json(j, row->route);
    json_emit(j, "Order:?,Healthy:?,Total:?,State:?,Changed:?,By:?", J(row->order),
              J(visible ? health.healthy : 0), J(visible ? health.total : 0),
              J(reg_state_name(visible ? health.state : REG_IS_CRITICAL)),
              J_TIME_MS(reg_time_of(r->reader, changed)), J(author_name(r, &author)));
    json_arr_member(j, "Gateways"); /* that run the current version of the route */
    for (unsigned i = 0; i < row->n_gateways; i++) {
        if (gateway_record_index(&row->gateways[i]) >= changed) {
            json_str(j, row->gateways[i].name);
        }
    }
    json_emit(j, "],Conflict:?}", J_BOOL(row->conflict));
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
    .resources = API_OF(ACL_SERVICE),
    .row_size = sizeof(struct route_row),
    .find = routes_list_find,
    .each = routes_each,
    .write = routes_write,
};
