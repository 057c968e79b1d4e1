#include "api/gateways/split_state.h"

#include "api/endpoints/common.h"
#include "api/gateways/route_address.h"
#include "base/hash.h"
#include "base/hash_map.h"
#include "base/text/shell.h"
#include "registry/selection/last_resort.h"

bool split_applies_to(const struct reg_route *route)
{
    return route->subset.len == 0;
}

struct split_state split_state_of_route(struct reg_reader *reader,
                                        const struct route_split *split,
                                        const struct reg_route *route,
                                        bool with_last_resort)
{
    struct split_state state = {.counts = {0}};
    struct route_backends walk = {.with_last_resort = with_last_resort};
    struct route_backend backend;
    route_backends_begin(&walk, reader, route);
    while (route_backends_next(&walk, &backend)) {
        if (route_backend_is_reachable(&backend)) {
            const unsigned group = route_split_group(split, backend.tags);
            state.counts[group]++;
            state.n_ambiguous += split_has_later_tag(split, group, backend.tags);
        }
    }
    route_backends_end(&walk);
    route_split_shares(split, state.counts, state.shares);
    return state;
}

struct split_state split_state_of_lookups(struct reg_reader *reader,
                                          const struct route_split *split,
                                          struct slice service)
{
    const struct split_lookups lookups = split_lookups_count(reader, split, service);
    struct split_state state = {.n_ambiguous = lookups.n_ambiguous};
    memcpy(state.counts, lookups.passing, sizeof state.counts);
    route_split_shares(split, state.counts, state.shares);
    return state;
}

static bool split_affects(const struct reg_route *route, bool imports)
{
    return split_applies_to(route) && !route->disabled && (imports || !reg_route_is_import(route));
}

bool split_state_of_service(struct reg_reader *reader,
                            const struct route_split *split,
                            struct slice service,
                            bool imports,
                            bool with_last_resort,
                            struct split_state *out)
{
    struct reg_route all = {.service = service};
    struct reg_route route;
    struct reg_iter routes;
    bool found = false;
    reg_routes(reader, &routes, service);
    while (!(found && all.port.len == 0) && reg_routes_next(&routes, &route)) {
        if (split_affects(&route, imports) && (!found || route.port.len == 0)) {
            all.port = route.port;
            found = true;
        }
    }
    reg_iter_end(&routes);
    *out = !found && split->for_lookups
               ? split_state_of_lookups(reader, split, service)
               : split_state_of_route(reader, split, &all, with_last_resort);
    return found;
}

void split_state_each_route(struct reg_reader *reader,
                            const struct route_split *split,
                            struct slice service,
                            bool imports,
                            void (*visit)(void *arg,
                                          const struct reg_route *route,
                                          const struct split_state *state),
                            void *arg)
{
    struct hash_map selections = {.len = 0};
    struct reg_route route;
    struct reg_iter routes;
    reg_routes(reader, &routes, service);
    while (reg_routes_next(&routes, &route)) {
        const uint64_t selection = hash64(hash64(HASH64_INIT, route.port),
                                          route.is_partial ? route.pool : slice_of(NULL, 0));
        if (split_affects(&route, imports) && hash_map_find(&selections, selection) == NULL) {
            (void)hash_map_put(&selections, selection, 0); /* a failure only repeats a visit */
            const struct split_state state = split_state_of_route(reader, split, &route, false);
            visit(arg, &route, &state);
        }
    }
    reg_iter_end(&routes);
    hash_map_fini(&selections);
}

/* The first route whose passing instances all have 0%, or such lookups. */
struct split_outage {
    const struct route_split *split;
    bool is_found;
    bool has_served_route; /* another route has a usable instance */
    struct slice route_id;
    unsigned group;             /* the first with a passing instance of that route */
    const char *lookups_effect; /* NULL if lookups return instances */
    bool has_only_warnings;     /* no instance passes, and @group has one with a warning */
};

static void split_note_outage(void *arg,
                              const struct reg_route *route,
                              const struct split_state *state)
{
    struct split_outage *outage = arg;
    const unsigned n_groups = outage->split->n_groups;
    unsigned first_passing = n_groups;
    for (unsigned i = 0; i <= n_groups; i++) {
        if (state->shares[i] > 0) {
            outage->has_served_route = true;
            return;
        }
        first_passing = first_passing == n_groups && state->counts[i] > 0 ? i : first_passing;
    }
    if (first_passing < n_groups && !outage->is_found) {
        outage->is_found = true;
        outage->route_id = route->id;
        outage->group = first_passing;
    }
}

