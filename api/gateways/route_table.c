/* A request finds its route by the front of its path. Each route is filed under the longest part of
 * its path that ends in "/" and holds nothing variable (an exact one under the whole path); a
 * look-up goes through the parts of its own path that end so, and takes the best of what it meets.
 *
 *     /v1/orders/{id}   is filed under   /v1/orders/
 *     /v1/orders/7      looks under      /  /v1/  /v1/orders/  and  /v1/orders/7 (exact ones) */
#include "api/gateways/route_table.h"

#include <limits.h>
#include <stdlib.h>

#include "api/gateways/route_regex.h"
#include "api/gateways/rules/overlap.h"
#include "api/gateways/rules/peers.h"
#include "api/http/endpoint.h"
#include "base/encoding.h"
#include "base/hash.h"
#include "base/hash_map.h"
#include "registry/disk/erasure.h"
#include "registry/snapshot/snapshot.h"

enum { EXACT = 0xff }; /* a byte that no path holds, behind the whole path */

struct entry {
    uint64_t hash; /* of the part it is filed under */
    unsigned next; /* entry + 1 of the same bucket, always further back; 0: none */
};

struct table {
    struct route_table pub;
    struct api_memo kept; /* its version is the index the table was made at */
    uint64_t restored;    /* reg_restored_index(): a restore gives past indexes other contents */
    uint64_t purged;      /* reg_purged_index(): so does a purge */
    struct reg_route *routes;
    struct route_rules rules;
    unsigned *peers;
    uint64_t *place_variants;
    struct entry *entries; /* one for each rule */
    unsigned *buckets; /* entry + 1 */
    size_t n_buckets;  /* a power of two */
    struct buf records;
    struct slice *services;
    unsigned *places;
    struct slice *names;
    struct buf text; /* what these point to */
};

static const struct table *table_of(const struct route_table *t)
{
    return container_of((struct route_table *)(uintptr_t)t, struct table, pub);
}

static void free_table(struct api_memo *k)
{
    struct table *own = container_of(k, struct table, kept);
    buf_fini(&own->records);
    free(own->services);
    free(own->places);
    free(own->names);
    buf_fini(&own->text);
    free(own->routes);
    route_rules_fini(&own->rules);
    free(own->peers);
    free(own->place_variants);
    free(own->entries);
    free(own->buckets);
    free(own);
}

/* ---- making ---- */

/* Letters, digits, "-" and "_": two bits sets of 64 characters each. */
static bool is_name_char(char c)
{
    static const uint64_t set[4] = {0x03ff200000000000, 0x07fffffe87fffffe, 0, 0};
    unsigned char u = (unsigned char)c;
    return (set[u >> 6] >> (u & 63) & 1) != 0;
}

void route_name(struct buf *b, struct slice s)
{
    for (size_t i = 0; i < s.len; i++) {
        size_t from = i;
        while (i < s.len && is_name_char(s.p[i])) {
            i++;
        }
        buf_add(b, s.p + from, i - from);
        if (i < s.len) {
            unsigned char c = (unsigned char)s.p[i];
            buf_add(b, (char[]){'.', hex_digit(c >> 4), hex_digit(c)}, 3);
        }
    }
}

size_t route_fixed_part(const struct reg_route *r)
{
    static const char variable[] = "()[]|*+?.\\";
    size_t n = r->path.len;
    for (size_t i = 0; r->match == ROUTE_REGEX && i < n; i++) {
        if (strchr(variable, r->path.p[i]) != NULL) {
            n = strchr("*+?", r->path.p[i]) != NULL ? i - 1 : i;
        }
    }
    const char *brace = r->match == ROUTE_TEMPLATE ? memchr(r->path.p, '{', n) : NULL;
    n = brace != NULL ? (size_t)(brace - r->path.p) : n;
    while (n > 0 && r->path.p[n - 1] != '/') {
        n--;
    }
    return n;
}

static uint64_t file_under(const struct reg_route *r)
{
    size_t n = r->match == ROUTE_EXACT ? r->path.len : route_fixed_part(r);
    uint64_t h = HASH64_INIT;
    for (size_t i = 0; i < n; i++) {
        h = hash64_step(h, (unsigned char)r->path.p[i]);
    }
    return r->match == ROUTE_EXACT ? hash64_step(h, EXACT) : h;
}

