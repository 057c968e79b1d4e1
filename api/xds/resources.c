/* Each constant is the number of a field in Envoy's API v3, named MESSAGE_FIELD. An empty message
 * or string is written where its presence selects a variant. */
#include "api/xds/resources.h"

#include <assert.h>

#include "api/xds/target.h"
#include "base/protobuf.h"

enum {
    ANY_TYPE_URL = 1,
    ANY_VALUE = 2,
    WRAPPER_VALUE = 1,
    RESOURCE_NAME = 1, /* of each resource, and of a virtual host and a filter */
    RESPONSE_VERSION_INFO = 1,
    RESPONSE_RESOURCES = 2,
    RESPONSE_TYPE_URL = 4,
    RESPONSE_NONCE = 5,

    LISTENER_API_LISTENER = 19,
    API_LISTENER_API_LISTENER = 1,
    MANAGER_ROUTE_CONFIG = 4,
    MANAGER_HTTP_FILTERS = 5,
    FILTER_TYPED_CONFIG = 4,

    ROUTES_VIRTUAL_HOSTS = 2,
    HOST_DOMAINS = 2,
    HOST_ROUTES = 3,
    ROUTE_MATCH = 1,
    ROUTE_ROUTE = 2,
    MATCH_PREFIX = 1,
    ACTION_CLUSTER = 1,
    ACTION_WEIGHTED_CLUSTERS = 3,
    ACTION_RETRY_POLICY = 9,
    ACTION_MAX_STREAM_DURATION = 36,
    WEIGHTED_CLUSTERS = 1,
    WEIGHTED_TOTAL_WEIGHT = 3,
    SHARE_NAME = 1,
    SHARE_WEIGHT = 2,
    RETRY_RETRY_ON = 1,
    RETRY_NUM_RETRIES = 2,
    LIMIT_MAX_STREAM_DURATION = 1,
    DURATION_SECONDS = 1,
    DURATION_NANOS = 2,

    CLUSTER_TYPE = 2,
    CLUSTER_EDS_CLUSTER_CONFIG = 3,
    CLUSTER_CIRCUIT_BREAKERS = 10,
    EDS_EDS_CONFIG = 1,
    CONFIG_SOURCE_ADS = 3,
    BREAKERS_THRESHOLDS = 1,
    THRESHOLDS_MAX_REQUESTS = 4,

    ASSIGNMENT_ENDPOINTS = 2,
    ASSIGNMENT_POLICY = 4,
    ENDPOINTS_LOCALITY = 1,
    ENDPOINTS_LB_ENDPOINTS = 2,
    ENDPOINTS_LOAD_BALANCING_WEIGHT = 3,
    ENDPOINTS_PRIORITY = 5,
    LOCALITY_SUB_ZONE = 3,
    LB_ENDPOINT_ENDPOINT = 1,
    ENDPOINT_ADDRESS = 1,
    ADDRESS_SOCKET_ADDRESS = 1,
    SOCKET_ADDRESS = 2,
    SOCKET_PORT_VALUE = 3,
    POLICY_DROP_OVERLOADS = 2,
    DROP_CATEGORY = 1,
    DROP_DROP_PERCENTAGE = 2,
    PERCENT_NUMERATOR = 1 /* of 100 */
};

enum { CLUSTER_TYPE_EDS = 3 };

#define TYPE_URL(message) "type.googleapis.com/envoy." message

static const char *const type_urls[XDS_TYPES] = {
    [XDS_LISTENER] = TYPE_URL("config.listener.v3.Listener"),
    [XDS_ROUTES] = TYPE_URL("config.route.v3.RouteConfiguration"),
    [XDS_CLUSTER] = TYPE_URL("config.cluster.v3.Cluster"),
    [XDS_ASSIGNMENT] = TYPE_URL("config.endpoint.v3.ClusterLoadAssignment")};
static const char manager_url[] =
    TYPE_URL("extensions.filters.network.http_connection_manager.v3.HttpConnectionManager");
static const char router_url[] = TYPE_URL("extensions.filters.http.router.v3.Router");

