/* Reads of /v1/routes/split/SERVICE and /v1/routes/splits. split_write.c has the writes. */
#include "api/endpoints/common.h"
#include "api/gateways/handlers.h"
#include "api/gateways/split_state.h"
#include "base/text/json_emit.h"

enum { DIFFERING_ROUTES_MAX = 10 }; /* that have a warning of their own */

/* Returns @share as a percentage with one decimal. */
static double split_percent(double share)
{
    return (double)(unsigned)(share * 1000 + 0.5) / 10;
}

/* A split with its effect on the service as a whole, while its warnings are written. */
struct split_view {
    struct api_req *r;
    struct json *j;
    struct slice service;
    struct route_split split;
    struct split_state state;
    bool has_route;
    unsigned n_differing; /* routes with other shares than @state */
};

static void split_put_route_warning(void *arg,
                                    const struct reg_route *route,
                                    const struct split_state *state)
{
    struct split_view *view = arg;
    const unsigned n_groups = view->split.n_groups;
    struct buf shares = BUF_INIT;
    bool differs = false;
    for (unsigned i = 0; i <= n_groups; i++) {
        const double percent = split_percent(state->shares[i]);
        differs = differs || percent != split_percent(view->state.shares[i]);
        if (state->shares[i] > 0) {
            buf_printf(&shares, "%s%g%% to %s", shares.len > 0 ? ", " : "", percent,
                       i < n_groups ? view->split.groups[i].tag : "instances without a tag");
        }
    }
    if (differs && shares.len > 0 && view->n_differing++ < DIFFERING_ROUTES_MAX) {
        json_emit(view->j, "?",
                  J(handler_printf(view->r,
                                   "The route %.*s (%.*s) sends %.*s, because only some instances "
                                   "serve it",
                                   SLICE_ARGS(route->id), SLICE_ARGS(route->path),
                                   SLICE_ARGS(buf_slice(&shares)))));
    }
    buf_fini(&shares);
}

/* Warns if most requests go to a tag in which at least half of the instances do not pass. */
static void split_put_capacity_warning(const struct split_view *view)
{
    const struct route_split *split = &view->split;
    unsigned group = 0;
    while (group < split->n_groups && split->groups[group].percent <= SPLIT_TOTAL / 2) {
        group++;
    }
    if (group == split->n_groups || view->state.counts[group] == 0) {
        return;
    }
    struct reg_iter instances;
    struct reg_service instance;
    unsigned registered = 0;
    reg_instances(view->r->reader, &instances, view->service);
    while (reg_instances_next(&instances, &instance)) {
        registered += route_split_group(split, instance.tags) == group;
    }
    reg_iter_end(&instances);
    if (2 * view->state.counts[group] <= registered) {
        json_emit(
            view->j, "?",
            J(handler_printf(view->r, "The tag %s has %u%%, but only %u of its %u instances %s",
                             split->groups[group].tag, split->groups[group].percent,
                             view->state.counts[group], registered,
                             view->state.counts[group] == 1 ? "passes" : "pass")));
    }
}

/* Writes the members Outage and Warnings. */
static void split_put_warnings(struct split_view *view)
{
    struct api_req *r = view->r;
    struct json *j = view->j;
    const struct route_split *split = &view->split;
    const struct split_state *state = &view->state;
    const bool imports = r->server->settings.route_imports;
    const unsigned others = state->counts[split->n_groups];
    struct buf text = BUF_INIT;
    const bool has_outage = split_describe_outage(&text, r->reader, split, view->service, imports);
    json_emit(j, "Outage:?,Warnings:[", J(&text));
    if (has_outage) {
        json_emit(j, "?", J(&text));
    }
    if (!split_sees_all_nodes(r)) {
        json_emit(j, "'The shares count only the instances on nodes that the token can read'");
    } else if (!has_outage && split_state_describe_problem(&text, split, state)) {
        json_emit(j, "?", J(&text));
    }
    split_put_capacity_warning(view);
    split_state_each_route(r->reader, split, view->service, imports, split_put_route_warning, view);
    if (view->n_differing > DIFFERING_ROUTES_MAX) {
        json_emit(j, "'More routes have shares of their own'");
    }
    if (others > 0 && state->shares[split->n_groups] == 0) {
        buf_reset(&text);
        buf_printf(&text, "%u passing %s no tag of the split, and %s no requests", others,
                   others == 1 ? "instance has" : "instances have",
                   others == 1 ? "receives" : "receive");
        json_emit(j, "?", J(&text));
    }
    if (state->n_ambiguous > 0) {
        buf_reset(&text);
        buf_printf(&text, "%u passing %s several tags of the split, and only the first one counts",
                   state->n_ambiguous, state->n_ambiguous == 1 ? "instance has" : "instances have");
        json_emit(j, "?", J(&text));
    }
    if (!view->has_route && !split->for_lookups) {
        json_emit(j, "'The split has no effect, because the service has no route without subset='");
    }
    json_arr_end(j);
    buf_fini(&text);
}