struct sorted {
    uint64_t rank;
    unsigned service;    /* ascends with the name of the service */
    unsigned strictness; /* route_strictness() */
    size_t at, len;
    unsigned place;
};

/* Routes on their way into a table, by service and id. */
struct copying {
    struct buf *records;
    struct buf *order; /* struct sorted */
    unsigned n;
    const struct route_swap *swap; /* NULL: there is none */
    unsigned next;                 /* the first service of it that has not come yet */
    struct slice service;          /* of the previous route */
    unsigned n_services;
};

static void copy_route(struct copying *c, const struct reg_route *route)
{
    /* A route from a base path yields to an equal route that was written on purpose. */
    const uint64_t rank = reg_route_rank(route) << 1 | (route->source == ROUTE_BASE_PATH);
    struct sorted s = {.rank = rank << CHAR_BIT | route_hosts_rank(route), .at = c->records->len};
    struct reg_route copy = *route;
    if (reg_list_count(route->scopes) > 0) { /* as it is stored from FEATURE_CLOSED_ROUTES on */
        copy.auth = ROUTE_AUTH_REQUIRED;
    }
    c->n_services += !slice_ieq(c->service, route->service);
    c->service = route->service;
    s.service = c->n_services;
    s.strictness = route_strictness(&copy);
    reg_route_encode(c->records, &copy);
    s.len = c->records->len - s.at;
    buf_add(c->order, &s, sizeof s);
    c->n++;
}

/* Is the name @lower before, equal to, or behind @name, whatever the case of that? */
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

/* Copy what is swapped in for the services up to @service (NULL: for all that are left). Returns
 * whether that is one of them. */
static bool copy_swapped(struct copying *c, const struct slice *service)
{
    int at = -1;
    for (; c->swap != NULL && c->next < c->swap->n; c->next++) {
        const struct route_swap_service *s = &c->swap->services[c->next];
        struct reg_route route;
        at = service == NULL ? -1 : compare_names(s->name, *service);
        if (at > 0) {
            break;
        }
        for (struct rd it = rd_of(s->records); rd_left(&it) > 0;) {
            if (reg_route_decode(rd_bytes(&it), &route) == 0) { /* so it was written */
                copy_route(c, &route);
            }
        }
    }
    return service != NULL && c->next > 0 && c->swap != NULL &&
           compare_names(c->swap->services[c->next - 1].name, *service) == 0;
}

bool route_is_active(const struct api_req *r, const struct reg_route *route)
{
    return !reg_route_is_import(route) || r->server->settings.route_imports;
}

/* Copy the records of the routes that are wanted; their order comes later. */
static void copy_routes(struct api_req *r, struct copying *c)
{
    struct reg_iter it;
    struct reg_route route;
    const struct acl *as = reg_read_as(r->reader, NULL); /* the table is for everybody */
    reg_routes(r->reader, &it, slice_of(NULL, 0));
    while ((c->swap == NULL || !c->swap->replaces_all) && reg_routes_next(&it, &route)) {
        if (!copy_swapped(c, &route.service) && route_is_active(r, &route)) {
            copy_route(c, &route);
        }
    }
    reg_iter_end(&it);
    (void)copy_swapped(c, NULL);
    (void)reg_read_as(r->reader, as);
}

/* Of two routes of one service: do they lead to the same place? */
static bool leads_to(const struct reg_route *a, const struct reg_route *b)
{
    return a->scheme == b->scheme && a->verify_none == b->verify_none &&
           slice_eq(a->subset, b->subset) && slice_eq(a->port, b->port) &&
           slice_eq(a->tls_name, b->tls_name) && a->is_partial == b->is_partial &&
           (!a->is_partial || slice_eq(a->pool, b->pool));
}

/* Number the places of the routes, which still stand by service: so the places of one are the last
 * of all. */
