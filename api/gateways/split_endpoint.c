/* Reads of /v1/routes/split/SERVICE and /v1/routes/splits. split_write.c has the writes. */
#include "api/endpoints/common.h"
#include "api/gateways/handlers.h"
#include "api/gateways/split_state.h"
#include "base/text/json_emit.h"
#include "registry/dns_settings.h"
#include "registry/dns_ttl.h"
#include "registry/routes/route_publish.h"

enum { DIFFERING_ROUTES_MAX = 10 }; /* that have a warning of their own */

/* Returns @share as a percentage with one decimal. */
static double split_percent(double share)
{
    return (double)(unsigned)(share * 1000 + 0.5) / 10;
}

/* The state of a response with one or more splits. */
struct split_listing {
    struct api_req *r;
    struct json *j;
};

/* A split with its effect on the service as a whole, while its warnings are written. */
struct split_view {
    struct api_req *r;
    struct json *j;
    struct slice service;
    struct route_split split;
    struct split_state state;
    unsigned n_differing; /* routes with other shares than @state */
};

static const char *split_group_name(const struct route_split *split, unsigned group)
{
    return group < split->n_groups ? split->groups[group].tag : "instances without a tag";
}

/* Returns the shares of @state as text, or NULL if they are empty or those of the whole service. */
static const char *split_other_shares(const struct split_view *view,
                                      const struct split_state *state)
{
    struct buf shares = BUF_INIT;
    bool differs = false;
    for (unsigned i = 0; i <= view->split.n_groups; i++) {
        const double percent = split_percent(state->shares[i]);
        differs = differs || percent != split_percent(view->state.shares[i]);
        if (state->shares[i] > 0) {
            buf_printf(&shares, "%s%g%% to %s", shares.len > 0 ? ", " : "", percent,
                       split_group_name(&view->split, i));
        }
    }
    const char *text = differs && shares.len > 0
                           ? handler_printf(view->r, "%.*s", SLICE_ARGS(buf_slice(&shares)))
                           : NULL;
    buf_fini(&shares);
    return text;
}

static void split_put_route_warning(void *arg,
                                    const struct reg_route *route,
                                    const struct split_state *state)
{
    struct split_view *view = arg;
    const char *shares = split_other_shares(view, state);
    if (shares != NULL && view->n_differing++ < DIFFERING_ROUTES_MAX) {
        json_emit(view->j, "?",
                  J(handler_printf(view->r,
                                   "The route %.*s (%.*s) sends %s, because only some instances "
                                   "serve it",
                                   SLICE_ARGS(route->id), SLICE_ARGS(route->path), shares)));
    }
}

/* Warns where lookups do not follow the shares of the response, or follow a change late. */
static void split_put_lookups_warnings(const struct split_view *view)
{
    struct api_req *r = view->r;
    const struct route_split *split = &view->split;
    const struct split_state state = split_state_of_lookups(r->reader, split, view->service);
    const char *shares = split_other_shares(view, &state);
    if (shares != NULL) {
        json_emit(view->j, "?",
                  J(handler_printf(r,
                                   "Lookups give %s, because they also return the instances that "
                                   "no route can use",
                                   shares)));
    }
    const struct split_overlap overlap =
        split_lookups_find_overlap(r->reader, split, view->service, state.shares);
    if (overlap.address.len > 0) {
        json_emit(view->j, "?",
                  J(handler_printf(r,
                                   "The address %.*s belongs to both %s and %s, so A and AAAA "
                                   "records cannot separate them. Use SRV records or health "
                                   "queries, or give each version its own addresses",
                                   SLICE_ARGS(overlap.address),
                                   split_group_name(split, overlap.groups[0]),
                                   split_group_name(split, overlap.groups[1]))));
    }
    const struct split_family_gap gap =
        split_lookups_find_family_gap(r->reader, split, view->service, state.shares);
    if (gap.with != NULL) {
        json_emit(view->j, "?",
                  J(handler_printf(r,
                                   "%s responses ignore the percentages, because %s has an %s "
                                   "address or a host name, and %s has neither. Give all versions "
                                   "the same address families",
                                   gap.is_ipv6 ? "AAAA" : "A", gap.with,
                                   gap.is_ipv6 ? "IPv6" : "IPv4", gap.without)));
    }
    const struct config_ttls *ttls = r->user;
    const long long ttl_s = ttls != NULL ? dns_service_ttl_ns(ttls, view->service) / 1000000000 : 0;
    if (ttl_s > 0) {
        json_emit(view->j, "?",
                  J(handler_printf(r,
                                   "dns_config.service_ttl lets resolvers cache the service for "
                                   "%lld s, which delays a rollback by that time",
                                   ttl_s)));
    }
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
    } else if (!has_outage) {
        (void)split_state_describe_problem(&text, split, state); /* else it adds nothing */
        split_add_lookups_problem(&text, r->reader, split, view->service);
        if (text.len > 0) {
            json_emit(j, "?", J(&text));
        }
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
    if (split->for_lookups) {
        split_put_lookups_warnings(view);
    }
    json_arr_end(j);
    buf_fini(&text);
}

