/* The parts of Envoy's configuration. envoy.c combines them into a bootstrap file, and
 * envoy_discovery.c serves them one type at a time. */
#ifndef API_GATEWAYS_FORMATS_ENVOY_H_
#define API_GATEWAYS_FORMATS_ENVOY_H_

#include "api/gateways/formats/common.h"
#include "api/gateways/formats/reserved_headers.h"
#include "base/hash_map.h"

/* The name of the listener, of the route table, and of the cluster in Envoy's bootstrap file that
 * leads to Rollcall. */
#define ENVOY_NAME "rollcall"

/* The filter of the listener that sets the scopes header for the authentication filter. */
#define ENVOY_SCOPES_FILTER "rollcall.scopes"

#define ENVOY_TYPE(name) "type.googleapis.com/envoy." name
#define ENVOY_CLUSTER ENVOY_TYPE("config.cluster.v3.Cluster")
#define ENVOY_ENDPOINTS ENVOY_TYPE("config.endpoint.v3.ClusterLoadAssignment")
#define ENVOY_LISTENER ENVOY_TYPE("config.listener.v3.Listener")
#define ENVOY_ROUTE_TABLE ENVOY_TYPE("config.route.v3.RouteConfiguration")

/* Returns the name of the cluster of @u, in the scratch buffer. It contains "@rollcall", so that no
 * service can get a route to a cluster of the bootstrap file. It ends in u->text (envoy_names.h).
 */
struct buf *envoy_cluster_name(const struct gateway_plan *plan, const struct planned_upstream *u);
/* Writes a ConfigSource that polls Rollcall. @delay is a duration such as "1s". */
void envoy_put_config_source(struct json *j, const char *delay);

/* Each version has this part, which servers at FEATURE_FLOOR expect in a poll. */
#define ENVOY_ORDERED "-ordered"

/* One request of an Envoy. */
struct envoy_poll {
    struct api_req *r;
    uint64_t running;             /* the index in the version that Envoy has, or 0 */
    uint64_t running_routes;      /* the index of the routes in its report, or 0 */
    const bool *lost_places;      /* see route_access.h; may be NULL */
    struct hash_map restrictions; /* of the current routes (envoy_names.h) */
};

/* Writes the clusters of the current routes, and of the routes that Envoy may still run. Envoy
 * keeps the clusters of the lost places unchanged. */
void envoy_render_cluster_update(const struct envoy_poll *poll,
                                 struct gateway_plan *plan,
                                 struct buf *out);
/* Appends a text that changes when the retention of such clusters ends, and when Envoy confirms the
 * current routes. Returns true if there can be such clusters. */
bool envoy_add_cluster_version(const struct envoy_poll *poll, struct buf *version);

enum envoy_route_step {
    ENVOY_UPDATE,     /* Envoy accepts the routes once it has their clusters */
    ENVOY_START_WAIT, /* no routes: Envoy keeps its own, and stores the version with its time */
    ENVOY_FORCE       /* the wait is over, so that a rejected cluster does not stop all updates */
};
/* Chooses the response to a poll for routes with the version @current. May replace *@version. */
enum envoy_route_step envoy_next_route_step(struct api_req *r,
                                            uint64_t running,
                                            struct slice current,
                                            struct slice *version);

/* Writes the cluster of @u as an element of a response, after the clusters that it aggregates. The
 * name of the first of those has this suffix. */
#define ENVOY_ALL_INSTANCES "/all"
void envoy_put_cluster_resources(struct gateway_plan *plan,
                                 struct json *j,
                                 const struct planned_upstream *u);

/* The next functions write members of the open object. */

/* The listener polls for the route table with @delay, or contains the table if that is NULL. */
void envoy_put_listener(struct gateway_plan *plan, struct json *j, const char *delay);
/* With @waits, Envoy rejects the routes until it has all their clusters. */
void envoy_put_route_table(struct gateway_plan *plan,
                           struct json *j,
                           struct slice name,
                           bool waits);
void envoy_put_cluster(struct gateway_plan *plan, struct json *j, const struct planned_upstream *u);
/* Without @with_names, instances whose address is a host name are omitted. */
void envoy_put_endpoints(struct json *j, const struct planned_upstream *u, bool with_names);

/* Writes the member "routes", with the @n routes at the positions @routes. With @checks_hosts,
 * each route matches its own hosts. */
void envoy_put_routes(struct gateway_plan *plan,
                      struct json *j,
                      const unsigned *routes,
                      size_t n,
                      bool checks_hosts);

#endif