static void split_note_lookups_outage(struct split_outage *outage,
                                      const struct split_lookups *lookups)
{
    const struct route_split *split = outage->split;
    const bool dns_serves = split_lookups_serve(split, lookups->not_critical);
    unsigned passing = split->n_groups;
    unsigned not_critical = split->n_groups;
    for (unsigned i = split->n_groups; i-- > 0;) {
        passing = lookups->passing[i] > 0 ? i : passing;
        not_critical = lookups->not_critical[i] > 0 ? i : not_critical;
    }
    const bool has_passing = passing < split->n_groups;
    if (split_lookups_serve(split, lookups->passing) || not_critical == split->n_groups ||
        (!has_passing && dns_serves)) {
        return;
    }
    outage->lookups_effect = dns_serves ? "health queries return no passing instance, and DNS "
                                          "returns at most instances with a warning"
                                        : "DNS and health queries return no instance";
    outage->has_only_warnings = !has_passing;
    if (!outage->is_found) {
        outage->is_found = true;
        outage->group = has_passing ? passing : not_critical;
    }
}

bool split_describe_outage(struct buf *out,
                           struct reg_reader *reader,
                           const struct route_split *split,
                           struct slice service,
                           bool imports)
{
    struct split_outage outage = {.split = split};
    const struct acl *caller = reg_read_as(reader, NULL);
    split_state_each_route(reader, split, service, imports, split_note_outage, &outage);
    if (split->for_lookups) {
        const struct split_lookups lookups = split_lookups_count(reader, split, service);
        split_note_lookups_outage(&outage, &lookups);
    }
    struct last_resort last_resort = {.group = HEALTH_PASSING};
    if (outage.is_found) {
        last_resort_for_gateways(reader, service, &last_resort);
    }
    (void)reg_read_as(reader, caller);
    if (!outage.is_found) {
        return false;
    }
    buf_printf(out, "The split of %.*s (", SLICE_ARGS(service));
    route_split_describe(out, split);
    buf_add_str(out, ") leaves ");
    if (outage.has_served_route) {
        buf_printf(out, "the route %.*s", SLICE_ARGS(outage.route_id));
    } else {
        buf_add_str(out, "the service");
    }
    buf_printf(out, " without a usable instance, because its %s instances have 0%%. ",
               outage.has_only_warnings ? "remaining" : "passing");
    if (outage.lookups_effect != NULL) {
        buf_printf(out, "Lookups are affected: %s. ", outage.lookups_effect);
    }
    if (outage.route_id.len > 0 && last_resort.group != HEALTH_PASSING) {
        buf_add_str(out, "Gateways use the failing instances with a share as their last resort. ");
    }
    buf_printf(out, "To use those of %s, %s `rollcall routes split %s",
               split->groups[outage.group].tag,
               outage.has_served_route ? "give that tag a share with" : "run",
               outage.has_only_warnings ? "-force " : "");
    shell_quote_if_needed(out, service);
    if (outage.has_served_route) {
        buf_add_str(out, " TAG=PERCENT...");
    } else {
        struct route_split remedy = *split;
        for (unsigned i = 0; i < split->n_groups; i++) {
            remedy.groups[i].percent = i == outage.group ? SPLIT_TOTAL : 0;
        }
        buf_add_char(out, ' ');
        route_split_describe(out, &remedy);
    }
    buf_add_str(out, "`. To use all, run `rollcall routes split -delete ");
    shell_quote_if_needed(out, service);
    buf_add_char(out, '`');
    return true;
}

const struct split_group *split_find_empty_group(struct reg_reader *reader,
                                                 const struct route_split *split,
                                                 struct slice service,
                                                 bool imports)
{
    struct split_state state;
    const struct acl *caller = reg_read_as(reader, NULL);
    (void)split_state_of_service(reader, split, service, imports, false, &state); /* any route */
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

void split_add_lookups_problem(struct buf *out,
                               struct reg_reader *reader,
                               const struct route_split *split,
                               struct slice service)
{
    if (!split->for_lookups) {
        return;
    }
    const struct split_state state = split_state_of_lookups(reader, split, service);
    struct buf unused = BUF_INIT; /* the problem of the gateways already names the tags */
    const bool has_problem =
        split_state_describe_problem(out->len == 0 ? out : &unused, split, &state);
    buf_fini(&unused);
    if (!has_problem) {
        return;
    }
    buf_add_str(out, ". Lookups are affected");
    const struct split_lookups lookups = split_lookups_count(reader, split, service);
    for (unsigned i = 0; i < split->n_groups; i++) {
        if (split->groups[i].percent > 0 && lookups.passing[i] == 0 &&
            lookups.not_critical[i] > 0) {
            buf_printf(out,
                       ", but DNS still returns the instances of %s that have a warning, unless "
                       "dns_config.only_passing is set",
                       split->groups[i].tag);
            return;
        }
    }
}

bool split_describe_invalid(struct buf *out, struct slice service, const struct reg_kv *entry)
{
    struct route_split split;
    struct errmsg e;
    if (route_split_parse(entry->value, &split, &e) == 0) {
        return false;
    }
    buf_printf(out,
               "The split of %.*s is invalid: %s. %sReplace or delete it with `rollcall routes "
               "split`",
               SLICE_ARGS(service), e.text,
               route_split_option(entry->value) == SPLIT_OPTION_TRUE
                   ? "Lookups ignore it, and return all instances. "
                   : "");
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
