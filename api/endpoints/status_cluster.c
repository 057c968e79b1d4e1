/* GET /v1/status/cluster: this server's contact with the leader and with the other servers.
 *
 * The response uses only local state, so it is immediate during an outage. The web console polls it
 * to label stale data. Like the other status endpoints it needs no token, but a server's name
 * requires operator:read, or node:read for that name.
 *
 * ?replication first waits for the leader, and adds the log index that each server has applied. */
#include <stdio.h>

#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "base/text/json_emit.h"
#include "registry/operator/migration.h"

/* Returns true if this server reaches @server, directly or through the leader. */
static bool is_reachable(const struct reg_server *server)
{
    return server->self || server->indirect ||
           (server->status != REG_SERVER_FAILED && server->status != REG_SERVER_LEFT &&
            !server->refuses);
}

static bool reaches_quorum(const struct reg_cluster_view *view)
{
    unsigned voters = 0;
    unsigned reachable = 0;
    for (unsigned i = 0; i < view->n; i++) {
        if (view->servers[i].voter) {
            voters++;
            reachable += is_reachable(&view->servers[i]) ? 1 : 0;
        }
    }
    return reachable > voters / 2;
}

/* Returns true if @instance is the catalog entry of the server at @address ("host:port"). */
static bool is_server_at(struct reg_reader *reader,
                         const struct reg_service *instance,
                         const char *address)
{
    struct reg_node node;
    if (instance->origin != REG_ORIGIN_SYSTEM || !reg_node_find(reader, instance->node, &node)) {
        return false;
    }
    char text[128];
    const bool ipv6 = define_address_family(node.address) == 6;
    const int length = snprintf(text, sizeof text, ipv6 ? "[%.*s]:%d" : "%.*s:%d",
                                (int)node.address.len, node.address.p, (int)instance->port);
    return length > 0 && (size_t)length < sizeof text && slice_is(slice_str(text), address);
}

/* Returns the name of @server, or an empty slice. The name of a server that has not connected since
 * this server started comes from the catalog, and is valid until the open read ends. */
static struct slice visible_server_name(struct reg_reader *reader, const struct reg_server *server)
{
    struct slice name = slice_str(server->name);
    if (name.len > 0) {
        return name;
    }
    struct reg_iter instances;
    struct reg_service instance;
    reg_instances(reader, &instances, SLICE_LIT("consul"));
    while (name.len == 0 && reg_instances_next(&instances, &instance)) {
        if (is_server_at(reader, &instance, server->address)) {
            name = instance.node;
        }
    }
    reg_iter_end(&instances);
    return name;
}

static bool may_read_name(const struct api_req *r, struct slice name)
{
    return acl_may(r->acl, ACL_OPERATOR, SLICE_LIT(""), ACL_READ) ||
           acl_may(r->acl, ACL_NODE, name, ACL_READ);
}

static void put_servers(struct api_req *r, struct json *j, const struct reg_cluster_view *view)
{
    reg_read_begin(r->reader);
    const struct acl *filter = reg_read_as(r->reader, NULL); /* each name is checked below */
    json_emit(j, "Servers:[");
    for (unsigned i = 0; i < view->n; i++) {
        const struct reg_server *server = &view->servers[i];
        if (!server->configured && !server->self) {
            continue;
        }
        const struct slice name = visible_server_name(r->reader, server);
        const bool visible = may_read_name(r, name);
        json_emit(j, "{Name:?,Address:?", J(visible ? name : SLICE_LIT("")), J(server->address));
        json_put_optional_str(j, "Release", slice_str(visible ? server->release : ""));
        json_put_optional_str(j, "Revision",
                              slice_str(visible && server->self ? r->server->revision : ""));
        json_emit(j, "Self:?,Voter:?,Reachable:?}", J_BOOL(server->self), J_BOOL(server->voter),
                  J_BOOL(is_reachable(server)));
    }
    json_arr_end(j);
    (void)reg_read_as(r->reader, filter); /* returns the NULL from above */
    reg_read_end(r->reader);
}

/* A silent server is "unreachable", because a lost host and a partition look the same. */
static const char *replication_state(const struct reg_server *server)
{
    const bool is_reached = is_reachable(server);
    if (!is_reached && (server->refuses || server->stopping || server->status == REG_SERVER_LEFT)) {
        return "stopped";
    }
    if (!server->configured && !server->self) {
        return "removed";
    }
    return is_reached ? "running" : "unreachable";
}

static void put_replication(struct api_req *r, struct json *j, const struct reg_cluster_view *view)
{
    const struct reg_server *self = handler_self(view);
    const uint64_t own_index = self != NULL ? self->applied_index : 0;
    json_emit(j, "Replication:{AppliedIndex:?,Servers:[", J(own_index));
    for (unsigned i = 0; i < view->n; i++) {
        const struct reg_server *server = &view->servers[i];
        if (reg_server_is_expected(view, server)) {
            const struct slice name =
                slice_str(server->name[0] != '\0' ? server->name : server->stored_name);
            json_emit(j, "{Name:?,Address:?,State:?,AppliedIndex:?}",
                      J(may_read_name(r, name) ? name : SLICE_LIT("")), J(server->address),
                      J(replication_state(server)), J(server->applied_index));
        }
    }
    json_emit(j, "]}");
}

static void put_migration(struct api_req *r, struct json *j)
{
    struct reg_migration state;
    reg_read_begin(r->reader);
    reg_migration_get(r->reader, &state);
    reg_read_end(r->reader);
    if (state.phase != MIGRATION_OFF) {
        json_put_cstr(j, "Migration", migration_rules_of(state.phase)->name);
    }
}

static void reply_cluster(struct api_req *r)
{
    static const char *const contact_names[] = {
        [REG_CONTACT_OK] = "ok", [REG_CONTACT_WAITING] = "waiting", [REG_CONTACT_LOST] = "lost"};
    const struct reg_cluster_view *view = handler_cluster(r);
    const struct reg_contact contact = reg_proposer_status(r->server->proposer).contact;
    struct reg_read_barrier *barrier = r->server->read_barrier;
    bool has_leader = false;
    char leader_address[128] = "";
    uint64_t age_ms = 0;
    r->server->leadership(r->server->arg, &has_leader, leader_address, &age_ms);

    struct json j = json_to(api_buf(r));
    json_emit(&j, "{Contact:?", J(contact_names[contact.state]));
    if (contact.state != REG_CONTACT_OK) {
        json_put_cstr(&j, "Reason", reg_contact_text(contact.cause));
    }
    json_put_bool(&j, "Quorum", reaches_quorum(view));
    json_put_bool(&j, "Readable", barrier == NULL || barrier->filled(barrier));
    if (age_ms != REG_AGE_UNKNOWN_MS) {
        json_put_u64(&j, "DataAgeMs", age_ms);
    }
    if (view->missing_voters > 0) {
        json_put_u64(&j, "MissingVoters", view->missing_voters);
    }
    put_migration(r, &j);
    json_put_optional_bool(&j, "UpgradePending",
                           feature_upgrade_is_pending(reg_feature_version(r->server->store)));
    put_servers(r, &j, view);
    if (api_flag(r, "replication")) {
        put_replication(r, &j, view);
    }
    json_obj_end(&j);
    api_reply_json(r, buf_slice(j.b));
}

void status_cluster(struct api_req *r)
{
    if (api_flag(r, "replication")) {
        api_await_fresh(r, true, reply_cluster);
    } else {
        reply_cluster(r);
    }
}
