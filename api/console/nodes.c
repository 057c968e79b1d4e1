/* x/list/nodes: the nodes of the store, each with the sum of its instances in the picture. */
#include <stdlib.h>

#include "api/console/health/health_request.h"
#include "api/console/health/view.h"
#include "api/console/listings.h"
#include "api/console/location.h"
#include "api/endpoints/common.h"
#include "registry/history/history.h"

enum { NODE_MARKS = 120 };

struct node_row {
    uint64_t hash;
    struct reg_node node;
    enum reg_state state; /* the node's own, by its own checks */
    struct slice why;
    struct reg_since since;
    struct view sum; /* of all that runs on it; `by` is an instance of `s`, the worst */
};

/* The rows by their hashes: open addressing. @size is a power of two, and more than there are. */
struct node_map {
    struct node_row **at;
    uint64_t size;
};

/* NULL: there is none. */
static struct node_row **node_place_of(const struct node_map *m, uint64_t hash)
{
    uint64_t i = hash & (m->size - 1);
    while (m->at[i] != NULL && m->at[i]->hash != hash) {
        i = (i + 1) & (m->size - 1);
    }
    return &m->at[i];
}

static struct node_map map_new(struct node_row *rows, size_t n)
{
    struct node_map m = {.size = 16};
    while (m.size < 2 * n) {
        m.size *= 2;
    }
    m.at = (struct node_row **)calloc(m.size, sizeof *m.at);
    for (size_t i = 0; m.at != NULL && i < n; i++) {
        *node_place_of(&m, rows[i].hash) = &rows[i];
    }
    return m;
}

static bool is_worse(const struct health_instance *x, const struct health_instance *than)
{
    const int order = view_rank((enum reg_state)x->state) - view_rank((enum reg_state)than->state);
    return order < 0 || (order == 0 && x->index < than->index);
}

static void add_to_node(struct node_row *n,
                        const struct health_service *s,
                        const struct health_instance *x)
{
    n->sum.count[x->state]++;
    n->sum.total++;
    if (n->sum.by == NULL || is_worse(x, n->sum.by)) {
        n->sum.by = x;
        n->sum.s = s;
    }
}

static void sum_up(const struct node_map *m, const struct health_snapshot *p, const struct acl *acl)
{
    for (uint32_t i = 0; i < p->n; i++) {
        const struct health_service *s = p->services[i];
        for (uint32_t k = 0; k < s->n; k++) {
            struct node_row *n = *node_place_of(m, s->instances[k].node);
            if (n != NULL && view_includes(acl, s, &s->instances[k])) {
                n->sum.filtered = acl != NULL;
                add_to_node(n, s, &s->instances[k]);
            }
        }
    }
}

static void nodes_find(struct api_req *r, struct api_resource *res)
{
    const struct health_snapshot *p = health_request_find(r, res);
    handler_depend(r, res, REG_W_NODES, slice_of(NULL, 0));
    res->is_long = res->is_long || (p != NULL && view_all_is_long(p, r->acl));
}

/* Why the node fails, else an instance on it. */
static struct slice node_why(const struct node_row *n)
{
    return n->why.len > 0 || n->sum.by == NULL ? n->why : view_why(&n->sum);
}

static uint32_t node_failing(const struct node_row *n)
{
    return n->sum.count[REG_IS_CRITICAL] + n->sum.count[REG_IS_AWAY];
}

/* Since when it is as it is shown; the time may be missing. */
static struct reg_since node_since(const struct node_row *n)
{
    const struct health_instance *x = n->sum.by;
    return n->state != REG_IS_PASSING ? n->since
           : node_failing(n) > 0      ? (struct reg_since){x->index, x->since_ms}
                                      : (struct reg_since){n->node.create_index, 0};
}

static struct slice node_meta(const struct reg_node *n, const char *key)
{
    struct slice v = {NULL, 0};
    (void)reg_map_get(n->meta, key, &v); /* else it stays empty */
    return v;
}

/* All nodes that the caller sees, without what runs on them. */
static void gather_nodes(struct reg_reader *rd, struct buf *rows)
{
    struct reg_iter it;
    struct node_row n = {.hash = 0};
    reg_nodes(rd, &it);
    while (reg_nodes_next(&it, &n.node)) {
        struct reg_condition own;
        reg_node_condition(rd, n.node.name, &own);
        n.hash = health_name_hash(n.node.name);
        n.state = own.state;
        n.why = own.why;
        n.since = (struct reg_since){own.index, own.since_ms};
        buf_add(rows, &n, sizeof n);
    }
    reg_iter_end(&it);
}

static void list_node(struct listing *l, const struct node_row *n)
{
    const struct listing_cell cells[] = {
        {.text = n->node.name},
        {.text = n->node.address},
        {.text = location_zone(NULL, &n->node)},
        {.text = slice_str(reg_state_name(n->state)), .number = view_rank(n->state)},
        {.number = n->sum.total},
        {.number = node_failing(n)},
        {.text = node_why(n)},
        {.text = node_meta(&n->node, "kind")},
        {.text = node_meta(&n->node, "version")},
        {.number = (int64_t)node_since(n).index}}; /* indexes rise with time */
    listing_add(l, cells, n);
}

static void nodes_each(struct api_req *r, struct listing *l)
{
    struct buf *list = api_buf(r);
    gather_nodes(r->reader, list);
    struct node_row *rows = (struct node_row *)(void *)list->p;
    const size_t n = buf_ok(list) ? list->len / sizeof *rows : 0;
    const struct node_map map = map_new(rows, n);
    if (map.at != NULL) {
        sum_up(&map, health_request_snapshot(r), r->acl);
        free(map.at);
    }
    for (size_t i = 0; i < n; i++) {
        list_node(l, &rows[i]);
    }
}

static void nodes_write(struct api_req *r, const void *row, struct json *j)
{
    const struct node_row *n = row;
    char marks[VIEW_MARKS_MAX];
    const struct reg_since since = node_since(n);
    json_obj(j);
    json_put_str(j, "Node", n->node.name);
    json_put_str(j, "Address", n->node.address);
    json_put_str(j, "Zone", location_zone(NULL, &n->node));
    json_put_str(j, "Kind", node_meta(&n->node, "kind"));
    json_put_str(j, "Version", node_meta(&n->node, "version"));
    json_put_cstr(j, "State", reg_state_name(n->state));
    json_put_u64(j, "Instances", n->sum.total);
    json_put_u64(j, "Failing", node_failing(n));
    json_put_str(j, "Why", node_why(n));
    json_put_str(j, "Marks", slice_of(marks, view_marks(&n->sum, marks, NODE_MARKS)));
    json_put_ms(j, "Since", since.ms != 0 ? since.ms : reg_time_of(r->reader, since.index));
    json_obj_end(j);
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
                {"Since", true}},
    .sort = "-Failing",
    .row_size = sizeof(struct node_row),
    .find = nodes_find,
    .each = nodes_each,
    .write = nodes_write,
};
