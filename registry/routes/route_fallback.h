/* The instances of another datacenter that gateways use for a service without a healthy local one.
 *
 * The leader stores them as JSON in the key ROUTE_FALLBACK_PREFIX + the service's name in lower
 * case (cluster/federation/fallback_watcher.c). A change of such a key is a change of the routes.
 *
 *     {"Datacenter": "dc2", "Instances": [{"ID": "web-1", "Node": "n1", "Address": "10.2.0.1",
 *                                          "Port": 80, "Weight": 1, "Tags": [], "Ports": {},
 *                                          "Set": 7}],
 *      "Sets": {"7": "BASE64"}}
 *
 * An instance that publishes a restriction has the hash of its routes in "Set". "Sets" has those
 * routes, each encoded and with its length, so that the local routes get guards for them.
 *
 * Functions that take a reader run inside a read transaction. */
#ifndef REGISTRY_ROUTES_ROUTE_FALLBACK_H_
#define REGISTRY_ROUTES_ROUTE_FALLBACK_H_

#include "base/text/json_reader.h"
#include "registry/query/query.h"
#include "registry/routes/route_protect.h"

#define ROUTE_FALLBACK_PREFIX "rollcall/fallback/"

enum {
    ROUTE_FALLBACK_INSTANCES_MAX = 100,
    ROUTE_FALLBACK_BYTES_MAX = 32 * 1024,      /* of the instances */
    ROUTE_FALLBACK_SET_BYTES_MAX = 384 * 1024, /* the instances of further sets are omitted */
};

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
    uint64_t set;         /* the hash of its routes; 0 if it publishes no restriction */
};

/* Returns the stored value for @service, or an empty slice. */
struct slice route_fallback_value(struct reg_reader *reader, struct slice service);
/* Begins to read the stored fallback of @service. Returns false if it has none. */
bool route_fallback_open(struct reg_reader *reader, struct slice service, struct rj_iter *out);
/* Returns the next instance that has the tag @subset and the named @port, either of which may be
 * empty. It skips malformed entries. */
bool route_fallback_next(struct rj_iter *instances,
                         struct slice subset,
                         struct slice port,
                         struct route_fallback_instance *out);
/* Fills the empty @sets from the stored @value. Their routes are in @routes, which must not change
 * afterwards. It skips malformed sets, so their instances are not admitted. */
void route_fallback_read_sets(struct slice value,
                              struct route_list *routes,
                              struct route_sets *sets);

#endif