static bool number_places(struct table *t, const struct buf *records, struct sorted *s, unsigned n)
{
    struct buf seen = BUF_INIT; /* struct reg_route: the first to each place */
    struct reg_route r;
    for (unsigned i = 0; i < n && buf_ok(&seen); i++) {
        if (reg_route_decode(slice_of(records->p + s[i].at, s[i].len), &r) != 0) {
            break; /* not so: it was written a moment ago */
        }
        const struct reg_route *p = (const struct reg_route *)(const void *)seen.p;
        unsigned k = t->pub.n_places;
        bool known = k > 0 && slice_eq(p[k - 1].service, r.service);
        while (known && !leads_to(&p[k - 1], &r)) {
            k--;
            known = k > 0 && slice_eq(p[k - 1].service, r.service);
        }
        if (!known) {
            buf_add(&seen, &r, sizeof r);
            k = ++t->pub.n_places;
        }
        s[i].place = k - 1;
    }
    bool good = buf_ok(&seen);
    buf_fini(&seen);
    return good;
}

/* Places are numbered by service, so equal names follow each other. */
static bool fill_services(struct table *t, unsigned n)
{
    t->services = calloc(t->pub.n_places + 1, sizeof *t->services);
    if (t->services == NULL) {
        return false;
    }
    for (unsigned i = 0; i < n; i++) {
        t->services[t->places[i]] = t->routes[i].service;
    }
    for (unsigned i = 0; i < t->pub.n_places; i++) {
        unsigned last = t->pub.n_services;
        if (last == 0 || !slice_eq(t->services[last - 1], t->services[i])) {
            t->services[last] = t->services[i];
            t->pub.n_services++;
        }
    }
    t->pub.services = t->services;
    return true;
}

/* The registry gives them by service and id, and so does the place in the copy. */
static int by_rank(const void *a, const void *b)
{
    const struct sorted *x = a;
    const struct sorted *y = b;
    if (x->rank != y->rank) {
        return x->rank < y->rank ? -1 : 1;
    }
    if (x->service == y->service && (x->strictness > 0) != (y->strictness > 0)) {
        return x->strictness > 0 ? -1 : 1;
    }
    return (x->at > y->at) - (x->at < y->at);
}

/* Decodes the route of @s for a comparison. A closed route has its own rules (rules/rules.h), so
 * only its other restrictions are compared. */
static bool decode_tied(const struct buf *records, const struct sorted *s, struct reg_route *out)
{
    const int rc = reg_route_decode(slice_of(records->p + s->at, s->len), out);
    out->closure = ROUTE_NOT_CLOSED;
    return rc == 0;
}

/* Returns the position to which the route @at moves: before the tied routes that are weaker in
 * every respect. It passes no other route with which it can share a request. */
static unsigned find_tie_position(const struct buf *records, const struct sorted *s, unsigned at)
{
    enum { DISTANCE_MAX = 64 };
    unsigned first = at; /* the earliest route that may be weaker */
    for (unsigned i = at; i-- > 0 && at - i <= DISTANCE_MAX && s[i].rank == s[at].rank &&
                          s[i].service == s[at].service;) {
        first = s[i].strictness < s[at].strictness ? i : first;
    }
    unsigned position = at;
    struct reg_route route;
    struct reg_route other;
    if (first == at || !decode_tied(records, &s[at], &route)) {
        return at;
    }
    for (unsigned i = at; i-- > first && decode_tied(records, &s[i], &other);) {
        if (route_is_stricter(&route, &other)) {
            position = i;
        } else if (routes_overlap_loosely(&route, &other) ||
                   routes_overlap_loosely(&other, &route)) {
            break;
        }
    }
    return position;
}

/* Sorts the @n routes into the matching order. Strictness is only a partial order, so qsort()
 * cannot apply it among restricted routes. */
static void sort_routes(const struct buf *records, struct sorted *s, unsigned n)
{
    qsort(s, n, sizeof *s, by_rank);
    for (unsigned i = 1; i < n; i++) {
        const struct sorted moved = s[i];
        const unsigned position = moved.strictness > 0 ? find_tie_position(records, s, i) : i;
        memmove(&s[position + 1], &s[position], (i - position) * sizeof *s);
        s[position] = moved;
    }
}

/* The ids as names. Each byte may take three; the room is there before the first slice is taken. */
static bool fill_names(struct table *t, unsigned n)
{
    size_t room = 1;
    for (unsigned i = 0; i < n; i++) {
        room += 3 * t->routes[i].id.len;
    }
    t->names = calloc(n + 1, sizeof *t->names);
    if (t->names == NULL || buf_reserve(&t->text, room) == NULL) {
        return false;
    }
    for (unsigned i = 0; i < n; i++) {
        size_t at = t->text.len;
        route_name(&t->text, t->routes[i].id);
        t->names[i] = slice_of(t->text.p + at, t->text.len - at);
    }
    t->pub.names = t->names;
    return true;
}

