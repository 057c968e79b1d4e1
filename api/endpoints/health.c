/* Reads of health. In health/service the rows of one node follow each other, so what the node
 * contributes to each (its object, its own checks, whether they all pass) is rendered once and
 * copied. */
#include "api/endpoints/client_address.h"
#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "api/endpoints/near.h"
#include "api/endpoints/node_selection.h"
#include "api/endpoints/reported_index.h"
#include "api/json/filter/filter_types.h"
#include "api/json/render.h"
#include "registry/catalog/warmup.h"
#include "registry/query/visibility.h"
#include "registry/selection/last_resort.h"
#include "registry/wan_address.h"
#include "registry/zones/zone.h"
#include "registry/zones/zone_decision.h"

/* ---- lists of checks ---- */

struct check_list {
    struct api_req *r;
    struct json json;
    struct near near;
};

static void check_list_begin(struct check_list *list, struct api_req *r, struct buf *out)
{
    *list = (struct check_list){.r = r, .json = json_to(out)};
    near_begin(&list->near, r);
    json_arr(&list->json);
}

/* Writes the checks of @it that pass the filter, and ends @it. With @tests_nodes, their nodes must
 * also pass ?node-meta=. */
static void check_list_add(struct check_list *list, struct reg_iter *it, bool tests_nodes)
{
    struct api_req *r = list->r;
    const struct filter *f = handler_filter(r, &filter_type_check, NULL);
    struct reg_check c;
    if (tests_nodes) {
        handler_select_nodes(r);
    }
    while (reg_checks_next(it, &c)) {
        if ((!tests_nodes || handler_node_passes(r, c.node)) &&
            (f == NULL || filter_match(f, &c))) {
            near_row(&list->near, list->json.b, c.node);
            render_check(&list->json, &c, false);
        }
    }
    reg_iter_end(it);
}

static void check_list_end(struct check_list *list)
{
    near_end(&list->near, list->json.b);
    json_arr_end(&list->json);
}

static void render_checks(struct api_req *r, struct reg_iter *it, bool tests_nodes, struct buf *out)
{
    struct check_list list;
    check_list_begin(&list, r, out);
    check_list_add(&list, it, tests_nodes);
    check_list_end(&list);
}

/* Writes the checks of the nodes that ?node-meta= selects. A @status other than NULL limits them.
 */
static void render_checks_by_node(struct api_req *r, struct slice status, struct buf *out)
{
    struct check_list list;
    struct reg_iter nodes;
    struct reg_node node;
    check_list_begin(&list, r, out);
    reg_nodes(r->reader, &nodes);
    while (node_selection_next(r, &nodes, &node)) {
        struct reg_iter it;
        reg_node_checks(r->reader, &it, node.name);
        it.only_status = status;
        check_list_add(&list, &it, false);
    }
    reg_iter_end(&nodes);
    check_list_end(&list);
}

void health_node_find(struct api_req *r, struct api_resource *res)
{
    if (handler_filter_ok(r, res, &filter_type_check)) {
        handler_resource(r, res, REG_W_NODE_CHECKS, r->tail);
        handler_report_index(r, res, REG_W_CHECKS, slice_of(NULL, 0));
    }
}

void health_node_render(struct api_req *r, struct buf *out)
{
    struct reg_iter it;
    reg_node_checks(r->reader, &it, r->tail);
    render_checks(r, &it, false, out);
}

void health_checks_find(struct api_req *r, struct api_resource *res)
{
    if (handler_filter_ok(r, res, &filter_type_check)) {
        handler_resource(r, res, REG_W_SERVICE_CHECKS, r->tail);
        handler_report_index(r, res, REG_W_CHECKS, slice_of(NULL, 0));
    }
}

void health_checks_render(struct api_req *r, struct buf *out)
{
    struct reg_iter it;
    reg_service_checks(r->reader, &it, r->tail);
    render_checks(r, &it, true, out);
}

void health_state_find(struct api_req *r, struct api_resource *res)
{
    if (!handler_filter_ok(r, res, &filter_type_check)) {
        return;
    }
    if (slice_is(r->tail, "any")) {
        handler_resource(r, res, REG_W_CHECKS, slice_of(NULL, 0));
    } else {
        handler_resource(r, res, REG_W_STATE_CHECKS, r->tail);
        handler_signal(r, res, REG_W_CHECKS, slice_of(NULL, 0));
    }
}

