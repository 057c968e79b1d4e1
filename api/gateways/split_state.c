#include "api/gateways/split_state.h"

#include "api/endpoints/common.h"
#include "api/gateways/route_address.h"

bool split_applies_to(const struct reg_route *route)
{
    return route->subset.len == 0;
}

struct split_state split_state_of_route(struct reg_reader *reader,
                                        const struct route_split *split,
                                        const struct reg_route *route)
{
    struct split_state state = {.counts = {0}};
    struct route_backends walk = {.rd = NULL};
    struct route_backend backend;
    route_backends_begin(&walk, reader, route);
    while (route_backends_next(&walk, &backend)) {
        if (route_backend_is_reachable(&backend)) {
            const unsigned group = route_split_group(split, backend.tags);
            bool has_later_tag = false;
            for (unsigned i = group + 1; i < split->n_groups && !has_later_tag; i++) {
                has_later_tag = reg_list_has(backend.tags, slice_str(split->groups[i].tag), false);
            }
            state.counts[group]++;
            state.n_ambiguous += has_later_tag;
        }
    }
    route_backends_end(&walk);
    route_split_shares(split, state.counts, state.shares);
    return state;
}

static bool split_is_plain(const struct reg_route *route)
{
    return route->port.len == 0 && !route->is_partial;
}

bool split_state_of_service(struct reg_reader *reader,
                            const struct route_split *split,
                            struct slice service,
                            bool imports,
                            struct split_state *out)
{
    struct reg_route chosen = {.service = service};
    struct reg_route route;
    struct reg_iter routes;
    bool found = false;
    reg_routes(reader, &routes, service);
    while (!(found && split_is_plain(&chosen)) && reg_routes_next(&routes, &route)) {
        if (split_applies_to(&route) && !route.disabled &&
            (imports || !reg_route_is_import(&route)) && (!found || split_is_plain(&route))) {
            chosen = route;
            found = true;
        }
    }
    reg_iter_end(&routes);
    *out = split_state_of_route(reader, split, &chosen);
    return found;
}

const struct split_group *split_find_empty_group(struct reg_reader *reader,
                                                 const struct route_split *split,
                                                 struct slice service,
                                                 bool imports)
{
    struct split_state state;
    const struct acl *caller = reg_read_as(reader, NULL);
    (void)split_state_of_service(reader, split, service, imports, &state); /* it needs no route */
    (void)reg_read_as(reader, caller);
    for (unsigned i = 0; i < split->n_groups; i++) {
        if (split->groups[i].percent > 0 && state.counts[i] == 0) {
            return &split->groups[i];
        }
    }
    return NULL;
}

bool split_state_describe_problem(struct buf *out,
                                  const struct route_split *split,
                                  const struct split_state *state)
{
    unsigned passing = state->counts[split->n_groups];
    unsigned empty = 0;
    bool has_serving_group = false;
    for (unsigned i = 0; i < split->n_groups; i++) {
        passing += state->counts[i];
        has_serving_group = has_serving_group || state->shares[i] > 0;
    }
    for (unsigned i = 0; passing > 0 && i < split->n_groups; i++) {
        if (split->groups[i].percent > 0 && state->counts[i] == 0) {
            buf_printf(out, "%s%s (%u%%)", empty++ == 0 ? "No instance passes in " : " or ",
                       split->groups[i].tag, split->groups[i].percent);
        }
    }
    if (empty == 0) {
        return false;
    }
    if (has_serving_group) {
        buf_add_str(out, ", so the other tags above 0% receive all requests");
    } else if (state->shares[split->n_groups] > 0) {
        buf_add_str(out, ", so the instances without a tag of the split receive all requests");
    } else {
        buf_add_str(out, ", and the passing instances have 0%, so none of them receives requests");
    }
    return true;
}

bool split_describe_invalid(struct buf *out, struct slice service, const struct reg_kv *entry)
{
    struct route_split split;
    struct errmsg e;
    if (route_split_parse(entry->value, &split, &e) == 0) {
        return false;
    }
    buf_printf(
        out, "The split of %.*s is invalid: %s. Replace or delete it with `rollcall routes split`",
        SLICE_ARGS(service), e.text);
    return true;
}

bool split_sees_all_nodes(const struct api_req *r)
{
    return r->acl == NULL || acl_check_all(r->acl, ACL_NODE, ACL_READ);
}

struct split_search {
    struct api_req *r;
    const struct route_query *query;
    struct split_use use;
};

static void split_note_use(void *arg, struct slice service, const struct reg_kv *entry)
{
    struct split_search *search = arg;
    struct api_req *r = search->r;
    struct reg_route route;
    struct reg_iter routes;
    bool is_used = false;
    if (search->use.error != NULL || !acl_may(r->acl, ACL_SERVICE, service, ACL_READ)) {
        return;
    }
    reg_routes(r->reader, &routes, service);
    while (!is_used && reg_routes_next(&routes, &route)) {
        is_used = split_applies_to(&route) && route_is_active(r, &route) &&
                  route_query_assigns(search->query, &route);
    }
    reg_iter_end(&routes);
    if (!is_used) {
        return;
    }
    struct buf error = BUF_INIT;
    if (split_describe_invalid(&error, service, entry)) {
        search->use.error = handler_printf(r, "%.*s", SLICE_ARGS(buf_slice(&error)));
    }
    buf_fini(&error);
    if (search->use.service == NULL) {
        search->use.service = handler_printf(r, "%.*s", SLICE_ARGS(service));
    }
}

struct split_use split_use_of(struct api_req *r, const struct route_query *query)
{
    struct split_search search = {.r = r, .query = query};
    struct reg_kv entry;
    if (query->service.len == 0) {
        route_splits_each(r->reader, split_note_use, &search);
    } else if (route_split_entry(r->reader, query->service, &entry)) {
        split_note_use(&search, query->service, &entry);
    }
    return search.use;
}
