/* Reads of the catalog. Instances come ordered by node, so the node that belongs to a row is mostly
 * the one of the row before: it is looked up again only when the name changes. */
#include <stdlib.h>

#include "api/endpoints/client_address.h"
#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "api/endpoints/near.h"
#include "api/endpoints/node_selection.h"
#include "api/endpoints/reported_index.h"
#include "api/json/filter/filter_types.h"
#include "api/json/render.h"
#include "base/vector.h"
#include "registry/catalog/instance_groups.h"
#include "registry/query/visibility.h"
#include "registry/wan_address.h"

/* The node of the current row. */
struct row_node {
    struct reg_node node;
    bool known;  /* the store has it */
    bool passes; /* ... and it satisfies ?node-meta= */
};

static const struct row_node *row_node(struct api_req *r, struct row_node *row, struct slice name)
{
    if (!row->known || !slice_eq(row->node.name, name)) {
        row->known = reg_node_find(r->reader, name, &row->node);
        row->passes = row->known && handler_node_meta(r, row->node.meta);
    }
    return row;
}

/* ---- nodes ---- */

void catalog_nodes_find(struct api_req *r, struct api_resource *res)
{
    if (handler_filter_ok(r, res, &filter_type_node)) {
        handler_resource(r, res, REG_W_NODES, slice_of(NULL, 0));
        handler_report_index(r, res, REG_W_INSTANCES, slice_of(NULL, 0));
    }
}

void catalog_nodes_render(struct api_req *r, struct buf *out)
{
    const struct filter *f = handler_filter(r, &filter_type_node, NULL);
    struct slice dc = handler_datacenter(r);
    struct json j = json_to(out);
    struct reg_iter it;
    struct filter_node n = {.datacenter = dc};
    const bool translates = handler_translates(r);
    struct near near;
    near_begin(&near, r);
    json_arr(&j);
    handler_select_nodes(r);
    reg_nodes(r->reader, &it);
    while (reg_nodes_next(&it, &n.node)) {
        if (handler_node_meta(r, n.node.meta) && (f == NULL || filter_match(f, &n))) {
            near_row(&near, out, n.node.name);
            if (translates) {
                wan_address_of_node(&n.node);
            }
            render_node(&j, dc, &n.node);
        }
    }
    reg_iter_end(&it);
    near_end(&near, out);
    json_arr_end(&j);
}

/* ---- services: the map of names to tags ---- */

void catalog_services_find(struct api_req *r, struct api_resource *res)
{
    if (handler_filter_ok(r, res, &filter_type_service_node)) {
        struct slice any;
        bool selects = r->user != NULL || api_param(r, "node-meta", &any);
        handler_resource(r, res, selects ? REG_W_INSTANCES : REG_W_SERVICES, slice_of(NULL, 0));
        if (r->user != NULL) {
            handler_depend(r, res, REG_W_NODES,
                           slice_of(NULL, 0)); /* the filter may ask for them */
        }
        if (!selects) {
            /* Clients use this list as the news that anything in the catalog has changed. */
            handler_signal(r, res, REG_W_INSTANCES, slice_of(NULL, 0));
        }
    }
}

/* The service being gathered. */
struct gather {
    struct json *out;
    struct slice name;
    struct slice last; /* the tags of the row before; most instances share theirs */
    VECTOR(struct slice) tags;
    bool failed; /* no memory: the answer would lack tags */
};

static void gather_tags(struct gather *g, struct reg_list tags)
{
    struct rd it = reg_list_iter(tags);
    struct slice tag;
    if (g->tags.len > 0 && slice_eq(g->last, tags.raw)) {
        return;
    }
    g->last = tags.raw;
    while (reg_list_next(&it, &tag)) {
        if (!vector_push(&g->tags, &tag)) {
            g->failed = true;
            return;
        }
    }
}

/* Write the gathered service, its tags each once. */
static void gather_flush(struct gather *g, struct json *j)
{
    if (g->name.p == NULL) {
        return;
    }
    if (g->tags.len > 1) {
        qsort(g->tags.items, g->tags.len, sizeof *g->tags.items, slice_order);
    }
    json_key_slice(j, g->name);
    json_arr(j);
    for (size_t i = 0; i < g->tags.len; i++) {
        if (i == 0 || !slice_eq(g->tags.items[i], g->tags.items[i - 1])) {
            json_str(j, g->tags.items[i]);
        }
    }
    json_arr_end(j);
    g->tags.len = 0;
}

