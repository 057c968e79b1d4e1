/* An update creates a new cache, which shares the unchanged services with the previous one. Several
 * threads can do that at the same time, and the newer result stays. */
#include "api/gateways/backend_cache.h"

#include <pthread.h>

#include "api/gateways/route_address.h"
#include "api/gateways/route_table.h"
#include "api/gateways/split_state.h"
#include "base/clock.h"
#include "base/hash.h"
#include "base/hash_map.h"
#include "base/vector.h"
#include "registry/catalog/service_names.h"
#include "registry/core/history_read.h"
#include "registry/core/store.h"

/* A service gets no further list above this size for each instance. The routes without a list read
 * their backends from the store. */
enum { LISTS_SIZE_PER_INSTANCE = 2048 };

/* The backends of the routes that select the same instances. */
struct cached_list {
    struct slice subset, port, pool;
    bool is_partial;
    struct backend_list list;
    struct buf backends, texts; /* they own the memory of the other members */
};

struct cached_service {
    atomic_uint refs;
    uint64_t index, routes_hash;
    bool has_restrictions;
    uint64_t hash, names_hash;
    size_t n_instances, lists_size;
    VECTOR(struct cached_list) lists;
    size_t name_len;
    char name[];
};

struct backend_cache {
    atomic_uint refs;
    uint64_t read_index, routes_index, restored_index;
    struct backend_summary summary;
    const struct reg *store;
    unsigned n_services;
    struct cached_service *services[]; /* in the order of the table of routes */
};

static pthread_mutex_t newest_lock = PTHREAD_MUTEX_INITIALIZER;
static struct backend_cache *newest;
static unsigned n_holders;

/* ---- lists ---- */

static struct backend_list list_read(struct reg_reader *reader,
                                     struct route_backends *walk,
                                     const struct reg_route *route,
                                     struct buf *backends)
{
    struct backend_list list = {.n = 0};
    struct route_backend backend;
    route_backends_begin(walk, reader, route);
    while (route_backends_next(walk, &backend)) {
        if (route_backend_is_reachable(&backend)) {
            buf_add(backends, &backend, sizeof backend);
        } else {
            list.has_unreachable = true;
        }
    }
    route_backends_end(walk);
    list.backends = (const struct route_backend *)(const void *)backends->p;
    list.n = (unsigned)(backends->len / sizeof backend);
    list.has_withheld = walk->n_withheld > 0;
    return list;
}

/* Calls @visit for each text of @c. A new slice in struct route_backend must be added here. */
static void list_each_text(struct cached_list *c, void (*visit)(struct slice *, void *), void *arg)
{
    struct route_backend *backends = (struct route_backend *)(void *)c->backends.p;
    visit(&c->subset, arg);
    visit(&c->port, arg);
    visit(&c->pool, arg);
    for (struct route_backend *b = backends; c->list.n > 0 && b < backends + c->list.n; b++) {
        struct slice *const texts[] = {&b->id, &b->node, &b->address, &b->tags.raw, &b->zone};
        for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
            visit(texts[i], arg);
        }
    }
}

static void list_copy_text(struct slice *text, void *texts)
{
    buf_put_bytes(texts, *text);
}

static void list_use_copy(struct slice *text, void *copies)
{
    *text = rd_bytes(copies);
}

/* ---- services ---- */

static bool service_is(const struct cached_service *service, struct slice name)
{
    return slice_eq(slice_of(service->name, service->name_len), name);
}

static const struct backend_list *service_find_list(const struct cached_service *service,
                                                    const struct reg_route *route)
{
    for (size_t i = 0; i < service->lists.len; i++) {
        const struct cached_list *c = &service->lists.items[i];
        if (slice_eq(c->subset, route->subset) && slice_eq(c->port, route->port) &&
            c->is_partial == route->is_partial &&
            (!c->is_partial || slice_eq(c->pool, route->pool))) {
            return &c->list;
        }
    }
    return NULL;
}

static void service_unref(struct cached_service *service)
{
    if (atomic_fetch_sub(&service->refs, 1) == 1) {
        for (size_t i = 0; i < service->lists.len; i++) {
            buf_fini(&service->lists.items[i].backends);
            buf_fini(&service->lists.items[i].texts);
        }
        vector_fini(&service->lists);
        free(service);
    }
}

/* Returns false if memory is exhausted. */
static bool service_add_list(struct cached_service *service,
                             struct reg_reader *reader,
                             const struct reg_route *route)
{
    const struct cached_list empty = {route->subset, route->port, route->pool,
                                      .is_partial = route->is_partial};
    struct route_backends walk = {.with_zones = true};
    if (!vector_push(&service->lists, &empty)) {
        return false;
    }
    struct cached_list *c = &service->lists.items[service->lists.len - 1];
    c->list = list_read(reader, &walk, route, &c->backends);
    list_each_text(c, list_copy_text, &c->texts);
    struct rd copies = rd_of(buf_slice(&c->texts));
    list_each_text(c, list_use_copy, &copies);
    service->lists_size += sizeof *c + c->backends.len + c->texts.len;
    return buf_ok(&c->backends) && buf_ok(&c->texts);
}

