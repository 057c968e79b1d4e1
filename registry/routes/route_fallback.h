/* The instances of another datacenter that gateways use for a service without a healthy local one.
 *
 * The leader stores them as JSON in the key ROUTE_FALLBACK_PREFIX + the service's name in lower
 * case (cluster/federation/fallback_watcher.c). A change of such a key is a change of the routes.
 *
 *     {"Datacenter": "dc2", "Instances": [{"ID": "web-1", "Node": "n1", "Address": "10.2.0.1",
 *                                          "Port": 80, "Weight": 1, "Tags": [], "Ports": {}}]}
 *
 * Functions that take a reader run inside a read transaction. */
#ifndef REGISTRY_ROUTES_ROUTE_FALLBACK_H_
#define REGISTRY_ROUTES_ROUTE_FALLBACK_H_

#include "registry/query/query.h"
#include "registry/routes/route_json.h"

#define ROUTE_FALLBACK_PREFIX "rollcall/fallback/"

enum { ROUTE_FALLBACK_INSTANCES_MAX = 100, ROUTE_FALLBACK_BYTES_MAX = 32 * 1024 };

/* Appends the key of @service. */
void route_fallback_key(struct buf *out, struct slice service);
/* Returns true if @service has an instance whose checks all pass. Here and below, an instance
 * to which the split of the service gives 0% is not healthy. */
bool route_fallback_has_healthy(struct reg_reader *reader, struct slice service);
/* Appends the value for the healthy instances of @service, or nothing if there are none. With
 * @translates, it has their WAN addresses. */
void route_fallback_encode(struct reg_reader *reader,
                           struct slice service,
                           const char *datacenter,
                           bool translates,
                           struct buf *out);

/* The texts point into the store, and keep their JSON escapes. */
struct route_fallback_instance {
    struct slice id;
    struct slice node;
    struct slice address;
    int32_t port;
    int32_t weight;
    struct rj_value tags; /* an array, or RJ_NULL */
};

/* Begins to read the stored fallback of @service. Returns false if it has none. */
bool route_fallback_open(struct reg_reader *reader, struct slice service, struct rj_iter *out);
/* Returns the next instance that has the tag @subset and the named @port, either of which may be
 * empty. It skips malformed entries. */
bool route_fallback_next(struct rj_iter *instances,
                         struct slice subset,
                         struct slice port,
                         struct route_fallback_instance *out);

#endif