bool xds_type_find(struct slice url, enum xds_type *out)
{
    for (int type = 0; type < XDS_TYPES; type++) {
        if (slice_is(url, type_urls[type])) {
            *out = (enum xds_type)type;
            return true;
        }
    }
    return false;
}

const char *xds_type_name(enum xds_type type)
{
    return strrchr(type_urls[type], '.') + 1;
}

/* Adds a message whose only field is a number. */
static void resources_add_number(struct buf *out, unsigned field, unsigned inner, uint64_t value)
{
    const size_t message = protobuf_begin(out, field);
    protobuf_add_uint(out, inner, value);
    protobuf_end(out, message);
}

/* Adds a message whose only field is a string or an encoded message. */
static void resources_add_text(struct buf *out, unsigned field, unsigned inner, struct slice text)
{
    protobuf_add_header(out, field, protobuf_field_size(inner, text.len));
    protobuf_add_bytes(out, inner, text);
}

/* ---- listeners, routes and clusters ---- */

static void resources_add_cluster_name(struct buf *out,
                                       unsigned field,
                                       struct slice name,
                                       unsigned cluster)
{
    const size_t text = protobuf_begin(out, field);
    xds_target_add_cluster_name(out, name, cluster);
    protobuf_end(out, text);
}

static void resources_add_policy(struct buf *out, const struct call_policy *policy)
{
    if (policy->retries > 0 && policy->retry_on != 0) {
        const size_t retry = protobuf_begin(out, ACTION_RETRY_POLICY);
        const size_t statuses = protobuf_begin(out, RETRY_RETRY_ON);
        call_policy_add_statuses(out, policy->retry_on);
        protobuf_end(out, statuses);
        resources_add_number(out, RETRY_NUM_RETRIES, WRAPPER_VALUE, policy->retries);
        protobuf_end(out, retry);
    }
    if (policy->timeout_ms > 0) {
        const size_t limit = protobuf_begin(out, ACTION_MAX_STREAM_DURATION);
        const size_t duration = protobuf_begin(out, LIMIT_MAX_STREAM_DURATION);
        protobuf_add_uint(out, DURATION_SECONDS, policy->timeout_ms / 1000);
        protobuf_add_uint(out, DURATION_NANOS, policy->timeout_ms % 1000 * UINT64_C(1000000));
        protobuf_end(out, duration);
        protobuf_end(out, limit);
    }
}

/* Adds a route for all calls. Without a second weight, it leads to @cluster. */
static void resources_add_route(struct buf *out,
                                struct slice name,
                                const struct xds_route *route,
                                unsigned cluster)
{
    const size_t entry = protobuf_begin(out, HOST_ROUTES);
    resources_add_text(out, ROUTE_MATCH, MATCH_PREFIX, SLICE_LIT(""));
    const size_t action = protobuf_begin(out, ROUTE_ROUTE);
    if (route->weights[1] == 0) {
        resources_add_cluster_name(out, ACTION_CLUSTER, name, cluster);
    } else {
        const size_t weighted = protobuf_begin(out, ACTION_WEIGHTED_CLUSTERS);
        uint64_t total = 0; /* older clients, such as C-core 1.51, require it */
        for (unsigned i = 0; i < SPLIT_GROUPS_MAX && route->weights[i] > 0; i++) {
            const size_t share = protobuf_begin(out, WEIGHTED_CLUSTERS);
            resources_add_cluster_name(out, SHARE_NAME, name, i);
            resources_add_number(out, SHARE_WEIGHT, WRAPPER_VALUE, route->weights[i]);
            protobuf_end(out, share);
            total += route->weights[i];
        }
        resources_add_number(out, WEIGHTED_TOTAL_WEIGHT, WRAPPER_VALUE, total);
        protobuf_end(out, weighted);
    }
    resources_add_policy(out, &route->policy);
    protobuf_end(out, action);
    protobuf_end(out, entry);
}