/* Records lie in the order in which they match: that is how they are read. */
static bool copy_sorted(struct table *t, const struct buf *from, const struct sorted *s, unsigned n)
{
    if (buf_reserve(&t->records, from->len + 1) == NULL) {
        return false;
    }
    for (unsigned i = 0; i < n; i++) {
        struct slice record = slice_of(t->records.p + t->records.len, s[i].len);
        buf_add(&t->records, from->p + s[i].at, s[i].len);
        if (reg_route_decode(record, &t->routes[i]) != 0) {
            return false; /* not so: it was written a moment ago */
        }
    }
    return true;
}

static bool fill_rules(struct table *t, unsigned n_routes)
{
    if (!route_rules_build(&t->rules, t->routes, t->peers, n_routes)) {
        return false;
    }
    const unsigned n = (unsigned)t->rules.list.len;
    t->n_buckets = 16;
    while (t->n_buckets < n) {
        t->n_buckets *= 2;
    }
    t->entries = calloc(n + 1, sizeof *t->entries);
    t->buckets = calloc(t->n_buckets, sizeof *t->buckets);
    if (t->entries == NULL || t->buckets == NULL) {
        return false;
    }
    for (unsigned i = n; i-- > 0;) { /* from behind, so that chains run forward */
        struct entry *e = &t->entries[i];
        e->hash = hash64_mix(file_under(t->rules.list.items[i].route));
        unsigned *bucket = &t->buckets[e->hash & (t->n_buckets - 1)];
        e->next = *bucket;
        *bucket = i + 1;
    }
    t->pub.rules = t->rules.list.items;
    t->pub.n_rules = n;
    t->pub.findings = t->rules.findings;
    t->pub.listed = t->rules.listed;
    return true;
}

static uint64_t partial_pool_hash(const struct reg_route *route)
{
    return route->is_partial ? hash64(HASH64_INIT, route->pool) : 0;
}

/* Gives the routes with peers their own places, unless all routes of a place have the same peers.
 * An upstream then keeps its name when a second service publishes the same routes. */
