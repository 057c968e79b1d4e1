/* x/list/instances: the instances of a service, a node, an address, a zone or the whole catalog,
 * with their timelines. */
#include "api/console/health/health_request.h"
#include "api/console/health/intervals.h"
#include "api/console/health/view.h"
#include "api/console/listing.h"
#include "api/console/location.h"
#include "api/endpoints/common.h"
#include "api/history/author_name.h"
#include "api/json/render.h"
#include "base/net/host.h"
#include "base/text/moment.h"
#include "registry/catalog/owned.h"
#include "registry/catalog/saved_checks.h"
#include "registry/history/changelog.h"
#include "registry/zones/zone.h"

/* A timeline has the newest steps, and follows a limited number of moves. */
enum { TIMELINE_STEPS_MAX = 40, MOVES_MAX = 40 };

struct instance_row {
    struct slice node, id;
    const struct transitions *transitions; /* shared by all rows; NULL without ?from */
};

static void instances_find(struct api_req *r, struct api_resource *res)
{
    const struct slice service = api_value(r, "service");
    const struct slice node = api_value(r, "node");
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

/* Returns true if ?address and ?zone select the instance. */
static bool is_in_place(const struct api_req *r,
                        const struct reg_service *s,
                        const struct reg_node *node)
{
    const struct slice address = api_value(r, "address");
    const struct slice zone = api_value(r, "zone");
    return (address.len == 0 ||
            slice_ieq(host_of(s->address.len > 0 ? s->address : node->address), address)) &&
           (zone.len == 0 || slice_eq(zone_of_instance(s, node), zone));
}

/* @address is scratch space. */
static void add_instance_row(struct api_req *r,
                             struct listing *l,
                             const struct reg_service *s,
                             const struct transitions *transitions,
                             struct buf *address)
{
    struct reg_node node;
    if (!reg_node_find(r->reader, s->node, &node)) {
        return; /* the node is being deleted */
    }
    if (!is_in_place(r, s, &node)) {
        return;
    }
    struct reg_condition condition;
    reg_condition(r->reader, s, &condition);
    buf_reset(address);
    location_address(address, s, &node);
    const struct listing_cell cells[] = {
        {.text = s->id},
        {.text = s->name},
        {.text = s->node},
        {.text = s->address.len > 0 ? s->address : node.address},
        {.text = zone_of_instance(s, &node)},
        {.text = slice_str(reg_state_name(condition.state)), .number = view_rank(condition.state)},
        {.number = (int64_t)condition.index}, /* indexes increase with time */
        {.text = condition.why},
        {.number = s->weight_passing},
        {.text = s->tags.raw}, /* an encoded list contains each of its strings */
        {.text = s->meta.raw},
        {.text = buf_slice(address)}};
    listing_add(l, cells, &(struct instance_row){s->node, s->id, transitions});
}

static void instances_each(struct api_req *r, struct listing *l)
{
    const struct transitions *transitions = NULL;
    struct buf *address = api_buf(r);
    const struct slice service = api_value(r, "service");
    const struct slice node = api_value(r, "node");
    const struct slice id = api_value(r, "id");
    struct reg_iter it;
    struct reg_service s;
    int64_t from_ms = 0;
    const bool has_selection = service.len > 0 || node.len > 0 || api_value(r, "address").len > 0 ||
                               api_value(r, "zone").len > 0;
    if (request_time_param(r, "from", &from_ms) && from_ms != 0 && has_selection) {
        transitions = health_request_transitions(r, from_ms, service);
    }
    if (service.len > 0) {
        reg_instances(r->reader, &it, service);
    } else if (node.len > 0) {
        reg_node_services(r->reader, &it, node);
    } else {
        reg_all_instances(r->reader, &it);
    }
    while (reg_instances_next(&it, &s)) {
        if ((service.len == 0 || node.len == 0 || slice_ieq(s.node, node)) &&
            (id.len == 0 || slice_eq(s.id, id) || slice_eq(shared_id_plain(s.id, s.address), id))) {
            add_instance_row(r, l, &s, transitions, address);
        }
    }
    reg_iter_end(&it);
}

struct step {
    struct interval interval; /* the oldest of adjacent intervals that have the same state */
    struct slice node;
};

/* Collect the steps, newest first. Returns their number. */
static unsigned collect_steps(struct reg_reader *rd,
                              const struct transitions *all,
                              const struct reg_service *s,
                              struct step steps[TIMELINE_STEPS_MAX])
{
    struct interval_source source = {s->node, s->id, s->origin == REG_ORIGIN_CLUSTER, false};
    struct intervals it;
    struct interval interval;
    uint64_t before = UINT64_MAX; /* the instance was on source.node only before this index */
    unsigned n = 0;
    intervals_begin(&it, all, rd, &source);
    for (unsigned moves = 0; intervals_next(&it, &interval);) {
        if (interval.index >= before) {
            continue;
        }
        if (n > 0 && steps[n - 1].interval.state == interval.state) {
            n--;
        } else if (n == TIMELINE_STEPS_MAX) {
            break;
        }
        steps[n++] = (struct step){interval, source.node};
        if (interval.registration != NULL) {
            const struct transition *from = transitions_moved_from(all, interval.registration);
            if (from == NULL || ++moves > MOVES_MAX) {
                break;
            }
            before = from->index;
            source.node = transition_node(from);
            intervals_begin(&it, all, rd, &source);
        }
    }
    return n;
}

static void put_element(struct json *j,
                        int64_t ms,
                        enum reg_state state,
                        struct slice reason,
                        struct slice author)
{
    json_emit(j, "[?,?,?,?]", J(ms), J(state), J(reason), J(author));
}

static void put_step(struct api_req *r,
                     struct json *j,
                     const struct step *step,
                     struct slice id,
                     bool is_registration)
{
    struct slice reason = {NULL, 0};
    struct slice author = {NULL, 0};
    struct reg_change c;
    struct reg_service s;
    struct reg_condition condition;
    struct reg_changelog *log = reg_changelog_forward(r->reader, step->interval.index - 1);
    if (reg_changelog_next(log, &c) && c.index == step->interval.index) {
        author = author_name(r, &c.by);
        reg_changelog_read_after(log);
        if (is_registration && step->interval.state == REG_IS_PASSING) {
            reason = SLICE_LIT("registered");
        } else if (reg_service_find(r->reader, step->node, id, &s)) {
            reg_condition(r->reader, &s, &condition);
            /* After a check was removed, an unrelated passing check decides. */
            const bool applies = condition.state != REG_IS_PASSING ||
                                 (condition.checked && condition.by.modify_index == c.index);
            reason = applies ? reg_check_line(&condition.by) : reason;
        }
    }
    put_element(j, step->interval.from_ms, step->interval.state, reason, author);
    reg_changelog_end(log);
}

/* Write an array of [Unix ms, enum reg_state, reason, author], oldest first. It starts with the
 * registration of @s or the start of @all, and ends with the condition @now. If @all is NULL, it
 * has only that last element. */
static void put_timeline(struct api_req *r,
                         const struct transitions *all,
                         const struct reg_service *s,
                         const struct reg_condition *now,
                         struct json *j)
{
    const struct slice none = {NULL, 0};
    struct step steps[TIMELINE_STEPS_MAX];
    const unsigned n = all != NULL ? collect_steps(r->reader, all, s, steps) : 0;
    json_arr(j);
    if (n == 0 || steps[0].interval.index == 0) {
        put_element(j, reg_condition_since(r->reader, now), now->state, now->why, none);
    } else {
        for (unsigned i = n; i-- > 0;) {
            const struct interval *interval = &steps[i].interval;
            if (interval->index == 0) {
                put_element(j, interval->from_ms, interval->state, none, none);
            } else {
                put_step(r, j, &steps[i], s->id, i == n - 1 && interval->registration != NULL);
            }
        }
    }
    json_arr_end(j);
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
        return; /* add_instance_row() found both in the same transaction */
    }
    reg_condition(r->reader, &s, &condition);
    location_address(address, &s, &node);
    json_emit(j, "{ID:?,Service:?,Node:?,Address:?,Zone:?", J(s.id), J(s.name), J(s.node),
              J(buf_slice(address)), J(zone_of_instance(&s, &node)));
    if (reg_scope_of(&s).is_host) {
        json_put_str(j, "Host", reg_scope_of(&s).name);
    }
    json_emit(j, "Tags:?,Weight:?,State:?,Since:?,Why:?,History:", J_STRINGS(s.tags),
              J(s.weight_passing), J(reg_state_name(condition.state)),
              J_TIME_MS(reg_condition_since(r->reader, &condition)), J(condition.why));
    put_timeline(r, row->transitions, &s, &condition, j);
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
