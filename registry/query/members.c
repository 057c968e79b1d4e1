/* The settings are the only value in a map. */
#include "registry/query/members.h"

#include "base/codec.h"
#include "registry/feature.h"

#define SETTINGS_KEY "member"

/* A record of an earlier release lacks the last fields. Missing fields are read as zero. */
FIELDS(reg_member_settings,
       U64(reconnect_timeout_ms),
       U16(port),
       BYTES(version),
       U8(feature_version),
       BYTES(release),
       BYTES(secret_hash));

bool reg_node_is_server(struct reg_reader *rd, struct slice node)
{
    struct reg_service service;
    const struct acl *filter = reg_read_as(rd, NULL);
    const bool found = reg_service_find(rd, node, SLICE_LIT("consul"), &service);
    (void)reg_read_as(rd, filter);
    return found && service.origin == REG_ORIGIN_SYSTEM;
}

/* Returns false if @node is not a client agent. */
static bool member_find_health(struct reg_reader *rd, struct slice node, struct reg_check *out)
{
    const struct acl *filter = reg_read_as(rd, NULL);
    const bool found = reg_check_find(rd, node, SLICE_LIT(REG_SERF_HEALTH), out);
    (void)reg_read_as(rd, filter);
    return found && out->origin == REG_ORIGIN_SYSTEM && !reg_node_is_server(rd, node);
}

bool reg_node_is_client_agent(struct reg_reader *rd, struct slice node)
{
    struct reg_check health;
    return member_find_health(rd, node, &health);
}

bool reg_member_read(struct reg_reader *rd, const struct reg_node *node, struct reg_member *out)
{
    struct reg_check health;
    if (!member_find_health(rd, node->name, &health)) {
        return false;
    }
    *out = (struct reg_member){
        .name = node->name,
        .id = node->id,
        .address = node->address,
        .status =
            reg_status_of(health.status) == REG_PASSING ? REG_SERVER_ALIVE : REG_SERVER_FAILED,
        .since_ms = reg_since_of(&health).ms,
    };
    struct rd settings = rd_of(reg_map_value(health.probe.header, SETTINGS_KEY));
    reg_member_settings_unpack(&settings, &out->settings);
    return true;
}

struct reg_check reg_member_health(struct slice node,
                                   const struct reg_member_settings *settings,
                                   struct buf *storage)
{
    struct buf value = BUF_INIT;
    struct reg_list_builder map;
    reg_member_settings_pack(&value, settings);
    storage->failed = storage->failed || !buf_ok(&value);
    reg_list_begin(&map, storage);
    reg_list_add(&map, SLICE_LIT(SETTINGS_KEY));
    reg_list_add(&map, buf_slice(&value));
    buf_fini(&value);
    return (struct reg_check){
        .node = node,
        .check_id = SLICE_LIT(REG_SERF_HEALTH),
        .name = SLICE_LIT("Serf Health Status"),
        .status = SLICE_LIT("passing"),
        .output = SLICE_LIT("Agent alive and reachable"),
        .probe.header = reg_list_end(&map),
        .origin = REG_ORIGIN_SYSTEM,
    };
}