/* Returns true if @service has a route, or an instance whose routes the split can have withdrawn.
 */
static bool split_concerns_gateways(struct reg_reader *reader, struct slice service)
{
    struct reg_iter it;
    struct reg_route route;
    struct reg_service instance;
    const struct acl *caller = reg_read_as(reader, NULL);
    reg_routes(reader, &it, service);
    bool found = reg_routes_next(&it, &route);
    reg_iter_end(&it);
    reg_instances(reader, &it, service);
    while (!found && reg_instances_next(&it, &instance)) {
        found = route_published(&instance) != 0;
    }
    reg_iter_end(&it);
    (void)reg_read_as(reader, caller);
    return found;
}

static void split_put(struct split_listing *listing,
                      struct slice service,
                      const struct reg_kv *entry)
{
    struct api_req *r = listing->r;
    struct json *j = listing->j;
    struct split_view view = {.r = r, .j = j, .service = service};
    const struct route_split *split = &view.split;
    const struct split_state *state = &view.state;
    struct buf error = BUF_INIT;
    json_emit(j, "{Service:?,Key:?,ModifyIndex:?,HasRoutes:?,Splits:[", J(service), J(entry->key),
              J(entry->modify_index), J_BOOL(split_concerns_gateways(r->reader, service)));
    if (split_describe_invalid(&error, service, entry)) {
        json_emit(j, "],Other:{Instances:0,Share:0},Lookups:false,Outage:'',Warnings:[?]}",
                  J(&error));
        buf_fini(&error);
        return;
    }
    (void)route_split_parse(entry->value, &view.split, NULL); /* it is valid */
    (void)split_state_of_service(r->reader, split, service, r->server->settings.route_imports,
                                 false, &view.state);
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

/* Copies dns_config.service_ttl to r->user. The read may continue on a thread, which a reload does
 * not pause before it frees the settings. */
static void split_copy_ttls(struct api_req *r)
{
    if (r->user != NULL || api_is_long_read(r)) {
        return;
    }
    const struct config_ttls *ttls = &r->server->dns_settings->service_ttl;
    struct config_ttls *copy = r->user = api_alloc(r, sizeof *copy);
    copy->items = api_alloc(r, (ttls->n + 1) * sizeof *copy->items);
    for (; copy->n < ttls->n; copy->n++) {
        const struct config_ttl *ttl = &ttls->items[copy->n];
        copy->items[copy->n] = (struct config_ttl){handler_printf(r, "%s", ttl->name), ttl->ns};
    }
}

void routes_split_find(struct api_req *r, struct api_resource *res)
{
    struct reg_kv entry;
    if (!api_find_allowed(res, api_denial(r, ACL_SERVICE, r->tail, ACL_READ))) {
        return;
    }
    split_copy_ttls(r);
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
        split_put(&(struct split_listing){.r = r, .j = &j}, service, &entry);
    }
}

void routes_splits_find(struct api_req *r, struct api_resource *res)
{
    split_copy_ttls(r);
    handler_depend(r, res, REG_W_ROUTE_USE, slice_of(NULL, 0));
    handler_depend(r, res, REG_W_INSTANCES, slice_of(NULL, 0));
    handler_depend(r, res, REG_W_CHECKS, slice_of(NULL, 0));
    handler_depend(r, res, REG_W_NODES, slice_of(NULL, 0));
}

static void split_list_one(void *arg, struct slice service, const struct reg_kv *entry)
{
    struct split_listing *listing = arg;
    if (acl_may(listing->r->acl, ACL_SERVICE, service, ACL_READ)) {
        split_put(listing, service, entry);
    } else {
        reg_read_hide(listing->r->reader);
    }
}

void routes_splits_render(struct api_req *r, struct buf *out)
{
    struct json j = json_to(out);
    json_arr(&j);
    route_splits_each(r->reader, split_list_one, &(struct split_listing){.r = r, .j = &j});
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
    route_splits_each(r->reader, split_list_error, &(struct split_listing){.r = r, .j = j});
}