static bool fill_peers(struct table *t, unsigned n)
{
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

static bool fill(struct table *t, const struct buf *from, const struct sorted *s, unsigned n)
{
    t->routes = calloc(n + 1, sizeof *t->routes);
    t->places = calloc(n + 1, sizeof *t->places);
    if (t->routes == NULL || t->places == NULL || !copy_sorted(t, from, s, n)) {
        return false;
    }
    for (unsigned i = 0; i < n; i++) {
        t->places[i] = s[i].place;
    }
    t->pub.routes = t->routes;
    t->pub.places = t->places;
    t->pub.n = n;
    return fill_names(t, n) && fill_services(t, n) && fill_peers(t, n) && fill_rules(t, n);
}

static struct table *make(struct api_req *r, uint64_t use, const struct route_swap *swap)
{
    struct table *t = calloc(1, sizeof *t);
    struct buf records = BUF_INIT; /* by service and id */
    struct buf order = BUF_INIT;
    if (t == NULL) {
        return NULL;
    }
    atomic_init(&t->kept.refs, 1);
    t->kept.version = use;
    t->kept.free = free_table;
    struct copying copying = {.records = &records, .order = &order, .swap = swap};
    copy_routes(r, &copying);
    const unsigned n = copying.n;
    struct sorted *s = (struct sorted *)(void *)order.p;
    bool good = buf_ok(&records) && buf_ok(&order) && number_places(t, &records, s, n);
    if (good && n > 0) {
        sort_routes(&records, s, n);
    }
    good = good && fill(t, &records, s, n);
    buf_fini(&order);
    buf_fini(&records);
    if (!good) {
        free_table(&t->kept);
        return NULL;
    }
    return t;
}

const struct route_table *route_table(struct api_req *r)
{
    uint64_t use = reg_index(r->reader, REG_W_ROUTE_USE, slice_of(NULL, 0));
    const uint64_t restored = reg_restored_index(r->reader);
    const uint64_t purged = reg_purged_index(r->reader);
    struct api_memo *kept = api_memo(r);
    if (kept != NULL && kept->version == use &&
        container_of(kept, struct table, kept)->purged == purged &&
        container_of(kept, struct table, kept)->restored == restored) {
        return &container_of(kept, struct table, kept)->pub;
    }
    struct table *t = make(r, use, NULL);
    if (t == NULL || reg_read_cut(r->reader)) {
        api_memo_unref(t == NULL ? NULL : &t->kept);
        return NULL;
    }
    t->restored = restored;
    t->purged = purged;
    api_memo_set(r, &t->kept);
    return &t->pub;
}

const struct route_table *route_table_new(struct api_req *r, const struct route_swap *swap)
{
    struct table *t = make(r, 0, swap);
    if (t == NULL || reg_read_cut(r->reader)) {
        api_memo_unref(t == NULL ? NULL : &t->kept);
        return NULL;
    }
    return &t->pub;
}

void route_table_free(const struct route_table *t)
{
    api_memo_unref(t == NULL ? NULL : &((struct table *)(uintptr_t)table_of(t))->kept);
}

/* ---- matching ---- */

/* "{name}" is a segment that is not empty. */
static bool template_takes(struct slice t, struct slice path)
{
    size_t i = 0;
    size_t k = 0;
    while (i < t.len) {
        if (t.p[i] != '{') {
            if (k == path.len || path.p[k] != t.p[i]) {
                return false;
            }
            i++;
            k++;
            continue;
        }
        size_t from = k;
        while (k < path.len && path.p[k] != '/') {
            k++;
        }
        if (k == from) {
            return false;
        }
        i += (size_t)((const char *)memchr(t.p + i, '}', t.len - i) - (t.p + i)) + 1;
    }
    return k == path.len;
}

bool route_takes_path(const struct reg_route *r, struct slice path, uint32_t *steps)
{
    switch ((enum route_match)r->match) {
        case ROUTE_EXACT:
            return slice_eq(r->path, path);
        case ROUTE_TEMPLATE:
            return template_takes(r->path, path);
        case ROUTE_PREFIX:
            return slice_starts(path, r->path);
        case ROUTE_REGEX:
            return route_regex_takes(r->path, path, steps);
    }
    return false;
}

bool route_takes_host(const struct reg_route *r, struct slice host)
{
    struct rd it = reg_list_iter(r->hosts);
    struct slice h;
    bool any = true;
    while (reg_list_next(&it, &h)) {
        any = false;
        if (route_host_covers(h, host)) {
            return true;
        }
    }
    return any;
}

struct table_lookup {
    uint16_t method;
    struct slice host, path;
    bool has_encoded_slash;
    uint32_t *steps;
};

/* The first under @hash that takes the request, if it comes before @best. */
static unsigned best_under(const struct table *t,
                           uint64_t hash,
                           const struct table_lookup *lookup,
                           unsigned best)
{
    hash = hash64_mix(hash);
    for (unsigned i = t->buckets[hash & (t->n_buckets - 1)]; i != 0 && i - 1 < best;
         i = t->entries[i - 1].next) {
        const struct route_rule *rule = &t->pub.rules[i - 1];
        const struct reg_route *r = rule->route;
        if (t->entries[i - 1].hash == hash &&
            (!rule->needs_encoded_slash || lookup->has_encoded_slash) &&
            (r->methods == 0 || (r->methods & lookup->method) != 0) &&
            route_takes_host(r, lookup->host) && route_takes_path(r, lookup->path, lookup->steps)) {
            return i - 1;
        }
    }
    return best;
}

const struct route_rule *route_table_match(const struct route_table *pub,
                                           uint16_t method,
                                           struct slice host,
                                           struct slice path,
                                           bool has_encoded_slash,
                                           uint32_t *steps)
{
    const struct table *t = table_of(pub);
    const struct table_lookup lookup = {method, host, path, has_encoded_slash, steps};
    unsigned best = pub->n_rules;
    uint64_t h = HASH64_INIT;
    for (size_t i = 0; i < path.len && i < ROUTE_PATH_MAX; i++) {
        h = hash64_step(h, (unsigned char)path.p[i]);
        if (path.p[i] == '/') {
            best = best_under(t, h, &lookup, best);
        }
    }
    if (path.len <= ROUTE_PATH_MAX) {
        best = best_under(t, hash64_step(h, EXACT), &lookup, best);
    }
    return best == pub->n_rules ? NULL : &pub->rules[best];
}