/* The admission can change without any index. */
static uint64_t service_routes_hash(struct reg_reader *reader, struct slice name)
{
    const struct route_admission admission = route_admission_read(reader, name);
    const uint64_t index = reg_index(reader, REG_W_SERVICE_ROUTES, name);
    return hash64(hash64_mix(2 * index + admission.has_list), admission.hashes);
}

/* Returns a service with one reference, or NULL without memory. */
static struct cached_service *service_read(struct reg_reader *reader, struct slice name)
{
    struct cached_service *service = calloc(1, sizeof *service + name.len);
    if (service == NULL) {
        return NULL;
    }
    atomic_init(&service->refs, 1);
    service->index = reg_index(reader, REG_W_SERVICE, name);
    service->routes_hash = service_routes_hash(reader, name);
    service->hash = service->routes_hash;
    service->has_restrictions = route_admission_read(reader, name).has_restrictions;
    service->name_len = name.len;
    memcpy(service->name, name.p, name.len);
    struct reg_iter it;
    struct reg_service instance;
    struct candidate_reader candidates = {.rd = reader};
    reg_instances(reader, &it, name);
    while (reg_instances_next(&it, &instance)) {
        /* The hash covers the inputs of any list, and the last resort reads the group. */
        struct candidate candidate;
        (void)candidate_read(&candidates, &instance, true, &candidate); /* any health is hashed */
        service->hash = hash64_mix(service->hash + instance.modify_index);
        if (candidate.node != NULL) {
            const uint64_t health = (uint64_t)candidate.member.warmup_step << 16 |
                                    (uint64_t)candidate.status << 8 | candidate.group;
            service->hash = hash64_mix(service->hash + candidate.node->modify_index) + health;
            service->hash = hash64_mix(service->hash);
        }
        service->names_hash += hash64_mix(hash64(HASH64_INIT, instance.node));
        service->n_instances++;
    }
    reg_iter_end(&it);
    struct reg_route route;
    bool ok = true;
    reg_routes(reader, &it, name);
    while (ok && service->lists_size <= service->n_instances * LISTS_SIZE_PER_INSTANCE &&
           reg_routes_next(&it, &route)) {
        ok =
            service_find_list(service, &route) != NULL || service_add_list(service, reader, &route);
    }
    reg_iter_end(&it);
    if (!ok) {
        service_unref(service);
    }
    return ok ? service : NULL;
}

/* ---- the cache ---- */

static void cache_unref(void *arg)
{
    struct backend_cache *cache = arg;
    if (cache != NULL && atomic_fetch_sub(&cache->refs, 1) == 1) {
        for (unsigned i = 0; i < cache->n_services; i++) {
            service_unref(cache->services[i]);
        }
        free(cache);
    }
}

/* Returns a new reference to the newest cache, or NULL if there is none that @r can use. */
static struct backend_cache *cache_ref_newest(const struct api_req *r)
{
    pthread_mutex_lock(&newest_lock);
    struct backend_cache *cache =
        newest != NULL && newest->store == r->server->store ? newest : NULL;
    if (cache != NULL) {
        (void)atomic_fetch_add(&cache->refs, 1); /* the previous count does not matter */
    }
    pthread_mutex_unlock(&newest_lock);
    return cache;
}

/* Adds the service @name, which @old may have. Returns false if memory is exhausted. */
static bool cache_add(struct backend_cache *cache,
                      struct reg_reader *reader,
                      struct slice name,
                      struct cached_service *old,
                      bool has_same_routes)
{
    struct cached_service *service = old;
    if (old != NULL && service_is(old, name) &&
        old->index == reg_index(reader, REG_W_SERVICE, name) &&
        ((has_same_routes && !old->has_restrictions) ||
         old->routes_hash == service_routes_hash(reader, name))) {
        (void)atomic_fetch_add(&old->refs, 1); /* the previous count does not matter */
    } else {
        service = service_read(reader, name);
    }
    if (service == NULL) {
        return false;
    }
    cache->services[cache->n_services++] = service;
    cache->summary.index = MAX(cache->summary.index, service->index);
    cache->summary.hash = hash64_mix(cache->summary.hash + service->hash);
    cache->summary.names_hash += service->names_hash;
    cache->summary.n_instances += service->n_instances;
    return true;
}

/* Adds the services of @table. Returns false if memory is exhausted, or the read is cut off. */
static bool cache_fill(struct backend_cache *cache,
                       struct reg_reader *reader,
                       const struct route_table *table,
                       const struct backend_cache *old)
{
    const unsigned n_old =
        old != NULL && old->restored_index == cache->restored_index ? old->n_services : 0;
    const bool has_same_routes = n_old > 0 && old->routes_index == cache->routes_index;
    struct hash_map positions = {0}; /* a missing one only causes a read */
    for (unsigned i = 0; !has_same_routes && i < n_old; i++) {
        const struct slice name = slice_of(old->services[i]->name, old->services[i]->name_len);
        (void)hash_map_put(&positions, hash64(HASH64_INIT, name), i);
    }
    bool ok = true;
    for (uint64_t i = 0; ok && i < table->n_services; i++) {
        const struct slice name = table->services[i];
        const uint64_t *at =
            has_same_routes ? &i : hash_map_find(&positions, hash64(HASH64_INIT, name));
        struct cached_service *known = at != NULL && *at < n_old ? old->services[*at] : NULL;
        ok = cache_add(cache, reader, name, known, has_same_routes) && !reg_read_cut(reader);
    }
    hash_map_fini(&positions);
    return ok;
}