void health_state_render(struct api_req *r, struct buf *out)
{
    struct reg_iter it;
    const bool is_any = slice_is(r->tail, "any");
    /* The other states have few checks, which their own index finds faster. */
    if (api_flag(r, "node-meta") && (is_any || slice_is(r->tail, "passing"))) {
        render_checks_by_node(r, is_any ? slice_of(NULL, 0) : r->tail, out);
        return;
    }
    if (is_any) {
        reg_all_checks(r->reader, &it);
    } else {
        reg_state_checks(r->reader, &it, r->tail);
    }
    render_checks(r, &it, true, out);
}

/* ---- health/service ---- */

static bool wants_passing(const struct api_req *r, bool *passing)
{
    struct slice v;
    *passing = false;
    if (!api_param(r, "passing", &v)) {
        return true;
    }
    *passing = true;
    return v.len == 0 || handler_bool(v, passing);
}

/* Consul reads ?passing= last: the refusal goes with the headers of a read. */
static void check_passing(struct api_req *r, struct api_resource *res)
{
    bool passing;
    if (!wants_passing(r, &passing) && res->status == 200) {
        res->status = 400;
        res->error = "Invalid value for ?passing";
    }
}

void health_service_find(struct api_req *r, struct api_resource *res)
{
    if (handler_filter_ok(r, res, &filter_type_health)) {
        handler_service_resource(r, res);
    }
    check_passing(r, res);
}

void health_mesh_find(struct api_req *r, struct api_resource *res)
{
    if (handler_filter_ok(r, res, &filter_type_health)) {
        mesh_find(r, res);
    }
    check_passing(r, res);
}

/* What the node of the current row contributes: to what the cluster owns, or to the rest. */
struct row_node {
    bool translates; /* handler_translates() */
    bool balances;   /* ?balance */
    bool owned;
    struct filter_node node;
    struct buf tagged; /* for client_address_show_on_node() */
    bool replaced;     /* the node has the address of the last instance */
    struct buf object; /* rendered */
    struct buf checks; /* rendered, with commas, without brackets */
    bool known;
    bool passes;  /* ?node-meta= */
    bool passing; /* all checks of the node itself pass */
    bool serving; /* none of them is critical */
};

/* Sets the addresses of the node as they appear beside @s, and renders the node. */
static void row_node_render(struct api_req *r, struct row_node *row, const struct reg_service *s)
{
    client_address_show_on_node(r, s, &row->node.node, &row->tagged);
    buf_reset(&row->object);
    struct json j = json_to(&row->object);
    struct reg_node shown = row->node.node;
    if (row->translates) {
        wan_address_of_node(&shown);
    }
    render_node(&j, row->node.datacenter, &shown);
}

static void row_node(struct api_req *r, struct row_node *row, const struct reg_service *s)
{
    const struct slice name = s->node;
    const bool owned = s->origin == REG_ORIGIN_CLUSTER;
    const bool replaced = client_address_replaces_node(r, s);
    if (row->known && row->owned == owned && row->replaced == replaced &&
        slice_eq(row->node.node.name, name)) {
        if (row->passes && replaced) {
            row_node_render(r, row, s);
        }
        return;
    }
    row->owned = owned;
    row->replaced = replaced;
    row->known = reg_node_find(r->reader, name, &row->node.node);
    row->passes = row->known && handler_node_meta(r, row->node.node.meta);
    row->passing = true;
    row->serving = true;
    buf_reset(&row->object);
    buf_reset(&row->checks);
    if (!row->passes) {
        return;
    }
    row_node_render(r, row, s);
    struct json checks = json_to(&row->checks);
    struct reg_iter it;
    struct reg_check c;
    reg_lookup_checks(r->reader, &it, s, true);
    while (reg_checks_next(&it, &c)) {
        row->passing = row->passing && !reg_status_bars(reg_status_of(c.status), true);
        row->serving = row->serving && !reg_status_bars(reg_status_of(c.status), false);
        render_check(&checks, &c, false);
    }
    reg_iter_end(&it);
}

enum health_need { NEED_NOTHING, NEED_NOT_CRITICAL, NEED_PASSING };

static bool instance_meets(struct api_req *r,
                           const struct row_node *row,
                           const struct reg_service *s,
                           enum health_need need)
{
    if (need == NEED_NOTHING) {
        return true;
    }
    if (!(need == NEED_PASSING ? row->passing : row->serving)) {
        return false;
    }
    struct reg_iter it;
    reg_lookup_checks(r->reader, &it, s, false);
    return !reg_checks_bar(&it, need == NEED_PASSING);
}

