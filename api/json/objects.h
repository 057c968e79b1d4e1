/* The tables of the catalog's objects, keys, sessions and prepared queries. Each has a row for
 * every stored member of its record. api/acl/acl_render.h has the tables of the ACL objects.
 *
 * If Consul's object has fields that the record lacks, its table describes a struct that begins
 * with the record. */
#ifndef API_JSON_OBJECTS_H_
#define API_JSON_OBJECTS_H_

#include "api/json/schema.h"
#include "registry/prepared/prepared.h"

struct node_object {
    struct reg_node stored;
    struct slice datacenter;
};

struct kv_object {
    struct reg_kv stored;
    bool is_purged;
};

struct session_object {
    struct reg_session stored;
    struct slice behavior;
};

struct query_object {
    struct reg_prepared stored; /* its token is the secret, or the text in place of it */
    struct reg_list targets;
    struct slice peer;
};

/* A server or a client agent, as /v1/agent/members lists it. It has no record of its own. */
struct member_object {
    struct slice name;
    struct slice address;
    int32_t port;
    struct reg_list tags;
    int32_t status;
    int32_t protocol[3]; /* the lowest, the highest and the current version */
    int32_t delegate[3];
};

extern const struct schema_field member_schema[];
extern const struct schema_field node_schema[];
extern const struct schema_field service_schema[];    /* struct reg_service */
extern const struct schema_field check_schema[];      /* struct reg_check */
extern const struct schema_field definition_schema[]; /* struct define_catalog_probe */
extern const struct schema_field kv_schema[];
extern const struct schema_field session_schema[];
extern const struct schema_field query_schema[];

/* The other shapes in which responses have an instance. */
struct agent_service_object {
    struct reg_service stored;
    struct slice datacenter;
    struct slice hash;
};
extern const struct schema_field agent_service_schema[];
extern const struct schema_field flat_node_schema[];    /* struct node_object */
extern const struct schema_field flat_service_schema[]; /* struct reg_service */

/* These return the object that Consul has for a record. It points into the record. */
struct session_object session_object_of(const struct reg_session *session);
struct query_object query_object_of(const struct reg_prepared *query, struct slice token);

#endif
