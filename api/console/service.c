/* x/service/NAME, and the list of services. */
#include <stdlib.h>

#include "api/console/consumers.h"
#include "api/console/handlers.h"
#include "api/console/health/health_request.h"
#include "api/console/health/service_row.h"
#include "api/console/listings.h"
#include "api/console/suggestions.h"

/* ---- one ---- */

static bool is_seen(struct api_req *r, const struct health_snapshot *p, struct view *v)
{
    const struct health_service *s = health_snapshot_find(p, r->tail);
    return s != NULL && view_of(v, s, r->acl);
}

void console_service_find(struct api_req *r, struct api_resource *res)
{
    struct view v;
    const struct health_snapshot *p = health_request_find_service(r, res, r->tail);
    if (p != NULL && !is_seen(r, p, &v)) {
        struct buf *b = api_buf(r);
        buf_add_str(b, "Service not found: ");
        buf_add_slice(b, r->tail);
        buf_add_char(b, '\0');
        res->status = 404;
        res->error = buf_ok(b) ? b->p : "Service not found";
    }
}

/* What it reads itself, and how that is. */
static void put_reads(struct api_req *r, struct json *j, const struct view *v)
{
    const struct health_snapshot *p = health_request_snapshot(r);
    const struct consumer_row *reads;
    const unsigned n = dependencies_of(r, v->s->name, &reads);
    json_key(j, "Reads");
    json_arr(j);
    for (unsigned i = 0; i < n; i++) {
        const struct health_service *s = health_snapshot_find(p, reads[i].name);
        struct view other;
        if (s != NULL && view_of(&other, s, r->acl)) {
            json_obj(j);
            json_put_str(j, "Service", s->name);
            json_put_cstr(j, "How", reads[i].how);
            json_put_cstr(j, "State", reg_state_name(other.state));
            json_put_u64(j, "Healthy", other.healthy);
            json_put_u64(j, "Total", other.total);
            json_put_str(j, "Why", view_why(&other));
            json_obj_end(j);
        }
    }
    json_arr_end(j);
}

void console_service_render(struct api_req *r, struct buf *out)
{
    struct view v;
    struct json j = json_to(out);
    if (is_seen(r, health_request_snapshot(r), &v)) { /* find has seen it */
        json_obj(&j);
        service_members(r, &j, health_request_snapshot(r), &v, VIEW_MARKS_MAX);
        put_reads(r, &j, &v);
        json_obj_end(&j);
    }
}

/* ---- all ---- */

static void services_find(struct api_req *r, struct api_resource *res)
{
    const struct health_snapshot *p = health_request_find(r, res);
    res->is_long = res->is_long || (p != NULL && view_all_is_long(p, r->acl));
}

static void list_service(struct api_req *r, struct listing *l, const struct view *v)
{
    int64_t last_ms = 0;
    const bool read = listing_is_by(r, "Readers") || listing_is_by(r, "LastRead");
    const unsigned readers = read ? service_consumers(r, v, &last_ms) : 0;
    const struct listing_cell cells[] = {
        {.text = v->s->name},
        {.text = slice_str(reg_state_name(v->state)), .number = view_rank(v->state)},
        {.number = v->healthy},
        {.number = v->total},
        {.number = (int64_t)v->by->index}, /* it rises with time */
        {.text = view_why(v)},
        {.text = service_contact_of(r, v).owner},
        {.number = readers},
        {.number = last_ms},
        {.number = listing_is_by(r, "Routes") ? service_routes(r, v) : 0},
        {.text = slice_str(v->unchecked > 0 ? SEARCH_TERM_UNCHECKED : NULL)}};
    listing_add(l, cells, v);
}

static void services_each(struct api_req *r, struct listing *l)
{
    uint32_t n;
    const struct health_snapshot *p = health_request_snapshot(r);
    const int64_t now_ms = request_time_ms(r);
    struct view *all = view_all(p, r->acl, &n);
    const bool bad = slice_is(listing_param(r, "state"), "bad");
    for (uint32_t i = 0; i < n; i++) {
        const struct view *v = &all[i];
        if (!bad || v->state != REG_IS_PASSING || service_flaps(r, p, v, now_ms) > 0) {
            list_service(r, l, v);
        }
    }
    free(all);
}

static void services_write(struct api_req *r, const void *row, struct json *j)
{
    json_obj(j);
    service_members(r, j, health_request_snapshot(r), row, VIEW_MARKS_MAX);
    json_obj_end(j);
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
                {"", false}},
    .row_size = sizeof(struct view),
    .find = services_find,
    .each = services_each,
    .write = services_write,
};
