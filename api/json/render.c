/* The tables in objects.c have the fields. This file chooses a table, and supplies the values that
 * are not stored. */
#include "api/json/render.h"

#include "api/json/objects.h"
#include "registry/history/history_purge.h"

void render_node(struct json *j, struct slice datacenter, const struct reg_node *n)
{
    schema_render(j, node_schema, &(struct node_object){*n, datacenter}, SCHEMA_FOR_DETAIL);
}

void render_node_service(struct json *j, const struct reg_service *s)
{
    schema_render(j, service_schema, s, SCHEMA_FOR_DETAIL);
}

void render_txn_service(struct json *j, const struct reg_service *s)
{
    schema_render(j, service_schema, s, SCHEMA_FOR_TXN);
}

void render_service_node(struct json *j,
                         struct slice datacenter,
                         const struct reg_node *n,
                         const struct reg_service *s)
{
    json_obj(j);
    schema_render_members(j, flat_node_schema, &(struct node_object){*n, datacenter},
                          SCHEMA_FOR_DETAIL);
    schema_render_members(j, flat_service_schema, s, SCHEMA_FOR_DETAIL);
    json_obj_end(j);
}

void render_agent_service(struct json *j,
                          struct slice datacenter,
                          const struct reg_service *s,
                          struct slice hash)
{
    schema_render(j, agent_service_schema, &(struct agent_service_object){*s, datacenter, hash},
                  SCHEMA_FOR_DETAIL);
}

void render_check(struct json *j, const struct reg_check *c, bool agent)
{
    if (agent) {
        struct reg_check local = *c;
        local.definition.len = local.create_index = local.modify_index = 0;
        schema_render(j, check_schema, &local, SCHEMA_FOR_DETAIL);
        return;
    }
    json_obj(j);
    schema_render_members(j, check_schema, c, SCHEMA_FOR_DETAIL);
    if (c->since.len > 0) {
        json_key(j, "LastChange");
        json_date(j, reg_since_of(c).ms * 1000000);
    }
    json_obj_end(j);
}

void render_txn_check(struct json *j, const struct reg_check *c)
{
    schema_render(j, check_schema, c, SCHEMA_FOR_TXN);
}

#define SCHEMA_RECORD struct reg_check
static const struct schema_field agent_health_check_schema[] = {
    SCHEMA_FIELD("Node", TEXT, node, 0),
    SCHEMA_FIELD("CheckID", TEXT, check_id, 0),
    SCHEMA_FIELD("Name", TEXT, name, 0),
    SCHEMA_FIELD("Status", TEXT, status, 0),
    SCHEMA_FIELD("Notes", TEXT, notes, 0),
    SCHEMA_FIELD("Output", TEXT, output, 0),
    SCHEMA_FIELD("ServiceID", TEXT, service_id, 0),
    SCHEMA_FIELD("ServiceName", TEXT, service_name, 0),
    SCHEMA_FIELD("ServiceTags", STRINGS, service_tags, SCHEMA_NULL_IF_ABSENT),
    SCHEMA_CONSTANT("Type", "\"\""),
    SCHEMA_CONSTANT("ExposedPort", "0"),
    SCHEMA_CONSTANT("Definition",
                    "{\"Interval\":\"0s\",\"Timeout\":\"0s\","
                    "\"DeregisterCriticalServiceAfter\":\"0s\",\"HTTP\":\"\","
                    "\"Header\":null,\"Method\":\"\",\"Body\":\"\",\"TLSServerName\":\"\","
                    "\"TLSSkipVerify\":false,\"TCP\":\"\",\"TCPUseTLS\":false,"
                    "\"UDP\":\"\",\"GRPC\":\"\",\"OSService\":\"\",\"GRPCUseTLS\":false}"),
    SCHEMA_CONSTANT("CreateIndex", "0"),
    SCHEMA_CONSTANT("ModifyIndex", "0"),
    SCHEMA_END,
};

void render_agent_health_check(struct json *j, const struct reg_check *c)
{
    schema_render(j, agent_health_check_schema, c, SCHEMA_FOR_DETAIL);
}

void render_kv(struct json *j, const struct reg_kv *e)
{
    struct kv_object object = {*e, reg_kv_is_purged(e)};
    object.stored.lock_index = object.is_purged ? 0 : e->lock_index;
    schema_render(j, kv_schema, &object, SCHEMA_FOR_DETAIL);
}

void render_session(struct json *j, const struct reg_session *s)
{
    const struct session_object object = session_object_of(s);
    schema_render(j, session_schema, &object, SCHEMA_FOR_DETAIL);
}