static void gather_instance_group(void *arg, const struct reg_service *instance, uint64_t count)
{
    struct gather *g = arg;
    (void)count;
    if (g->name.p == NULL || !slice_ieq(g->name, instance->name)) {
        gather_flush(g, g->out);
        g->name = instance->name;
    }
    gather_tags(g, instance->tags);
}

struct selected_instance {
    struct slice name;
    struct reg_list tags;
    size_t position; /* in the order of the nodes */
};

/* Orders instances as the store lists them: by service name without case, and then by node. */
static int selected_instance_order(const void *a, const void *b)
{
    const struct selected_instance *x = a;
    const struct selected_instance *y = b;
    for (size_t i = 0; i < MIN(x->name.len, y->name.len); i++) {
        const int order =
            (unsigned char)slice_lower(x->name.p[i]) - (unsigned char)slice_lower(y->name.p[i]);
        if (order != 0) {
            return order;
        }
    }
    if (x->name.len != y->name.len) {
        return x->name.len < y->name.len ? -1 : 1;
    }
    return (x->position > y->position) - (x->position < y->position);
}

/* Gathers the instances that pass ?node-meta= and the filter @f, which can be NULL. */
static void gather_selected(struct api_req *r, const struct filter *f, struct gather *g)
{
    VECTOR(struct selected_instance) selected = {0};
    struct filter_service_node view = {.datacenter = handler_datacenter(r)};
    struct buf tagged = BUF_INIT;
    struct reg_iter nodes;
    struct reg_node node;
    reg_nodes(r->reader, &nodes);
    while (node_selection_next(r, &nodes, &node)) {
        struct reg_iter it;
        reg_node_services(r->reader, &it, node.name);
        while (reg_node_services_next(&it, &view.service)) {
            view.node = node;
            client_address_show_on_node(r, &view.service, &view.node, &tagged);
            const struct selected_instance one = {view.service.name, view.service.tags,
                                                  selected.len};
            if ((f == NULL || filter_match(f, &view)) && !vector_push(&selected, &one)) {
                g->failed = true;
            }
        }
        reg_iter_end(&it);
    }
    reg_iter_end(&nodes);
    if (selected.len > 1) {
        qsort(selected.items, selected.len, sizeof *selected.items, selected_instance_order);
    }
    for (size_t i = 0; i < selected.len; i++) {
        const struct reg_service instance = {.name = selected.items[i].name,
                                             .tags = selected.items[i].tags};
        gather_instance_group(g, &instance, 1);
    }
    vector_fini(&selected);
    buf_fini(&tagged);
}

void catalog_services_render(struct api_req *r, struct buf *out)
{
    const struct filter *f = handler_filter(r, &filter_type_service_node, NULL);
    struct slice any;
    struct json j = json_to(out);
    struct gather g = {.out = &j};
    json_obj(&j);
    if (f != NULL || api_param(r, "node-meta", &any)) {
        gather_selected(r, f, &g);
    } else {
        reg_each_instance_group(r->reader, gather_instance_group, &g);
    }
    gather_flush(&g, &j);
    json_obj_end(&j);
    out->failed = out->failed || g.failed;
    vector_fini(&g.tags);
}

/* ---- the instances of one service ---- */

void catalog_service_find(struct api_req *r, struct api_resource *res)
{
    if (handler_filter_ok(r, res, &filter_type_service_node)) {
        handler_service_resource(r, res);
    }
}

struct catalog_list {
    struct api_req *r;
    const struct filter *f;
    struct row_node row;
    bool translates;
    struct near near;
    struct buf tagged; /* for client_address_show_on_node() */
};

static void catalog_list_render(void *arg, struct json *j, const struct reg_service *instance)
{
    struct catalog_list *list = arg;
    struct api_req *r = list->r;
    if (!row_node(r, &list->row, instance->node)->passes || !handler_tags(r, instance->tags)) {
        return;
    }
    struct filter_service_node view = {
        .datacenter = handler_datacenter(r), .node = list->row.node, .service = *instance};
    client_address_show_on_node(r, instance, &view.node, &list->tagged);
    if (list->f == NULL || filter_match(list->f, &view)) {
        near_row(&list->near, j->b, view.node.name);
        if (list->translates) {
            wan_address_of_node(&view.node);
            wan_address_of_instance(&view.service);
        }
        render_service_node(j, view.datacenter, &view.node, &view.service);
    }
}

