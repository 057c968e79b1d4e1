/* The backends of all services with routes, which the process caches for all gateways.
 *
 * An update reads only the services whose health index, routes or admission have changed. The cache
 * is not filtered by ACLs, and has only the present. Call the functions that take a request inside
 * a read transaction. Their results live as long as the request. */
#ifndef API_GATEWAYS_BACKEND_CACHE_H_
#define API_GATEWAYS_BACKEND_CACHE_H_

#include "api/gateways/route_backend.h"

struct backend_cache; /* immutable */
struct route_table;

/* The result of the walk of route_backend.h for one route, with the zones. */
struct backend_list {
    const struct route_backend *backends; /* only the reachable ones */
    unsigned n;
    bool has_unreachable, has_withheld;
};

struct backend_summary {
    uint64_t index; /* the highest of the services */
    /* Covers the routes, the backends, all instances and their nodes. It is equal on all servers,
     * and stays if a change affects no gateway, such as that of a check's output. */
    uint64_t hash;
    uint64_t names_hash; /* covers only the routes, and the nodes of their instances */
    size_t n_instances;
    int64_t origin_ns; /* when the first cache for this store was created */
    bool is_current;   /* it describes the reader's state */
};

/* Updates and returns the cache. Returns NULL if @r cannot use it, because it reads history or one
 * service, or may not see all nodes. It also does if route_table() would. */
const struct backend_cache *backend_cache_get(struct api_req *r);
/* Describes the last update of the cache, without reading routes or instances. The result is zero
 * if there is none for @r. */
struct backend_summary backend_cache_summary(struct api_req *r);

/* Sets @out to the backends of the route at @position, from the store if @cache is NULL or lacks
 * them, as it does the last resort. @walk is as for route_backends_begin(). Returns false if memory
 * is exhausted. */
bool backend_cache_list(const struct backend_cache *cache,
                        struct api_req *r,
                        struct route_backends *walk,
                        const struct route_table *table,
                        unsigned position,
                        struct backend_list *out);

/* Each table of routes holds the cache, which is freed with the last one. Any thread. */
void backend_cache_hold(void);
void backend_cache_release(void);

#endif
