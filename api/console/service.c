/* x/service/NAME and x/list/services. */
#include <stdlib.h>

#include "api/console/consumers.h"
#include "api/console/handlers.h"
#include "api/console/health/departures.h"
#include "api/console/health/health_request.h"
#include "api/console/listing.h"
#include "api/console/location.h"
#include "api/console/search_terms.h"
#include "api/console/service_row.h"
#include "api/endpoints/common.h"
#include "api/json/render.h"
#include "api/kubernetes/outdated_syncs.h"

enum { LOOKUPS_KEEP_MS = 1000 }; /* lookup counts change without a write */

/* ---- x/service/NAME ---- */

/* Fills @v if the service @name has recently lost its last instance, and the caller could see it.
 */
static bool departed_view(const struct api_req *r, struct slice name, struct view *v)
{
    const struct departure *departure = departures_find(health_request_snapshot(r), name);
    return departure != NULL && departure_view(v, departure, r->acl);
}

void console_service_find(struct api_req *r, struct api_resource *res)
{
    struct view v;
    res->keep_ms = LOOKUPS_KEEP_MS;
    if (health_request_find_rough(r, res) == NULL || service_view(r, r->tail, &v)) {
        return;
    }
    /* The message depends only on the token's rules, so it does not reveal a hidden service. */
    const bool unfiltered = r->acl == NULL || (acl_check(r->acl, ACL_SERVICE, r->tail, ACL_READ) &&
                                               acl_check_all(r->acl, ACL_NODE, ACL_READ));
    res->status = 404;
    res->error =
        departed_view(r, r->tail, &v)
            ? handler_printf(r, "Service not found: %.*s, because %.*s", SLICE_ARGS(r->tail),
                             SLICE_ARGS(view_reason(&v)))
            : handler_printf(r, "Service not found%s: %.*s",
                             unfiltered ? "" : ", or the token lacks permission to read it",
                             SLICE_ARGS(r->tail));
}

static void put_dependencies(struct api_req *r, struct json *j, struct slice service)
{
    const struct reader_count_row *rows;
    const unsigned n = dependencies_of(r, service, &rows);
    json_arr_member(j, "Reads");
    for (unsigned i = 0; i < n; i++) {
        struct view v;
        if (service_view(r, rows[i].name, &v) || departed_view(r, rows[i].name, &v)) {
            json_emit(j, "{Service:?,How:?,State:?", J(v.service->name), J(rows[i].how),
                      J(reg_state_name(v.state)));
            json_emit(j, "Healthy:?,Total:?,Why:?}", J(v.healthy), J(v.total), J(view_reason(&v)));
        }
    }
    json_arr_end(j);
}

static void put_outdated_syncs(struct api_req *r, struct json *j, const struct health_service *s)
{
    struct outdated_syncs syncs = outdated_syncs_empty(r);
    for (const struct health_instance *x = s->instances; x < s->instances + s->n; x++) {
        if (view_includes(r->acl, s, x)) {
            (void)outdated_syncs_add_node(&syncs, health_instance_node(s, x)); /* the set has it */
        }
    }
    outdated_syncs_put(&syncs, j);
}

void console_service_render(struct api_req *r, struct buf *out)
{
    struct view v;
    struct json j = json_to(out);
    if (service_view(r, r->tail, &v)) { /* console_service_find() has found it */
        json_obj(&j);
        service_put_members(r, &j, &v, VIEW_MARKS_MAX);
        put_dependencies(r, &j, v.service->name);
        put_outdated_syncs(r, &j, v.service);
        dependencies_put_scope(r, &j, v.service->name);
        json_obj_end(&j);
    }
}

/* ---- x/list/services ---- */

struct service_row {
    struct view view;
    struct reg_list matching_tags;
};

static void services_find(struct api_req *r, struct api_resource *res)
{
    (void)health_request_find(r, res); /* @res reports a failure */
    health_request_scans_all(r, res);
    res->keep_ms = LOOKUPS_KEEP_MS;
}

/* Appends the addresses of the instances of @name, if the filter can contain an address. */
static void add_filtered_addresses(struct api_req *r, struct slice name, struct buf *out)
{
    const struct slice filter = api_value(r, "q");
    struct reg_iter it;
    struct reg_service instance;
    struct reg_node node;
    if (search_term_find(filter, SLICE_LIT(".")) == NULL &&
        search_term_find(filter, SLICE_LIT(":")) == NULL) {
        return;
    }
    reg_instances(r->reader, &it, name);
    while (reg_instances_next(&it, &instance)) {
        if (reg_node_find(r->reader, instance.node, &node)) {
            location_address(out, &instance, &node);
            buf_add_char(out, ' ');
        }
    }
    reg_iter_end(&it);
}

static void add_service_row(struct api_req *r, struct listing *l, const struct view *v)
{
    struct buf addresses = BUF_INIT;
    add_filtered_addresses(r, v->service->name, &addresses);
    const struct service_row row = {*v, service_matching_tags(r, v->service->name)};
    struct service_consumers consumers = {0};
    if (listing_is_by(r, "Readers") || listing_is_by(r, "LastRead")) {
        consumers = service_consumers(r, v);
    }
    const bool needs_owner = listing_is_by(r, "Owner") || api_value(r, "q").len > 0;
    const struct listing_cell cells[] = {
        {.text = v->service->name},
        {.text = slice_str(reg_state_name(v->state)), .number = view_rank(v->state)},
        {.number = v->healthy},
        {.number = v->total},
        {.number = (int64_t)v->decisive->index}, /* indexes increase with time */
        {.text = view_reason(v)},
        {.text = needs_owner ? service_meta(r, v, "owner") : slice_of(NULL, 0)},
        {.number = consumers.count},
        {.number = consumers.last_ms},
        {.number = listing_is_by(r, "Routes") ? service_routes(r, v->service->name) : 0},
        {.text = slice_str(v->unchecked > 0 ? SEARCH_TERM_UNCHECKED : NULL)},
        {.text = row.matching_tags.raw},
        {.text = buf_slice(&addresses)}};
    listing_add(l, cells, &row);
    if (!buf_ok(&addresses)) {
        listing_fail(l);
    }
    buf_fini(&addresses);
}

static void services_each(struct api_req *r, struct listing *l)
{
    uint32_t n;
    struct view *views = view_all(health_request_snapshot(r), r->acl, &n);
    const bool only_bad = slice_is(api_value(r, "state"), "bad");
    const int64_t now_ms = request_time_ms(r);
    if (views == NULL) {
        listing_fail(l);
        return;
    }
    for (const struct view *v = views; v < views + n; v++) {
        if (!only_bad || v->state != REG_IS_PASSING || service_flaps(r, v, now_ms) > 0) {
            add_service_row(r, l, v);
        }
    }
    free(views);
}

static void services_write(struct api_req *r, const void *data, struct json *j)
{
    const struct service_row *row = data;
    json_obj(j);
    service_put_members(r, j, &row->view, VIEW_MARKS_MAX);
    json_emit(j, "MatchedTags:?}", J_STRINGS(row->matching_tags));
}

const struct listing_kind listing_services = {
    .name = "services",
    .columns = {{"Service", false},
                {"State", true},
                {"Healthy", true},
                {"Total", true},
                {"Since", true},
                {"Why", false},
                {"Owner", false},
                {"Readers", true},
                {"LastRead", true},
                {"Routes", true},
                {"", false},
                {"", false},
                {"", false}},
    .resources = LISTING_INSTANCE_RESOURCES,
    .has_lookups = true,
    .row_size = sizeof(struct service_row),
    .find = services_find,
    .each = services_each,
    .write = services_write,
};
