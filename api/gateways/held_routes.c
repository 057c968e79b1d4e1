/* The sets for routes_protect() are those of the instances that the configuration can list. As in
 * the merge, production and each preview are protected separately. If that exceeds a limit, their
 * routes are closed. */
#include "api/gateways/held_routes.h"

#include "api/endpoints/common.h"
#include "api/gateways/route_backend.h"
#include "api/gateways/route_query.h"
#include "base/hash.h"
#include "base/hash_map.h"
#include "registry/routes/route_closure.h"
#include "registry/routes/route_fallback.h"
#include "registry/routes/route_preview.h"
#include "registry/routes/route_publish.h"
#include "registry/routes/route_split.h"
#include "registry/routes/route_strictness.h"

enum { PUBLISHED_ROUTES_MAX = 16384 }; /* of all sets of one service, as in the merge */

struct held_service {
    struct api_req *r;
    enum restrict_mode mode;
    int64_t *steps_left;
    struct route_list current, published;
    struct route_sets sets;
    struct hash_map groups;    /* held_group_key() of each set with each of its tags */
    struct hash_map weak;      /* the positions in one table of the routes that need a guard */
    struct hash_map contested; /* the IDs of the guards for which held_is_contested() holds */
    const struct route_list *table;
    struct buf *out;
};

/* An empty @tag stands for the instances that the split gives a share. */
static uint64_t held_group_key(uint64_t set, struct slice tag)
{
    return hash64_mix(hash64(set, tag));
}

/* ---- the current state ---- */

static void held_read_instances(struct held_service *s, struct slice service)
{
    const struct reg_route all = {.service = service};
    struct route_backends walk = {.with_last_resort = true};
    struct route_backend backend;
    struct route_split split = {.n_groups = 0};
    struct slice tag;
    (void)route_split_find(s->r->reader, service, &split); /* an absent split bars no instance */
    route_backends_begin(&walk, s->r->reader, &all);
    while (s->published.routes.len <= PUBLISHED_ROUTES_MAX &&
           route_backends_next(&walk, &backend)) {
        struct route_set set = {.hash = route_published(&walk.instance)};
        if (set.hash != 0 && hash_map_put(&s->groups, set.hash, true)) {
            const size_t before = s->published.routes.len;
            route_publish_each(&walk.instance, route_list_collect, &s->published);
            set.n_routes = s->published.routes.len - before;
            s->groups.failed = !vector_push(&s->sets, &set) || s->groups.failed;
        }
        /* The failures of the map are checked later. */
        if (!route_split_bars(&split, backend.tags)) {
            (void)hash_map_put(&s->groups, held_group_key(set.hash, slice_of(NULL, 0)), true);
        }
        for (struct rd tags = reg_list_iter(backend.tags); reg_list_next(&tags, &tag);) {
            (void)hash_map_put(&s->groups, held_group_key(set.hash, tag), true);
        }
    }
    route_backends_end(&walk);
}

static void held_read_current(struct held_service *s, struct slice service)
{
    struct reg_iter routes;
    struct reg_route route;
    reg_routes(s->r->reader, &routes, service);
    while (reg_routes_next(&routes, &route)) {
        if (!route_is_preview(&route)) {
            route_list_collect(&s->current, &route);
        }
    }
    reg_iter_end(&routes);
    route_fallback_read_sets(route_fallback_value(s->r->reader, service), &s->published, &s->sets);
    held_read_instances(s, service);
    route_sets_locate(&s->sets, &s->published);
}

/* ---- one table ---- */

static bool held_reaches(void *arg, const struct route_set *set, const struct reg_route *route)
{
    const struct held_service *s = arg;
    return hash_map_find(&s->groups, held_group_key(set->hash, route->subset)) != NULL;
}

/* Returns true if @guard would take requests from the current route of another service. */
static bool held_is_contested(struct held_service *s,
                              const struct reg_route *guard,
                              const struct reg_route *weaker)
{
    const struct route_table *table = route_table(s->r);
    const uint64_t first = guard->match == ROUTE_REGEX ? 0 : reg_route_rank(guard);
    const uint64_t last = reg_route_rank(weaker);
    for (unsigned i = 0; table != NULL && i < table->n; i++) {
        const struct reg_route *other = &table->routes[i];
        if (!other->disabled && !slice_ieq(other->service, guard->service) &&
            routes_overlap(other, guard) && reg_route_rank(other) >= first &&
            reg_route_rank(other) < last) {
            return true;
        }
    }
    *s->steps_left -= table != NULL ? table->n : 0;
    return false;
}

static bool held_accepts(void *arg, const struct route_guard *added)
{
    struct held_service *s = arg;
    if (!route_is_active(s->r, added->protection)) {
        return false;
    }
    /* The failures of the maps are checked later. */
    (void)hash_map_put(&s->weak, hash64_mix(added->position), true);
    if (held_is_contested(s, added->guard, &s->table->routes.items[added->position])) {
        (void)hash_map_put(&s->contested, hash64(0, added->guard->id), true);
    }
    return s->mode != RESTRICT_CLOSE;
}