static void resources_write_routes(struct buf *out,
                                   struct slice name,
                                   const struct xds_route *route,
                                   unsigned n_retained)
{
    static const struct xds_route unreachable; /* the first route matches every call */
    protobuf_add_bytes(out, RESOURCE_NAME, name);
    const size_t host = protobuf_begin(out, ROUTES_VIRTUAL_HOSTS);
    protobuf_add_bytes(out, RESOURCE_NAME, SLICE_LIT("all"));
    protobuf_add_bytes(out, HOST_DOMAINS, SLICE_LIT("*"));
    resources_add_route(out, name, route, 0);
    for (unsigned i = 1; i < n_retained; i++) {
        if (route->weights[i] == 0) {
            resources_add_route(out, name, &unreachable, i);
        }
    }
    protobuf_end(out, host);
}

/* The routes are inside the listener, which saves a round trip. */
static void resources_write_listener(struct buf *out,
                                     struct slice name,
                                     const struct xds_route *route,
                                     unsigned n_retained)
{
    protobuf_add_bytes(out, RESOURCE_NAME, name);
    const size_t listener = protobuf_begin(out, LISTENER_API_LISTENER);
    const size_t any = protobuf_begin(out, API_LISTENER_API_LISTENER);
    protobuf_add_bytes(out, ANY_TYPE_URL, slice_str(manager_url));
    const size_t manager = protobuf_begin(out, ANY_VALUE);
    const size_t routes = protobuf_begin(out, MANAGER_ROUTE_CONFIG);
    resources_write_routes(out, name, route, n_retained);
    protobuf_end(out, routes);
    const size_t filter = protobuf_begin(out, MANAGER_HTTP_FILTERS);
    protobuf_add_bytes(out, RESOURCE_NAME, SLICE_LIT("router"));
    resources_add_text(out, FILTER_TYPED_CONFIG, ANY_TYPE_URL, slice_str(router_url));
    protobuf_end(out, filter);
    protobuf_end(out, manager);
    protobuf_end(out, any);
    protobuf_end(out, listener);
}

static void resources_write_cluster(struct buf *out, struct slice name)
{
    protobuf_add_bytes(out, RESOURCE_NAME, name);
    protobuf_add_uint(out, CLUSTER_TYPE, CLUSTER_TYPE_EDS);
    const size_t eds = protobuf_begin(out, CLUSTER_EDS_CLUSTER_CONFIG);
    resources_add_text(out, EDS_EDS_CONFIG, CONFIG_SOURCE_ADS, SLICE_LIT(""));
    protobuf_end(out, eds);
    /* Without xDS, a channel has no limit on concurrent calls. */
    const size_t breakers = protobuf_begin(out, CLUSTER_CIRCUIT_BREAKERS);
    const size_t thresholds = protobuf_begin(out, BREAKERS_THRESHOLDS);
    resources_add_number(out, THRESHOLDS_MAX_REQUESTS, WRAPPER_VALUE, INT32_MAX);
    protobuf_end(out, thresholds);
    protobuf_end(out, breakers);
}

/* ---- responses ---- */

void xds_response_begin(struct buf *out, enum xds_type type, uint64_t nonce)
{
    static const unsigned fields[] = {RESPONSE_VERSION_INFO, RESPONSE_NONCE};
    protobuf_add_bytes(out, RESPONSE_TYPE_URL, slice_str(type_urls[type]));
    for (size_t i = 0; i < sizeof fields / sizeof fields[0]; i++) {
        const size_t text = protobuf_begin(out, fields[i]);
        buf_add_u64(out, nonce);
        protobuf_end(out, text);
    }
}

void xds_response_add(struct buf *out,
                      enum xds_type type,
                      struct slice name,
                      const struct xds_route *route,
                      unsigned n_retained)
{
    assert(type < XDS_ASSIGNMENT);
    const size_t any = protobuf_begin(out, RESPONSE_RESOURCES);
    protobuf_add_bytes(out, ANY_TYPE_URL, slice_str(type_urls[type]));
    const size_t value = protobuf_begin(out, ANY_VALUE);
    if (type == XDS_LISTENER) {
        resources_write_listener(out, name, route, n_retained);
    } else if (type == XDS_ROUTES) {
        resources_write_routes(out, name, route, n_retained);
    } else {
        resources_write_cluster(out, name);
    }
    protobuf_end(out, value);
    protobuf_end(out, any);
}

