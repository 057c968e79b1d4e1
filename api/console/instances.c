/* x/list/instances: of a service, of a node, or all. */
#include "api/console/health/health_request.h"
#include "api/console/health/timeline.h"
#include "api/console/health/view.h"
#include "api/console/listings.h"
#include "api/console/location.h"
#include "api/endpoints/common.h"
#include "api/json/render.h"
#include "base/text/moment.h"

struct instance_row {
    struct slice node, id;
    struct reg_condition now;
    const struct timelines *lanes; /* the same for all; may be NULL */
};

static void instances_find(struct api_req *r, struct api_resource *res)
{
    const struct slice service = listing_param(r, "service");
    const struct slice node = listing_param(r, "node");
    if (service.len > 0) {
        handler_resource(r, res, REG_W_SERVICE, service);
    } else if (node.len > 0) {
        handler_resource(r, res, REG_W_NODE, node);
        handler_depend(r, res, REG_W_NODE_CHECKS, node);
    } else {
        handler_resource(r, res, REG_W_CHECKS, node);
        handler_depend(r, res, REG_W_INSTANCES, node);
        handler_depend(r, res, REG_W_NODES, node);
    }
    int64_t from_ms = 0;
    if (!request_time_param(r, "from", &from_ms)) {
        res->status = 400;
        res->error = "Invalid value for ?from: must be " MOMENT_FORMS;
    }
    res->is_long = from_ms != 0; /* the trail */
}

/* What all instances of a look share. */
struct walk {
    const struct timelines *lanes;
    struct listing *l;
    struct reg_node node; /* of the last one */
    bool known;
    struct buf *address;
};

static void instances_add(struct api_req *r, struct walk *w, const struct reg_service *s)
{
    struct instance_row row = {.node = s->node, .id = s->id, .lanes = w->lanes};
    if (!w->known || !slice_eq(w->node.name, s->node)) {
        w->known = reg_node_find(r->reader, s->node, &w->node);
    }
    if (!w->known) {
        return; /* the node is being deleted */
    }
    reg_condition(r->reader, s, &row.now);
    buf_reset(w->address);
    location_address(w->address, s, &w->node);
    const struct listing_cell cells[] = {
        {.text = s->id},
        {.text = s->name},
        {.text = s->node},
        {.text = s->address.len > 0 ? s->address : w->node.address, .number = s->port},
        {.text = location_zone(s, &w->node)},
        {.text = slice_str(reg_state_name(row.now.state)), .number = view_rank(row.now.state)},
        {.number = (int64_t)row.now.index}, /* it rises with time */
        {.text = row.now.why},
        {.number = s->weight_passing},
        {.text = s->tags.raw}, /* a tag is no shorter there */
        {.text = buf_slice(w->address)}};
    listing_add(w->l, cells, &row);
}

static void instances_each(struct api_req *r, struct listing *l)
{
    struct walk w = {.l = l, .address = api_buf(r)};
    const struct slice service = listing_param(r, "service");
    const struct slice node = listing_param(r, "node");
    struct reg_iter it;
    struct reg_service s;
    int64_t from_ms = 0;
    if (request_time_param(r, "from", &from_ms) && from_ms != 0 &&
        (service.len > 0 || node.len > 0)) {
        w.lanes = timelines_of(r, from_ms, service, node);
    }
    if (service.len > 0) {
        reg_instances(r->reader, &it, service);
    } else if (node.len > 0) {
        reg_node_services(r->reader, &it, node);
    } else {
        reg_all_instances(r->reader, &it);
    }
    while (reg_instances_next(&it, &s)) {
        if (service.len == 0 || node.len == 0 || slice_ieq(s.node, node)) {
            instances_add(r, &w, &s);
        }
    }
    reg_iter_end(&it);
}

static void instances_write(struct api_req *r, const void *at, struct json *j)
{
    const struct instance_row *row = at;
    struct reg_service s;
    struct reg_node n;
    struct buf *address = api_buf(r);
    if (!reg_service_find(r->reader, row->node, row->id, &s) ||
        !reg_node_find(r->reader, row->node, &n)) {
        return; /* they were there in this bracket */
    }
    location_address(address, &s, &n);
    json_obj(j);
    json_put_str(j, "ID", s.id);
    json_put_str(j, "Service", s.name);
    json_put_str(j, "Node", s.node);
    json_put_str(j, "Address", buf_slice(address));
    json_put_str(j, "Zone", location_zone(&s, &n));
    json_key(j, "Tags");
    render_strings(j, s.tags);
    json_put_i64(j, "Weight", s.weight_passing);
    json_put_cstr(j, "State", reg_state_name(row->now.state));
    json_put_ms(j, "Since", reg_condition_since(r->reader, &row->now));
    json_put_str(j, "Why", row->now.why);
    json_key(j, "History");
    timeline_write(r, row->lanes, &s, &row->now, j);
    json_obj_end(j);
}

const struct listing_kind listing_instances = {
    .name = "instances",
    .columns = {{"ID", false},
                {"Service", false},
                {"Node", false},
                {"Address", false},
                {"Zone", false},
                {"State", true},
                {"Since", true},
                {"Why", false},
                {"Weight", true},
                {"", false},
                {"", false}},
    .sort = "State",
    .row_size = sizeof(struct instance_row),
    .find = instances_find,
    .each = instances_each,
    .write = instances_write,
};
