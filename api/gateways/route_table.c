/* The routes are copied by service and ID, which is the order in which their places are numbered.
 * They are then sorted, and the rules and the index are derived from them. */
#include "api/gateways/route_table.h"

#include <stdlib.h>

#include "api/gateways/backend_cache.h"
#include "api/gateways/route_name.h"
#include "api/gateways/route_order.h"
#include "api/gateways/rules/peers.h"
#include "base/hash.h"
#include "base/hash_map.h"
#include "registry/disk/erasure.h"
#include "registry/snapshot/snapshot.h"

/* It owns the arrays of @pub. */
struct cached_table {
    struct route_table pub;
    struct api_memo memo; /* its version is the index of the routes */
    uint64_t restored;    /* reg_restored_index(): a restore gives past indexes other contents */
    uint64_t purged;      /* reg_purged_index(): so does a purge */
    struct reg_route *routes;
    struct buf records; /* the texts of @routes */
    struct route_rules rules;
    unsigned *peers;
    unsigned *places;
    uint64_t *place_variants;
    struct slice *services;
    struct slice *names;
    struct buf name_texts;
    unsigned *service_numbers;
};

static void table_free(struct api_memo *memo)
{
    struct cached_table *t = container_of(memo, struct cached_table, memo);
    route_index_fini(&t->pub.index);
    claim_list_fini(&t->pub.claims);
    free(t->routes);
    buf_fini(&t->records);
    route_rules_fini(&t->rules);
    free(t->peers);
    free(t->places);
    free(t->place_variants);
    free(t->services);
    free(t->names);
    buf_fini(&t->name_texts);
    free(t->service_numbers);
    backend_cache_release();
    free(t);
}

/* ---- copying ---- */

struct route_copy {
    struct buf records;            /* encoded routes, by service and ID */
    VECTOR(size_t) ends;           /* of each record */
    const struct route_swap *swap; /* may be NULL */
    unsigned next;                 /* the first service of @swap that is not yet copied */
};

static void copy_route(struct route_copy *copy, const struct reg_route *route)
{
    struct reg_route stored = *route;
    if (reg_list_count(route->scopes) > 0) { /* history can have such a route without it */
        stored.auth = ROUTE_AUTH_REQUIRED;
    }
    reg_route_encode(&copy->records, &stored);
    if (!vector_push(&copy->ends, &copy->records.len)) {
        copy->records.failed = true;
    }
}

static struct slice copy_record(const struct route_copy *copy, unsigned i)
{
    const size_t start = i > 0 ? copy->ends.items[i - 1] : 0;
    return slice_of(copy->records.p + start, copy->ends.items[i] - start);
}

/* Compares @lower with the lower case of @name. */
static int compare_names(struct slice lower, struct slice name)
{
    const size_t n = lower.len < name.len ? lower.len : name.len;
    for (size_t i = 0; i < n; i++) {
        const int difference = (unsigned char)lower.p[i] - (unsigned char)slice_lower(name.p[i]);
        if (difference != 0) {
            return difference;
        }
    }
    return (lower.len > name.len) - (lower.len < name.len);
}

/* Copies the swapped routes of the services up to @service, or of all if that is NULL. Returns true
 * if the routes of @service are swapped. */
static bool copy_swapped(struct route_copy *copy, const struct slice *service)
{
    const struct route_swap *swap = copy->swap;
    for (; swap != NULL && copy->next < swap->n; copy->next++) {
        const struct route_swap_service *swapped = &swap->services[copy->next];
        if (service != NULL && compare_names(swapped->name, *service) > 0) {
            break;
        }
        struct reg_route route;
        for (struct rd it = rd_of(swapped->records); rd_left(&it) > 0;) {
            if (reg_route_decode(rd_bytes(&it), &route) == 0) {
                copy_route(copy, &route);
            }
        }
    }
    return service != NULL && swap != NULL && copy->next > 0 &&
           compare_names(swap->services[copy->next - 1].name, *service) == 0;
}

bool route_is_active(const struct api_req *r, const struct reg_route *route)
{
    return !reg_route_is_import(route) || r->server->settings.route_imports;
}

/* Returns false if memory is exhausted. */
static bool copy_routes(struct api_req *r, struct claim_list *claims, struct route_copy *copy)
{
    const bool ok = (copy->swap != NULL && copy->swap->replaces_all) ||
                    claim_list_read(claims, r->reader, r->server->settings.route_imports);
    for (unsigned i = 0; i < claims->n; i++) {
        if (!copy_swapped(copy, &claims->routes[i].service)) {
            copy_route(copy, &claims->routes[i]);
        }
    }
    (void)copy_swapped(copy, NULL);
    return ok;
}

/* ---- places ---- */

