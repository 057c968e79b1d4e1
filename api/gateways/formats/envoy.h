/* For api/gateways/ only: what the files share that configure Envoy.
 *
 * Every name of a cluster ends in "@rollcall", so that no service can have that of a cluster in
 * Envoy's own file: a route of it would lead there, to the registry itself for one. */
#ifndef API_GATEWAYS_ROUTE_ENVOY_H_
#define API_GATEWAYS_ROUTE_ENVOY_H_

#include "api/gateways/route_render.h"

/* The cluster in Envoy's own file through which it asks this registry. */
#define ENVOY_REGISTRY "rollcall"

/* The parameter that holds the name of a resource that is asked for; there may be several. */
#define ENVOY_RESOURCE "resource"

/* The parameter that holds the name of the Envoy that asks. */
#define ENVOY_NODE "node"

#define ENVOY_TYPE(name) "type.googleapis.com/envoy." name

/* The resource_names of a discovery request, sorted. There can be too many to be parameters. */
struct envoy_resources {
    struct slice *names;
    size_t n;
};

/* Read the names from the body of the discovery request @r, which owns the result. */
struct envoy_resources envoy_resources_of(struct api_req *r);
/* Find the first name that requests the endpoints of @cluster, which is given without "@rollcall".
 * Return false if there is none. */
bool envoy_resources_find(const struct envoy_resources *resources,
                          struct slice cluster,
                          struct slice *name);

void envoy_put(struct json *j, const char *key, struct slice value);
/* Where Envoy asks for more: at this registry. */
void envoy_put_source(struct json *j, const char *key);
/* The name of the cluster of @u. */
void envoy_put_cluster(struct json *j, const char *key, const struct route_upstream *u);
/* The route @i; with @hosts it says for which ones. */
void envoy_put_route(struct rendering *g, struct json *j, unsigned i, bool hosts);
/* The filter ?auth_by= is asked for all requests, but for those of the route that is open. */
void envoy_put_open(struct json *j, struct slice filter);
/* A RouteConfiguration called @name; @in_file: its type is said by its place. */
void envoy_put_table(struct rendering *g, struct json *j, struct slice name, bool in_file);
/* All clusters, as elements of an array. @in_file: not as an answer to who asks for them. */
void envoy_put_clusters(struct rendering *g, struct json *j, bool in_file);

#endif