void catalog_service_render(struct api_req *r, struct buf *out)
{
    struct catalog_list list = {.r = r,
                                .f = handler_filter(r, &filter_type_service_node, NULL),
                                .translates = handler_translates(r)};
    near_begin(&list.near, r);
    const struct api_instance_list source = {
        .service = r->tail, .render = catalog_list_render, .arg = &list};
    near_render_instances(&list.near, r, &source, list.translates, out);
    buf_fini(&list.tagged);
}

/* ---- one node ---- */

void catalog_node_find(struct api_req *r, struct api_resource *res)
{
    if (handler_filter_ok(r, res, &filter_type_service)) {
        struct reg_iter it;
        struct reg_service any;
        struct reg_node n;
        res->missing = !reg_node_find_either(r->reader, r->tail, &n);
        const struct slice name = res->missing ? r->tail : api_copy(r, n.name);
        handler_resource(r, res, REG_W_NODE, name);
        reg_node_services(r->reader, &it, name);
        if (res->missing) { /* the query may name an ID, which is no watch key */
            handler_signal(r, res, REG_W_NODES, slice_of(NULL, 0));
        }
        if (!reg_node_services_next(&it, &any)) { /* as for a service without instances */
            handler_report_index(r, res, REG_W_NODES, slice_of(NULL, 0));
            handler_report_index(r, res, REG_W_INSTANCES, slice_of(NULL, 0));
        }
        reg_iter_end(&it);
    }
}

/* The node's services that pass the filter: as an object by id, or as an array. */
static void node_services(struct api_req *r, struct json *j, struct slice node, bool by_id)
{
    const struct filter *f = handler_filter(r, &filter_type_service, NULL);
    struct reg_iter it;
    struct reg_service s;
    reg_node_services(r->reader, &it, node);
    while (reg_node_services_next(&it, &s)) {
        if (f != NULL && !filter_match(f, &s)) {
            continue;
        }
        if (by_id) {
            json_key_slice(j, s.id);
        }
        if (handler_translates(r)) {
            wan_address_of_instance(&s);
        }
        render_node_service(j, &s);
    }
    reg_iter_end(&it);
}

void catalog_node_render(struct api_req *r, struct buf *out)
{
    struct json j = json_to(out);
    struct reg_node n;
    if (!reg_node_find_either(r->reader, r->tail, &n)) {
        json_nil(&j);
        return;
    }
    json_obj(&j);
    json_key(&j, "Node");
    if (handler_translates(r)) {
        wan_address_of_node(&n);
    }
    render_node(&j, handler_datacenter(r), &n);
    json_key(&j, "Services");
    json_obj(&j);
    node_services(r, &j, n.name, true);
    json_obj_end(&j);
    json_obj_end(&j);
}

void catalog_node_services_render(struct api_req *r, struct buf *out)
{
    struct json j = json_to(out);
    struct reg_node n;
    bool known = reg_node_find_either(r->reader, r->tail, &n);
    json_obj(&j);
    json_key(&j, "Node");
    if (known) {
        if (handler_translates(r)) {
            wan_address_of_node(&n);
        }
        render_node(&j, handler_datacenter(r), &n);
    } else {
        json_nil(&j);
    }
    json_key(&j, "Services");
    if (known) {
        json_arr(&j);
        node_services(r, &j, n.name, false);
        json_arr_end(&j);
    } else {
        json_nil(&j);
    }
    json_obj_end(&j);
}

void catalog_datacenters(struct api_req *r)
{
    if (api_flag(r, "cached")) {
        api_set_header(r, "X-Cache", SLICE_LIT("MISS"));
    }
    struct buf *b = api_buf(r);
    struct json j = json_to(b);
    json_arr(&j);
    json_str(&j, handler_datacenter(r));
    unsigned count;
    const struct reg_datacenter *others = wan_datacenters(r, &count);
    for (unsigned i = 0; i < count; i++) {
        json_cstr(&j, others[i].name);
    }
    json_arr_end(&j);
    api_reply_json(r, buf_slice(b));
}

/* ---- mesh ---- */

void mesh_find(struct api_req *r, struct api_resource *res)
{
    handler_report_index(r, res, REG_W_SERVICE, r->tail); /* the list is always empty */
}

void mesh_render_list(struct api_req *r, struct buf *out)
{
    (void)r;
    buf_add_str(out, "[]");
}
