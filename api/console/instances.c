/* x/list/instances: the instances of a service, of a node, or of the whole catalog. */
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
    const struct transitions *transitions; /* shared by all rows; NULL without ?from */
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
    res->is_long = from_ms != 0; /* timelines read the change log */
}

struct scan {
    struct listing *listing;
    const struct transitions *transitions;
    struct reg_node node; /* of the previous instance */
    bool has_node;
    struct buf *address;
};

static void add_row(struct api_req *r, struct scan *scan, const struct reg_service *s)
{
    if (!scan->has_node || !slice_eq(scan->node.name, s->node)) {
        scan->has_node = reg_node_find(r->reader, s->node, &scan->node);
    }
    if (!scan->has_node) {
        return; /* the node is being deleted */
    }
    struct reg_condition condition;
    reg_condition(r->reader, s, &condition);
    buf_reset(scan->address);
    location_address(scan->address, s, &scan->node);
    const struct listing_cell cells[] = {
        {.text = s->id},
        {.text = s->name},
        {.text = s->node},
        {.text = s->address.len > 0 ? s->address : scan->node.address},
        {.text = location_zone(s, &scan->node)},
        {.text = slice_str(reg_state_name(condition.state)), .number = view_rank(condition.state)},
        {.number = (int64_t)condition.index}, /* indexes increase with time */
        {.text = condition.why},
        {.number = s->weight_passing},
        {.text = s->tags.raw}, /* an encoded list contains each of its strings */
        {.text = s->meta.raw},
        {.text = buf_slice(scan->address)}};
    listing_add(scan->listing, cells, &(struct instance_row){s->node, s->id, scan->transitions});
}

static void instances_each(struct api_req *r, struct listing *l)
{
    struct scan scan = {.listing = l, .address = api_buf(r)};
    const struct slice service = listing_param(r, "service");
    const struct slice node = listing_param(r, "node");
    struct reg_iter it;
    struct reg_service s;
    int64_t from_ms = 0;
    if (request_time_param(r, "from", &from_ms) && from_ms != 0 &&
        (service.len > 0 || node.len > 0)) {
        scan.transitions = health_request_transitions(r, from_ms, service);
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
            add_row(r, &scan, &s);
        }
    }
    reg_iter_end(&it);
}

static void instances_write(struct api_req *r, const void *data, struct json *j)
{
    const struct instance_row *row = data;
    struct reg_service s;
    struct reg_node node;
    struct reg_condition condition;
    struct buf *address = api_buf(r);
    if (!reg_service_find(r->reader, row->node, row->id, &s) ||
        !reg_node_find(r->reader, row->node, &node)) {
        return; /* add_row() found both in the same transaction */
    }
    reg_condition(r->reader, &s, &condition);
    location_address(address, &s, &node);
    json_obj(j);
    json_put_str(j, "ID", s.id);
    json_put_str(j, "Service", s.name);
    json_put_str(j, "Node", s.node);
    json_put_str(j, "Address", buf_slice(address));
    json_put_str(j, "Zone", location_zone(&s, &node));
    json_key(j, "Tags");
    render_strings(j, s.tags);
    json_put_i64(j, "Weight", s.weight_passing);
    json_put_cstr(j, "State", reg_state_name(condition.state));
    json_put_ms(j, "Since", reg_condition_since(r->reader, &condition));
    json_put_str(j, "Why", condition.why);
    json_key(j, "History");
    timeline_write(r, row->transitions, &s, &condition, j);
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
                {"", false},
                {"", false}},
    .sort = "State",
    .resources = LISTING_INSTANCE_RESOURCES,
    .row_size = sizeof(struct instance_row),
    .find = instances_find,
    .each = instances_each,
    .write = instances_write,
};