/* Makes @guard deny its requests, without an expression or a plugin that a gateway could reject.
 * If it @is_contested, it denies only the requests that its own service would receive. */
static void held_deny(struct reg_route *guard, bool is_contested, struct buf *storage)
{
    route_close_path(guard, storage);
    guard->plugins = guard->strip = guard->rewrite = slice_of(NULL, 0);
    if (guard->match == ROUTE_REGEX || is_contested) {
        guard->closure = ROUTE_CLOSES_OWN;
        guard->disabled = true;
    }
    if (guard->match == ROUTE_REGEX) {
        guard->path.len = route_fixed_part(guard);
        guard->match = ROUTE_PREFIX;
    }
}

/* Appends the routes of @table and their guards to the result. A preview has a @host. */
static void held_protect_table(struct held_service *s,
                               struct route_list *table,
                               struct reg_list host)
{
    const size_t n_previous = table->routes.len;
    hash_map_clear(&s->weak);
    s->table = table;
    const bool is_complete =
        s->published.routes.len <= PUBLISHED_ROUTES_MAX &&
        routes_protect(table, &(struct protect_input){.sets = s->sets.items,
                                                      .n_sets = s->sets.len,
                                                      .current = &s->current,
                                                      .ignores_hosts = reg_list_count(host) > 0,
                                                      .steps_left = s->steps_left,
                                                      .reaches = held_reaches,
                                                      .on_guard = held_accepts,
                                                      .arg = s});
    struct hash_map ids = {0};
    struct buf record = BUF_INIT;
    struct buf scopes = BUF_INIT;
    for (size_t i = n_previous; i < table->routes.len; i++) {
        (void)hash_map_put(&ids, hash64(0, table->routes.items[i].id), i); /* see `failed` */
    }
    for (size_t i = 0; i < table->routes.len; i++) {
        struct reg_route route = table->routes.items[i];
        const bool is_guard = i >= n_previous && route_strictness(&route) > 0;
        const bool is_contested = hash_map_find(&s->contested, hash64(0, route.id)) != NULL;
        const uint64_t *latest = hash_map_find(&ids, hash64(0, route.id));
        if (latest != NULL && *latest != i) {
            continue; /* a later route replaces it */
        }
        route.hosts = reg_list_count(host) > 0 ? host : route.hosts;
        if (!is_complete ||
            (s->mode == RESTRICT_CLOSE && hash_map_find(&s->weak, hash64_mix(i)) != NULL)) {
            route_close_path(&route, &scopes);
        } else if (is_guard && (s->mode == RESTRICT_DENY || is_contested)) {
            held_deny(&route, is_contested, &scopes);
        }
        buf_reset(&record);
        reg_route_encode(&record, &route);
        buf_put_bytes(s->out, buf_slice(&record));
        s->out->failed = s->out->failed || !buf_ok(&record) || !buf_ok(&scopes);
    }
    s->out->failed =
        s->out->failed || ids.failed || s->weak.failed || s->contested.failed || s->groups.failed;
    hash_map_fini(&ids);
    buf_fini(&record);
    buf_fini(&scopes);
}

/* ---- all tables ---- */

/* Protects the previous routes of @service that @query selects, by production and by preview. */
static void held_protect_service(struct held_service *s,
                                 const struct route_query *query,
                                 const struct route_swap_service *service)
{
    struct route_list tables[1 + PREVIEWS_MAX] = {{.routes = {0}}};
    struct reg_list hosts[1 + PREVIEWS_MAX] = {{{NULL, 0}}};
    size_t n_tables = 1;
    struct reg_route route;
    for (struct rd it = rd_of(service->records);
         rd_left(&it) > 0 && reg_route_decode(rd_bytes(&it), &route) == 0;) {
        size_t i = 0;
        while (route_is_preview(&route) && i < n_tables &&
               !slice_eq(hosts[i].raw, route.hosts.raw)) {
            i++;
        }
        if (i <= PREVIEWS_MAX && route_query_assigns(query, &route)) {
            hosts[i] = i > 0 ? route.hosts : hosts[i];
            n_tables = MAX(n_tables, i + 1);
            route_list_collect(&tables[i], &route);
        }
    }
    for (size_t i = 0; i < n_tables; i++) {
        held_protect_table(s, &tables[i], hosts[i]);
        route_list_fini(&tables[i]);
    }
}

bool held_routes_protect(struct api_req *r, struct route_swap *swap, enum restrict_mode mode)
{
    struct route_query query;
    int64_t steps_left = PROTECT_STEPS_MAX;
    bool ok = true;
    route_query_get(r, &query);
    for (unsigned i = 0; i < swap->n && ok; i++) {
        struct held_service s = {
            .r = r, .mode = mode, .steps_left = &steps_left, .out = api_buf(r)};
        held_read_current(&s, swap->services[i].name);
        held_protect_service(&s, &query, &swap->services[i]);
        swap->services[i].records = buf_slice(s.out);
        ok = buf_ok(s.out);
        route_list_fini(&s.current);
        route_list_fini(&s.published);
        vector_fini(&s.sets);
        hash_map_fini(&s.groups);
        hash_map_fini(&s.weak);
        hash_map_fini(&s.contested);
    }
    return ok;
}