/* The filter's view needs the checks side by side. */
static bool instance_matches(struct api_req *r,
                             const struct filter *f,
                             const struct row_node *row,
                             const struct reg_service *s)
{
    struct filter_health view = {.node = row->node, .service = *s};
    struct buf checks = BUF_INIT;
    for (int own = 0; own < 2; own++) {
        struct reg_iter it;
        struct reg_check c;
        reg_lookup_checks(r->reader, &it, s, own == 0);
        while (reg_checks_next(&it, &c)) {
            buf_add(&checks, &c, sizeof c);
            view.checks.n++;
        }
        reg_iter_end(&it);
    }
    view.checks.items = checks.p;
    bool match = buf_ok(&checks) && filter_match(f, &view);
    buf_fini(&checks);
    return match;
}

static void render_instance(struct api_req *r,
                            struct json *j,
                            const struct row_node *row,
                            const struct reg_service *s)
{
    json_obj(j);
    json_key(j, "Node");
    json_raw(j, buf_slice(&row->object));
    json_key(j, "Service");
    render_node_service(j, s);
    json_key(j, "Checks");
    json_arr(j);
    if (row->checks.len > 0) {
        json_raw(j, buf_slice(&row->checks));
    }
    struct reg_iter it;
    struct reg_check c;
    reg_lookup_checks(r->reader, &it, s, false);
    while (reg_checks_next(&it, &c)) {
        render_check(j, &c, false);
    }
    reg_iter_end(&it);
    json_arr_end(j);
    const unsigned step = row->balances ? reg_warmup_step(r->reader, s) : WARMUP_STEPS;
    if (step < WARMUP_STEPS) {
        json_key(j, "WarmupPercent");
        json_u64(j, step * 100 / WARMUP_STEPS);
    }
    json_obj_end(j);
}

/* Returns true if the parameters of the query select @s, whose node is in @row. */
static bool health_selects(struct api_req *r,
                           const struct filter *f,
                           const struct row_node *row,
                           const struct reg_service *s)
{
    return row->passes && handler_tags(r, s->tags) && (f == NULL || instance_matches(r, f, row, s));
}

struct health_list {
    struct api_req *r;
    const struct filter *f;
    struct row_node row;
    enum health_need need;
    struct route_split split;           /* without groups unless it applies to the query */
    struct candidate_reader candidates; /* with the last resort, if the query has ?passing */
    struct selection selection;
    struct near near;
};

/* Sets the selection from the instances that the query and their health admit. */
static void health_list_select(struct health_list *list, struct slice zone, bool only_passing)
{
    struct api_req *r = list->r;
    struct selector selector;
    struct candidate candidate;
    struct reg_iter it;
    struct reg_service s;
    selector_init(&selector, &list->split, zone);
    reg_instances(r->reader, &it, r->tail);
    while (reg_instances_next(&it, &s)) {
        row_node(r, &list->row, &s);
        if (candidate_read(&list->candidates, &s, only_passing, &candidate) &&
            health_selects(r, list->f, &list->row, &s)) {
            candidate_read_zone(&candidate, &s);
            selector_add(&selector, &candidate.member);
        }
    }
    reg_iter_end(&it);
    selector_finish(&selector, &list->selection);
}

/* The passing instances decide, with or without ?passing. With ?balance, those with a warning
 * decide about the shares if no passing instance has one. */
static struct zone_decision health_list_decide_all(struct health_list *list)
{
    const struct slice no_zone = {NULL, 0};
    const bool is_split = list->split.n_groups > 0;
    const bool is_aware = zone_service_is_aware(list->r->reader, list->r->tail);
    const struct slice zone = is_aware ? api_caller_zone(list->r) : no_zone;
    struct zone_share share = {.preferred = false};
    if (is_split || zone.len > 0) {
        health_list_select(list, zone, true);
        share = list->selection.groups[0].zone;
    }
    if (is_split && list->need == NEED_NOT_CRITICAL && selection_is_empty(&list->selection)) {
        health_list_select(list, no_zone, false);
    }
    return is_aware ? zone_decide(share, zone) : (struct zone_decision){.is_aware = false};
}

