/* x/list/nodes: the nodes of the catalog, each with the totals of its instances. With
 * ?node-bound, a server's totals omit the instances on other hosts, which hosts.c lists. */
#include "api/console/health/health_request.h"
#include "api/console/health/view.h"
#include "api/console/listing.h"
#include "api/endpoints/common.h"
#include "base/text/json_emit.h"
#include "registry/history/history.h"
#include "registry/query/members.h"
#include "registry/zones/zone.h"

enum { NODE_MARKS = 120 };

struct node_row {
    struct reg_node node;
    const struct health_instance *own; /* the result of the node's own checks; NULL if they pass */
    struct view totals;                /* of its instances; `decisive` is the worst of them */
};

static void nodes_find(struct api_req *r, struct api_resource *res)
{
    (void)health_request_find_rough(r, res); /* @res reports a failure */
    handler_depend(r, res, REG_W_NODES, slice_of(NULL, 0));
    health_request_scans_all(r, res);
}

/* Add the snapshot's data to @rows. @by_name maps the hash of a node's name to its row. */
static void join_snapshot(const struct api_req *r,
                          struct node_row *rows,
                          const struct hash_map *by_name)
{
    const struct health_snapshot *snapshot = health_request_snapshot(r);
    for (uint32_t i = 0; i < snapshot->nodes->n; i++) {
        const uint64_t *row = hash_map_find(by_name, snapshot->nodes->instances[i].node_hash);
        if (row != NULL) {
            rows[*row].own = &snapshot->nodes->instances[i];
        }
    }
    const bool only_node_bound = api_flag(r, "node-bound");
    for (uint32_t i = 0; i < snapshot->n; i++) {
        const struct health_service *s = snapshot->services[i];
        for (const struct health_instance *x = s->instances; x < s->instances + s->n; x++) {
            const uint64_t *row = hash_map_find(by_name, x->node_hash);
            if (row != NULL && !(only_node_bound && x->cluster_owned) &&
                view_includes(r->acl, s, x)) {
                view_add_to_totals(&rows[*row].totals, s, x);
            }
        }
    }
}

static enum reg_state node_state(const struct node_row *n)
{
    return n->own != NULL ? n->own->state : REG_IS_PASSING;
}

/* Return the reason of the node's own checks, or else that of its worst instance. */
static struct slice node_reason(const struct api_req *r, const struct node_row *n)
{
    if (n->own != NULL) {
        return health_instance_reason(health_request_snapshot(r)->nodes, n->own);
    }
    return n->totals.total > 0 ? view_reason(&n->totals) : slice_of(NULL, 0);
}

/* Return the service whose check supplies node_reason(), or an empty slice. */
static struct slice node_reason_service(const struct node_row *n)
{
    const bool has_service =
        n->own == NULL && n->totals.total > 0 && n->totals.decisive->state != REG_IS_PASSING;
    return has_service ? n->totals.service->name : slice_of(NULL, 0);
}

/* Return the start of the displayed state. Its time can be 0. */
static struct reg_since node_since(const struct node_row *n)
{
    const struct health_instance *x = n->own != NULL ? n->own : n->totals.decisive;
    return n->own != NULL || view_failing(&n->totals) > 0
               ? (struct reg_since){.index = x->index, .ms = x->since_ms}
               : (struct reg_since){.index = n->node.create_index};
}

/* Returns the role of the agent that runs on the node, or "" if there is none. */
static const char *node_agent_role(const struct api_req *r, const struct node_row *n)
{
    if (reg_node_is_server(r->reader, n->node.name)) {
        return "server";
    }
    return reg_node_is_client_agent(r->reader, n->node.name) ? "client" : "";
}

static void add_node_row(const struct api_req *r, struct listing *l, const struct node_row *n)
{
    const struct listing_cell cells[] = {
        {.text = n->node.name},
        {.text = n->node.address},
        {.text = zone_of_node(&n->node)},
        {.text = slice_str(reg_state_name(node_state(n))), .number = view_rank(node_state(n))},
        {.number = n->totals.total},
        /* An unhealthy node without instances sorts before the healthy nodes. */
        {.number = 2 * (int64_t)view_failing(&n->totals) + (n->own != NULL)},
        {.text = node_reason(r, n)},
        {.text = reg_map_value(n->node.meta, "kind")},
        {.text = reg_map_value(n->node.meta, "version")},
        {.number = (int64_t)node_since(n).index}, /* indexes increase with time */
        {.text = slice_str(node_agent_role(r, n))},
        {.text = n->node.meta.raw}};
    if (n->own != NULL || view_failing(&n->totals) > 0 || !slice_is(api_value(r, "state"), "bad")) {
        listing_add(l, cells, n);
    }
}

static void nodes_each(struct api_req *r, struct listing *l)
{
    VECTOR(struct node_row) rows = {0};
    struct hash_map by_name = {0};
    struct node_row row = {.totals = {.filtered = r->acl != NULL}};
    struct reg_iter it;
    bool ok = true;
    reg_nodes(r->reader, &it);
    while (ok && reg_nodes_next(&it, &row.node)) {
        (void)hash_map_put(&by_name, health_name_hash(row.node.name), rows.len);
        ok = vector_push(&rows, &row) && !by_name.failed;
    }
    reg_iter_end(&it);
    if (!ok) {
        listing_fail(l);
    } else if (rows.len > 0) {
        join_snapshot(r, rows.items, &by_name);
        for (size_t i = 0; i < rows.len; i++) {
            add_node_row(r, l, &rows.items[i]);
        }
    }
    hash_map_fini(&by_name);
    vector_fini(&rows);
}

static void nodes_write(struct api_req *r, const void *row, struct json *j)
{
    const struct node_row *n = row;
    char marks[VIEW_MARKS_MAX];
    const struct reg_since since = node_since(n);
    json_emit(j, "{Node:?,Address:?,Zone:?,Kind:?", J(n->node.name), J(n->node.address),
              J(zone_of_node(&n->node)), J(reg_map_value(n->node.meta, "kind")));
    json_emit(j, "Version:?,State:?,Instances:?,Failing:?",
              J(reg_map_value(n->node.meta, "version")), J(reg_state_name(node_state(n))),
              J(n->totals.total), J(view_failing(&n->totals)));
    json_emit(j, "Why:?,WhyService:?", J(node_reason(r, n)), J(node_reason_service(n)));
    json_emit(j, "Marks:?,Since:?,Agent:?}",
              J(slice_of(marks, view_marks(&n->totals, marks, NODE_MARKS))),
              J_TIME_MS(since.ms != 0 ? since.ms : reg_time_of(r->reader, since.index)),
              J(node_agent_role(r, n)));
}

const struct listing_kind listing_nodes = {
    .name = "nodes",
    .columns = {{"Node", false},
                {"Address", false},
                {"Zone", false},
                {"State", true},
                {"Instances", true},
                {"Failing", true},
                {"Why", false},
                {"Kind", false},
                {"Version", false},
                {"Since", true},
                {"Agent", false},
                {"", false}},
    .sort = "-Failing",
    .resources = API_OF(ACL_NODE),
    .row_size = sizeof(struct node_row),
    .find = nodes_find,
    .each = nodes_each,
    .write = nodes_write,
};