/* Returns a cache with one reference, or NULL if memory is exhausted or the read is cut off. */
static struct backend_cache *cache_read(struct api_req *r,
                                        const struct route_table *table,
                                        const struct backend_cache *old)
{
    struct reg_reader *reader = r->reader;
    struct backend_cache *cache =
        calloc(1, sizeof *cache + table->n_services * sizeof(struct cached_service *));
    if (cache == NULL) {
        return NULL;
    }
    atomic_init(&cache->refs, 1);
    cache->store = r->server->store;
    cache->read_index = reg_read_index(reader);
    cache->routes_index = table->memo->version;
    cache->restored_index = reg_restored_index(reader);
    cache->summary.hash = hash64_mix(hash64_mix(cache->routes_index) + cache->restored_index);
    cache->summary.names_hash = cache->summary.hash;
    cache->summary.hash = hash64_step(cache->summary.hash, reg_feature_version(cache->store));
    cache->summary.origin_ns = old != NULL ? old->summary.origin_ns : clock_wall_ns();
    const struct acl *caller = reg_read_as(reader, NULL);
    const bool ok = cache_fill(cache, reader, table, old);
    (void)reg_read_as(reader, caller);
    if (!ok) {
        cache_unref(cache);
    }
    return ok ? cache : NULL;
}

/* Keeps the newer of two caches, and returns the reference to the other one. The caller locks. */
static struct backend_cache *cache_offer(struct backend_cache *cache)
{
    struct backend_cache *older = newest;
    if (cache != NULL && older != NULL && older->store == cache->store &&
        older->read_index > cache->read_index) {
        return cache;
    }
    newest = cache;
    return older;
}

void backend_cache_hold(void)
{
    pthread_mutex_lock(&newest_lock);
    n_holders++;
    pthread_mutex_unlock(&newest_lock);
}

void backend_cache_release(void)
{
    pthread_mutex_lock(&newest_lock);
    struct backend_cache *last = --n_holders == 0 ? cache_offer(NULL) : NULL;
    pthread_mutex_unlock(&newest_lock);
    cache_unref(last);
}

static bool cache_is_usable(struct api_req *r)
{
    return !reg_read_is_historical(r->reader) && split_sees_all_nodes(r) &&
           api_value(r, "service").len == 0;
}

static bool cache_is_current(const struct backend_cache *cache, struct reg_reader *reader)
{
    return cache != NULL && cache->read_index == reg_read_index(reader);
}

const struct backend_cache *backend_cache_get(struct api_req *r)
{
    const struct route_table *table = cache_is_usable(r) ? route_table(r) : NULL;
    if (table == NULL) {
        return NULL;
    }
    struct backend_cache *cache = cache_ref_newest(r);
    if (!cache_is_current(cache, r->reader)) {
        struct backend_cache *old = cache;
        cache = cache_read(r, table, old);
        cache_unref(old);
        if (cache != NULL) {
            (void)atomic_fetch_add(&cache->refs, 1); /* the previous count does not matter */
            pthread_mutex_lock(&newest_lock);
            old = cache_offer(cache);
            pthread_mutex_unlock(&newest_lock);
            cache_unref(old);
        }
    }
    api_at_end(r, cache_unref, cache);
    return cache;
}

struct backend_summary backend_cache_summary(struct api_req *r)
{
    struct backend_cache *cache = cache_is_usable(r) ? cache_ref_newest(r) : NULL;
    struct backend_summary summary = cache != NULL ? cache->summary : (struct backend_summary){0};
    summary.is_current = cache_is_current(cache, r->reader);
    cache_unref(cache);
    return summary;
}

bool backend_cache_list(const struct backend_cache *cache,
                        struct api_req *r,
                        struct route_backends *walk,
                        const struct route_table *table,
                        unsigned position,
                        struct backend_list *out)
{
    const struct reg_route *route = &table->routes[position];
    const unsigned number = table->service_numbers[position];
    const struct backend_list *list = cache != NULL && number < cache->n_services &&
                                              service_is(cache->services[number], route->service)
                                          ? service_find_list(cache->services[number], route)
                                          : NULL;
    if (list != NULL && !walk->with_last_resort &&
        acl_may(r->acl, ACL_SERVICE, route->service, ACL_READ)) {
        *out = *list;
        return true;
    }
    struct buf *backends = api_buf(r);
    *out = list_read(r->reader, walk, route, backends);
    return buf_ok(backends);
}