/* @a and @b belong to one service. */
static bool routes_share_place(const struct reg_route *a, const struct reg_route *b)
{
    return a->scheme == b->scheme && a->verify_none == b->verify_none &&
           slice_eq(a->subset, b->subset) && slice_eq(a->port, b->port) &&
           slice_eq(a->tls_name, b->tls_name) && a->is_partial == b->is_partial &&
           (!a->is_partial || slice_eq(a->pool, b->pool));
}

/* Sets @places for the @routes, which are sorted by service, and ignores their peers. Returns false
 * if memory is exhausted. */
static bool table_number_places(struct route_table *t,
                                const struct reg_route *routes,
                                unsigned *places)
{
    unsigned *firsts = calloc((size_t)t->n + 1, sizeof *firsts); /* a route of each place */
    if (firsts == NULL) {
        return false;
    }
    for (unsigned i = 0, start = 0; i < t->n; i++) { /* @start is the first place of the service */
        start = i > 0 && slice_eq(routes[i - 1].service, routes[i].service) ? start : t->n_places;
        places[i] = start;
        while (places[i] < t->n_places &&
               !routes_share_place(&routes[firsts[places[i]]], &routes[i])) {
            places[i]++;
        }
        if (places[i] == t->n_places) {
            firsts[t->n_places++] = i;
        }
    }
    free(firsts);
    return true;
}

/* Places are numbered by service, so equal names are adjacent. */
static bool table_list_services(struct cached_table *t)
{
    t->pub.services = t->services = calloc((size_t)t->pub.n_places + 1, sizeof *t->services);
    t->pub.service_numbers = t->service_numbers = calloc((size_t)t->pub.n + 1, sizeof(unsigned));
    unsigned *of_place = calloc((size_t)t->pub.n_places + 1, sizeof *of_place);
    if (t->services == NULL || t->service_numbers == NULL || of_place == NULL) {
        free(of_place);
        return false;
    }
    for (unsigned i = 0; i < t->pub.n; i++) {
        t->services[t->places[i]] = t->routes[i].service;
    }
    for (unsigned i = 0; i < t->pub.n_places; i++) {
        const unsigned n = t->pub.n_services;
        if (n == 0 || !slice_eq(t->services[n - 1], t->services[i])) {
            t->services[t->pub.n_services++] = t->services[i];
        }
        of_place[i] = t->pub.n_services - 1;
    }
    for (unsigned i = 0; i < t->pub.n; i++) {
        t->service_numbers[i] = of_place[t->places[i]];
    }
    free(of_place);
    return true;
}

static uint64_t partial_pool_hash(const struct reg_route *route)
{
    return route->is_partial ? hash64(HASH64_INIT, route->pool) : 0;
}

/* Gives the routes with peers their own places, unless all routes of a place have the same peers.
 * An upstream then keeps its name when a second service publishes the same routes. */
static bool table_link_peers(struct cached_table *t)
{
    const unsigned n = t->pub.n;
    const unsigned n_places = t->pub.n_places;
    t->pub.peers = t->peers = calloc(n + 1, sizeof *t->peers);
    t->pub.place_variants = t->place_variants = calloc(n + 1, sizeof *t->place_variants);
    struct place_peers {
        uint64_t hash; /* of the peers of the last route */
        bool is_used, differ;
    } *places = calloc(n_places + 1, sizeof *places);
    if (t->peers == NULL || t->place_variants == NULL || places == NULL ||
        !route_link_peers(t->routes, n, t->peers)) {
        free(places);
        return false;
    }
    uint64_t *hashes = t->place_variants;
    for (unsigned i = n; i-- > 0;) {
        const struct reg_route *peer = &t->routes[t->peers[i]];
        if (t->peers[i] != 0) {
            t->pub.has_peers = true;
            hashes[i] = hash64(hashes[t->peers[i]] + partial_pool_hash(peer), peer->service) | 1;
        }
        struct place_peers *place = &places[t->places[i]];
        place->differ = place->differ || (place->is_used && place->hash != hashes[i]);
        place->hash = hashes[i];
        place->is_used = true;
    }
    struct hash_map added = {0};
    for (unsigned i = 0; i < n; i++) {
        hashes[i] = places[t->places[i]].differ ? hashes[i] : 0;
        if (hashes[i] != 0) {
            const uint64_t key = hash64_mix(hashes[i] + t->places[i]);
            const uint64_t *known = hash_map_find(&added, key);
            t->places[i] = known != NULL ? (unsigned)*known : t->pub.n_places++;
            (void)hash_map_put(&added, key, t->places[i]); /* a failure is checked below */
        }
        t->place_variants[i] += partial_pool_hash(&t->routes[i]);
    }
    const bool complete = !added.failed;
    hash_map_fini(&added);
    free(places);
    return complete;
}

/* ---- building ---- */

/* Stores the routes in @order, with their @places. The records have that order too, because it is
 * the order in which they are read. */
