/* The plain fields of nodes, instances and checks come from their tables in api/json/objects.c. As
 * in Consul, the indexes, Definition and Locality are not selectable. Proxy and Connect are stored
 * as text, and offer the members that every version of Consul has. */
#include "api/json/filter/filter_types.h"

#include <assert.h>

#include "api/json/objects.h"

#define BLANK(name) {name, FILTER_BLANK, 0, NULL}
#define OBJECT(name, at, type) {name, FILTER_OBJECT, at, type}
#define OBJECTS(name, t, m, type) {name, FILTER_OBJECTS, offsetof(t, m), type}
#define TYPE(fields, t) {fields, sizeof(fields) / sizeof(fields)[0], sizeof(t), NULL}
#define TYPE_WITH_TABLES(fields, t, ...)                                                     \
    {                                                                                        \
        fields, sizeof(fields) / sizeof(fields)[0], sizeof(t), (const struct filter_table[]) \
        {                                                                                    \
            __VA_ARGS__, {NULL, 0}                                                           \
        }                                                                                    \
    }

/* Of other editions and of the mesh, which nothing here belongs to. Expressions that name them are
 * common, since Consul's console writes such. */
#define PEER BLANK("PeerName")
#define PARTITION BLANK("Partition")

/* Both structs begin like a struct node_object. */
static_assert(offsetof(struct filter_node, datacenter) == sizeof(struct reg_node), "layout");
static_assert(offsetof(struct filter_service_node, datacenter) == sizeof(struct reg_node),
              "layout");

#define MEMBER(name, kind, t, m) {name, FILTER_MEMBER_##kind, offsetof(t, m), NULL}

static const struct filter_field proxy_fields[] = {
    MEMBER("DestinationServiceName", STR, struct reg_service, proxy),
    MEMBER("DestinationServiceID", STR, struct reg_service, proxy),
    MEMBER("LocalServiceAddress", STR, struct reg_service, proxy),
    MEMBER("LocalServicePort", INT, struct reg_service, proxy),
    MEMBER("LocalServiceSocketPath", STR, struct reg_service, proxy),
    MEMBER("Mode", STR, struct reg_service, proxy),
    MEMBER("Upstreams", LIST, struct reg_service, proxy),
};
static const struct filter_type proxy = TYPE(proxy_fields, struct reg_service);

static const struct filter_field connect_fields[] = {
    MEMBER("Native", BOOL, struct reg_service, connect),
};
static const struct filter_type connect = TYPE(connect_fields, struct reg_service);

static const struct filter_field node_fields[] = {PEER, PARTITION};
const struct filter_type filter_type_node =
    TYPE_WITH_TABLES(node_fields, struct filter_node, {node_schema, 0});

static const struct filter_field service_node_fields[] = {
    OBJECT("ServiceProxy", offsetof(struct filter_service_node, service), &proxy),
    OBJECT("ServiceConnect", offsetof(struct filter_service_node, service), &connect),
    PEER,
};
const struct filter_type filter_type_service_node =
    TYPE_WITH_TABLES(service_node_fields,
                     struct filter_service_node,
                     {flat_node_schema, 0},
                     {flat_service_schema, offsetof(struct filter_service_node, service)});

static const struct filter_field service_fields[] = {
    OBJECT("Proxy", 0, &proxy),
    OBJECT("Connect", 0, &connect),
    PEER,
};
const struct filter_type filter_type_service =
    TYPE_WITH_TABLES(service_fields, struct reg_service, {service_schema, 0});

static const struct filter_field check_fields[] = {PEER};
const struct filter_type filter_type_check =
    TYPE_WITH_TABLES(check_fields, struct reg_check, {check_schema, 0});

static const struct filter_field health_fields[] = {
    OBJECT("Node", offsetof(struct filter_health, node), &filter_type_node),
    OBJECT("Service", offsetof(struct filter_health, service), &filter_type_service),
    OBJECTS("Checks", struct filter_health, checks, &filter_type_check),
};
const struct filter_type filter_type_health = TYPE(health_fields, struct filter_health);

const struct filter_type filter_type_member = {
    .size = sizeof(struct member_object),
    .tables = (const struct filter_table[]){{member_schema, 0}, {NULL, 0}}};