static bool health_list_decide(void *arg, struct zone_decision *decision, const struct buf *changed)
{
    struct health_list *list = arg;
    struct api_req *r = list->r;
    const struct zone_decision old = *decision;
    if (changed == NULL || !old.is_aware ||
        !zone_decision_holds(decision, r->reader, api_caller_zone(r), buf_slice(changed))) {
        *decision = health_list_decide_all(list);
    }
    const bool preferred = decision->share.preferred;
    if (list->split.n_groups == 0) {
        const struct slice zone = preferred ? api_caller_zone(r) : slice_of(NULL, 0);
        list->selection = selection_without_split(zone, decision->share);
    }
    return preferred == old.share.preferred && (!preferred || decision->zone_hash == old.zone_hash);
}

static bool health_list_is_healthy(struct health_list *list, const struct reg_service *s)
{
    struct candidate candidate;
    return list->candidates.last_resort.group == HEALTH_PASSING
               ? instance_meets(list->r, &list->row, s, list->need)
               : candidate_read(&list->candidates, s, list->need == NEED_PASSING, &candidate);
}

/* Renders @instance if the selection gives it @role. */
static void health_list_add(struct health_list *list,
                            struct json *j,
                            const struct reg_service *instance,
                            enum selection_role role)
{
    struct row_node *row = &list->row;
    struct reg_service s = *instance;
    struct selection_member member = {.tags = s.tags};
    row_node(list->r, row, &s);
    if (row->passes && list->selection.zone.len > 0) {
        member.zone = zone_of_instance(&s, &row->node.node);
    }
    if (!row->passes || selection_place(&list->selection, &member).role != role ||
        !health_list_is_healthy(list, &s) || !health_selects(list->r, list->f, row, &s)) {
        return;
    }
    list->near.remote = role == SELECTION_BACKUP;
    near_row(&list->near, j->b, s.node);
    if (row->translates) {
        wan_address_of_instance(&s);
    }
    render_instance(list->r, j, row, &s);
    j->b->failed = j->b->failed || !buf_ok(&row->object) || !buf_ok(&row->checks);
}

static void health_list_render(void *list, struct json *j, const struct reg_service *s)
{
    health_list_add(list, j, s, SELECTION_SERVING);
}

static void health_list_render_remote(void *list, struct json *j, const struct reg_service *s)
{
    health_list_add(list, j, s, SELECTION_BACKUP);
}

/* An instance can spell the name of its service in another case than the request does. */
static bool health_service_is_readable(struct api_req *r)
{
    struct reg_iter it;
    struct reg_service any;
    reg_instances(r->reader, &it, r->tail);
    const bool is_readable = acl_may(r->acl, ACL_SERVICE, r->tail, ACL_READ) ||
                             reg_instances_next_on_any_node(&it, &any);
    reg_iter_end(&it);
    return is_readable;
}

/* Loads the split for a query that asks for the serving instances without choosing among them. */
static void health_list_find_split(struct health_list *list)
{
    struct api_req *r = list->r;
    if (list->need == NEED_NOTHING || list->f != NULL || api_flag(r, "tag") || handler_of_peer(r) ||
        !route_split_find_for_lookups(r->reader, r->tail, &list->split) ||
        !health_service_is_readable(r)) {
        return;
    }
    struct buf *shares = api_buf(r);
    route_split_describe(shares, &list->split);
    api_set_header(r, "X-Rollcall-Split", buf_slice(shares));
}

void health_service_render(struct api_req *r, struct buf *out)
{
    struct health_list list = {
        .r = r,
        .candidates.rd = r->reader,
        .f = handler_filter(r, &filter_type_health, NULL),
        .row = {.node.datacenter = handler_datacenter(r), .translates = handler_translates(r)}};
    near_begin(&list.near, r);
    bool passing;
    (void)wants_passing(r, &passing); /* the request was already validated */
    list.row.balances = api_flag(r, "balance");
    list.need = !passing ? NEED_NOTHING : list.row.balances ? NEED_NOT_CRITICAL : NEED_PASSING;
    health_list_find_split(&list);
    if (passing) {
        last_resort_for_lookups(r->reader, r->tail, &list.candidates.last_resort);
    }
    /* Without ?passing, all zones are listed: operators and reconcilers need every instance. */
    const struct api_instance_list source = {r->tail, health_list_render, &list, health_list_decide,
                                             passing ? NULL : health_list_render_remote};
    const bool renders_all = list.row.translates || list.split.n_groups > 0 ||
                             list.candidates.last_resort.group != HEALTH_PASSING;
    near_render_instances(&list.near, r, &source, renders_all, out);
    buf_fini(&list.row.tagged);
    buf_fini(&list.row.object);
    buf_fini(&list.row.checks);
}