static bool table_store_routes(struct cached_table *t,
                               const struct route_copy *copy,
                               const unsigned *order,
                               const unsigned *places)
{
    t->pub.places = t->places = calloc((size_t)t->pub.n + 1, sizeof *t->places);
    bool ok = t->places != NULL && buf_reserve(&t->records, copy->records.len + 1) != NULL;
    for (unsigned i = 0; ok && i < copy->ends.len; i++) {
        const size_t start = t->records.len;
        buf_add_slice(&t->records, copy_record(copy, order[i]));
        ok = reg_route_decode(slice_from(buf_slice(&t->records), start), &t->routes[i]) == 0;
        t->places[i] = places[order[i]];
    }
    return ok;
}

/* Sets the routes and their places. Until they are stored, t->routes has the order of @copy. */
static bool table_sort_routes(struct cached_table *t, const struct route_copy *copy)
{
    const unsigned n = t->pub.n = (unsigned)copy->ends.len;
    unsigned *order = calloc((size_t)n + 1, sizeof *order);
    unsigned *places = calloc((size_t)n + 1, sizeof *places);
    t->pub.routes = t->routes = calloc((size_t)n + 1, sizeof *t->routes);
    bool ok = order != NULL && places != NULL && t->routes != NULL;
    for (unsigned i = 0; ok && i < n; i++) {
        ok = reg_route_decode(copy_record(copy, i), &t->routes[i]) == 0;
    }
    ok = ok && table_number_places(&t->pub, t->routes, places) &&
         route_order_sort(t->routes, n, order) && table_store_routes(t, copy, order, places);
    free(places);
    free(order);
    return ok;
}

/* The buffer is reserved first, so that it does not move. An escaped byte needs three. */
static bool table_name_routes(struct cached_table *t)
{
    size_t size = 1;
    for (unsigned i = 0; i < t->pub.n; i++) {
        size += 3 * t->routes[i].id.len;
    }
    t->pub.names = t->names = calloc((size_t)t->pub.n + 1, sizeof *t->names);
    if (t->names == NULL || buf_reserve(&t->name_texts, size) == NULL) {
        return false;
    }
    for (unsigned i = 0; i < t->pub.n; i++) {
        const size_t start = t->name_texts.len;
        route_name(&t->name_texts, t->routes[i].id);
        t->names[i] = slice_from(buf_slice(&t->name_texts), start);
    }
    return true;
}

static bool table_derive_rules(struct cached_table *t)
{
    if (!route_rules_build(&t->rules, t->routes, t->peers, t->pub.n)) {
        return false;
    }
    t->pub.rules = t->rules.list.items;
    t->pub.n_rules = (unsigned)t->rules.list.len;
    t->pub.findings = t->rules.findings;
    t->pub.listed = t->rules.listed;
    return route_index_build(&t->pub.index, t->pub.rules, t->pub.n_rules);
}

/* Returns a table with one reference, or NULL as route_table() does. */
static struct cached_table *table_build(struct api_req *r, const struct route_swap *swap)
{
    struct cached_table *t = calloc(1, sizeof *t);
    if (t == NULL) {
        return NULL;
    }
    atomic_init(&t->memo.refs, 1);
    t->memo.free = table_free;
    t->pub.memo = &t->memo;
    backend_cache_hold();
    struct route_copy copy = {.swap = swap};
    const bool ok = copy_routes(r, &t->pub.claims, &copy) && !reg_read_cut(r->reader) &&
                    buf_ok(&copy.records) && table_sort_routes(t, &copy) && table_name_routes(t) &&
                    table_list_services(t) && table_link_peers(t) && table_derive_rules(t);
    buf_fini(&copy.records);
    vector_fini(&copy.ends);
    if (!ok) {
        table_free(&t->memo);
        return NULL;
    }
    return t;
}

const struct route_table *route_table(struct api_req *r)
{
    const uint64_t version = reg_index(r->reader, REG_W_ROUTE_USE, slice_of(NULL, 0));
    const uint64_t restored = reg_restored_index(r->reader);
    const uint64_t purged = reg_purged_index(r->reader);
    struct api_memo *memo = api_memo(r);
    struct cached_table *t = memo != NULL ? container_of(memo, struct cached_table, memo) : NULL;
    if (t != NULL && t->memo.version == version && t->purged == purged && t->restored == restored) {
        return &t->pub;
    }
    t = table_build(r, NULL);
    if (t == NULL) {
        return NULL;
    }
    t->memo.version = version;
    t->restored = restored;
    t->purged = purged;
    api_memo_set(r, &t->memo);
    return &t->pub;
}

const struct route_table *route_table_new(struct api_req *r, const struct route_swap *swap)
{
    struct cached_table *t = table_build(r, swap);
    return t != NULL ? &t->pub : NULL;
}

void route_table_free(const struct route_table *table)
{
    if (table != NULL) {
        api_memo_unref(table->memo);
    }
}