void xds_response_add_assignment(struct buf *out, struct slice name, size_t body_size)
{
    const struct slice url = slice_str(type_urls[XDS_ASSIGNMENT]);
    const size_t size = protobuf_field_size(RESOURCE_NAME, name.len) + body_size;
    protobuf_add_header(
        out, RESPONSE_RESOURCES,
        protobuf_field_size(ANY_TYPE_URL, url.len) + protobuf_field_size(ANY_VALUE, size));
    protobuf_add_bytes(out, ANY_TYPE_URL, url);
    protobuf_add_header(out, ANY_VALUE, size);
    protobuf_add_bytes(out, RESOURCE_NAME, name);
}

/* ---- the body of an assignment ---- */

/* The priority is in the name, because clients recognize a priority by its localities. */
size_t xds_body_begin_locality(struct buf *out, unsigned priority, unsigned number, uint32_t weight)
{
    const size_t endpoints = protobuf_begin(out, ASSIGNMENT_ENDPOINTS);
    const size_t locality = protobuf_begin(out, ENDPOINTS_LOCALITY);
    const size_t sub_zone = protobuf_begin(out, LOCALITY_SUB_ZONE);
    buf_printf(out, "%u/%u", priority, number);
    protobuf_end(out, sub_zone);
    protobuf_end(out, locality);
    resources_add_number(out, ENDPOINTS_LOAD_BALANCING_WEIGHT, WRAPPER_VALUE, weight);
    if (priority > 0) {
        protobuf_add_uint(out, ENDPOINTS_PRIORITY, priority);
    }
    return endpoints;
}

void xds_body_add_endpoint(struct buf *out, struct ip ip, uint16_t port)
{
    char host[IP_TEXT_SIZE];
    (void)ip_format(ip, host);
    const size_t lb_endpoint = protobuf_begin(out, ENDPOINTS_LB_ENDPOINTS);
    const size_t endpoint = protobuf_begin(out, LB_ENDPOINT_ENDPOINT);
    const size_t address = protobuf_begin(out, ENDPOINT_ADDRESS);
    const size_t socket = protobuf_begin(out, ADDRESS_SOCKET_ADDRESS);
    protobuf_add_bytes(out, SOCKET_ADDRESS, slice_str(host));
    protobuf_add_uint(out, SOCKET_PORT_VALUE, port);
    protobuf_end(out, socket);
    protobuf_end(out, address);
    protobuf_end(out, endpoint);
    protobuf_end(out, lb_endpoint);
}

void xds_body_end_locality(struct buf *out, size_t start)
{
    protobuf_end(out, start);
}

/* Nothing can listen on port 0. */
static void resources_add_placeholder(struct buf *out,
                                      unsigned priority,
                                      unsigned number,
                                      struct ip ip)
{
    const size_t start = xds_body_begin_locality(out, priority, number, 1);
    xds_body_add_endpoint(out, ip, 0);
    xds_body_end_locality(out, start);
}

void xds_body_add_vacancy(struct buf *out, unsigned priority, unsigned number)
{
    /* Clients reject a repeated address, and a failure has 127.0.0.1. */
    const struct ip loopback = {
        {127, (uint8_t)(128 + priority), (uint8_t)(number >> 8), (uint8_t)number}, IPV4_LEN};
    resources_add_placeholder(out, priority, number, loopback);
}

void xds_body_add_failure(struct buf *out, struct slice reason)
{
    resources_add_placeholder(out, 0, 0, (struct ip){{127, 0, 0, 1}, IPV4_LEN});
    const size_t policy = protobuf_begin(out, ASSIGNMENT_POLICY);
    const size_t drop = protobuf_begin(out, POLICY_DROP_OVERLOADS);
    protobuf_add_bytes(out, DROP_CATEGORY, reason);
    resources_add_number(out, DROP_DROP_PERCENTAGE, PERCENT_NUMERATOR, 100);
    protobuf_end(out, drop);
    protobuf_end(out, policy);
}
