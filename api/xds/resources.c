/* Each constant is the number of a field in Envoy's API v3, named MESSAGE_FIELD. An empty message
 * or string is written where its presence selects a variant. */
#include "api/xds/resources.h"

#include <assert.h>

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

/* ---- the resources that depend only on the name ---- */

static void resources_write_routes(struct buf *out, struct slice name)
{
    protobuf_add_bytes(out, RESOURCE_NAME, name);
    const size_t host = protobuf_begin(out, ROUTES_VIRTUAL_HOSTS);
    protobuf_add_bytes(out, RESOURCE_NAME, SLICE_LIT("all"));
    protobuf_add_bytes(out, HOST_DOMAINS, SLICE_LIT("*"));
    const size_t route = protobuf_begin(out, HOST_ROUTES);
    resources_add_text(out, ROUTE_MATCH, MATCH_PREFIX, SLICE_LIT(""));
    resources_add_text(out, ROUTE_ROUTE, ACTION_CLUSTER, name);
    protobuf_end(out, route);
    protobuf_end(out, host);
}

/* The routes are inside the listener, which saves a round trip. */
static void resources_write_listener(struct buf *out, struct slice name)
{
    protobuf_add_bytes(out, RESOURCE_NAME, name);
    const size_t listener = protobuf_begin(out, LISTENER_API_LISTENER);
    const size_t any = protobuf_begin(out, API_LISTENER_API_LISTENER);
    protobuf_add_bytes(out, ANY_TYPE_URL, slice_str(manager_url));
    const size_t manager = protobuf_begin(out, ANY_VALUE);
    const size_t routes = protobuf_begin(out, MANAGER_ROUTE_CONFIG);
    resources_write_routes(out, name);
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

void xds_response_add(struct buf *out, enum xds_type type, struct slice name)
{
    static void (*const writers[XDS_ASSIGNMENT])(struct buf *, struct slice) = {
        [XDS_LISTENER] = resources_write_listener,
        [XDS_ROUTES] = resources_write_routes,
        [XDS_CLUSTER] = resources_write_cluster};
    assert(type < XDS_ASSIGNMENT);
    const size_t any = protobuf_begin(out, RESPONSE_RESOURCES);
    protobuf_add_bytes(out, ANY_TYPE_URL, slice_str(type_urls[type]));
    const size_t value = protobuf_begin(out, ANY_VALUE);
    writers[type](out, name);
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

/* A client reconnects to an instance whose locality changes, so its zone is not in the name. The
 * priority is, because C-core recognizes a priority by the names of its localities. */
static void resources_add_locality(struct buf *out, struct ip ip, uint16_t port, unsigned priority)
{
    char host[IP_TEXT_SIZE];
    (void)ip_format(ip, host);
    const size_t locality = protobuf_begin(out, ENDPOINTS_LOCALITY);
    const size_t sub_zone = protobuf_begin(out, LOCALITY_SUB_ZONE);
    buf_add_str(out, host);
    buf_add_char(out, ':');
    buf_add_u64(out, port);
    if (priority > 0) {
        buf_add_char(out, '/');
        buf_add_u64(out, priority);
    }
    protobuf_end(out, sub_zone);
    protobuf_end(out, locality);
}

/* Adds the fields that follow the name of a locality. */
static void resources_add_endpoint(struct buf *out,
                                   struct ip ip,
                                   uint16_t port,
                                   uint32_t weight,
                                   unsigned priority)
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

    resources_add_number(out, ENDPOINTS_LOAD_BALANCING_WEIGHT, WRAPPER_VALUE, weight);
    if (priority > 0) {
        protobuf_add_uint(out, ENDPOINTS_PRIORITY, priority);
    }
}

void xds_body_add_endpoint(struct buf *out,
                           struct ip ip,
                           uint16_t port,
                           uint32_t weight,
                           unsigned priority)
{
    const size_t endpoints = protobuf_begin(out, ASSIGNMENT_ENDPOINTS);
    resources_add_locality(out, ip, port, priority);
    resources_add_endpoint(out, ip, port, weight, priority);
    protobuf_end(out, endpoints);
}

void xds_body_add_vacancy(struct buf *out,
                          const struct xds_address *address,
                          unsigned priority,
                          unsigned number)
{
    assert(number < XDS_VACANCIES_MAX);
    /* Clients reject a repeated address, and a failure has 127.0.0.1. */
    const uint32_t host = (uint32_t)address->hash * XDS_VACANCIES_MAX + number;
    const struct ip loopback = {
        {127, (uint8_t)(host >> 16 | 128), (uint8_t)(host >> 8), (uint8_t)host}, IPV4_LEN};
    const size_t endpoints = protobuf_begin(out, ASSIGNMENT_ENDPOINTS);
    resources_add_locality(out, address->ip, address->port, priority);
    resources_add_endpoint(out, loopback, 0, 1, priority);
    protobuf_end(out, endpoints);
}

void xds_body_add_failure(struct buf *out, struct slice reason)
{
    const struct ip loopback = {{127, 0, 0, 1}, IPV4_LEN};
    xds_body_add_endpoint(out, loopback, 0, 1, 0); /* nothing can listen on port 0 */
    const size_t policy = protobuf_begin(out, ASSIGNMENT_POLICY);
    const size_t drop = protobuf_begin(out, POLICY_DROP_OVERLOADS);
    protobuf_add_bytes(out, DROP_CATEGORY, reason);
    resources_add_number(out, DROP_DROP_PERCENTAGE, PERCENT_NUMERATOR, 100);
    protobuf_end(out, drop);
    protobuf_end(out, policy);
}