static void split_put(struct api_req *r,
                      struct json *j,
                      struct slice service,
                      const struct reg_kv *entry)
{
    struct split_view view = {.r = r, .j = j, .service = service};
    const struct route_split *split = &view.split;
    const struct split_state *state = &view.state;
    struct buf error = BUF_INIT;
    json_emit(j, "{Service:?,Key:?,ModifyIndex:?,Splits:[", J(service), J(entry->key),
              J(entry->modify_index));
    if (split_describe_invalid(&error, service, entry)) {
        json_emit(j, "],Other:{Instances:0,Share:0},Lookups:false,Outage:'',Warnings:[?]}",
                  J(&error));
        buf_fini(&error);
        return;
    }
    (void)split_parse_effective(r->reader, entry->value, &view.split); /* it is valid */
    view.has_route = split_state_of_service(r->reader, split, service,
                                            r->server->settings.route_imports, &view.state);
    for (unsigned i = 0; i < split->n_groups; i++) {
        json_emit(j, "{Tag:?,Weight:?,Instances:?,Share:?}", J(slice_str(split->groups[i].tag)),
                  J(split->groups[i].percent), J(state->counts[i]),
                  J(split_percent(state->shares[i])));
    }
    json_emit(j, "],Other:{Instances:?,Share:?},Lookups:?", J(state->counts[split->n_groups]),
              J(split_percent(state->shares[split->n_groups])), J_BOOL(split->for_lookups));
    split_put_warnings(&view);
    json_obj_end(j);
}

void routes_split_find(struct api_req *r, struct api_resource *res)
{
    struct reg_kv entry;
    if (!api_find_allowed(res, api_denial(r, ACL_SERVICE, r->tail, ACL_READ))) {
        return;
    }
    handler_depend(r, res, REG_W_ROUTE_USE, slice_of(NULL, 0));
    handler_depend(r, res, REG_W_SERVICE, r->tail);
    if (!route_split_entry(r->reader, r->tail, &entry)) {
        res->status = 404;
        res->error = "The service has no split";
    }
}

void routes_split_render(struct api_req *r, struct buf *out)
{
    struct json j = json_to(out);
    struct reg_kv entry;
    struct slice service;
    if (route_split_entry(r->reader, r->tail, &entry) && route_split_is_key(entry.key, &service)) {
        split_put(r, &j, service, &entry);
    }
}

void routes_splits_find(struct api_req *r, struct api_resource *res)
{
    handler_depend(r, res, REG_W_ROUTE_USE, slice_of(NULL, 0));
    handler_depend(r, res, REG_W_INSTANCES, slice_of(NULL, 0));
    handler_depend(r, res, REG_W_CHECKS, slice_of(NULL, 0));
    handler_depend(r, res, REG_W_NODES, slice_of(NULL, 0));
}

struct split_listing {
    struct api_req *r;
    struct json *j;
};

static void split_list_one(void *arg, struct slice service, const struct reg_kv *entry)
{
    const struct split_listing *listing = arg;
    if (acl_may(listing->r->acl, ACL_SERVICE, service, ACL_READ)) {
        split_put(listing->r, listing->j, service, entry);
    } else {
        reg_read_hide(listing->r->reader);
    }
}

void routes_splits_render(struct api_req *r, struct buf *out)
{
    struct json j = json_to(out);
    json_arr(&j);
    route_splits_each(r->reader, split_list_one, &(struct split_listing){r, &j});
    json_arr_end(&j);
}

static void split_list_error(void *arg, struct slice service, const struct reg_kv *entry)
{
    const struct split_listing *listing = arg;
    struct buf error = BUF_INIT;
    if (acl_may(listing->r->acl, ACL_SERVICE, service, ACL_READ) &&
        split_describe_invalid(&error, service, entry)) {
        json_emit(listing->j, "{Service:?,Where:?,Error:?}", J(service), J(entry->key), J(&error));
    }
    buf_fini(&error);
}

void routes_put_split_errors(struct api_req *r, struct json *j)
{
    route_splits_each(r->reader, split_list_error, &(struct split_listing){r, j});
}
