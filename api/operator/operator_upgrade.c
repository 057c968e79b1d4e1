/* /v1/operator/upgrade: the state of an upgrade, and its finalization.
 *
 * The status uses only this server's view, so it is also available without a leader.
 * raft/membership/upgrade.h has the rules. */
#include <sys/param.h>

#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "base/text/json_emit.h"
#include "registry/feature.h"
#include "registry/query/members.h"

enum { RELEASES_MAX = 16 }; /* agents of further releases are counted as unknown */

/* The features that a finalization enables. registry/machine/README.md has the details. */
static const char *const features[] = {
    "Nodes that no other agent can take over without their token",
    "Deleted tokens that stay deleted after a restore or a restart",
    "Undo copies that survive a purge",
    "Maintenance that survives a deregistration",
    "Releases of held routes that no gateway's report can overwrite",
    "Addresses with a scheme or a port that are returned as registered",
    "Instances that stop passing after their process is killed",
    "Protection of routes that covers strip, rewrite, fallback instances and discovery",
    "Routes that another service cannot take, and that outlive their last instance",
    "Gateways that keep their instances when all checks fail",
};

static void upgrade_put_features(struct json *j, bool is_pending)
{
    json_emit(j, "WaitingFeatures:[");
    for (size_t i = 0; is_pending && i < sizeof features / sizeof features[0]; i++) {
        json_str(j, slice_str(features[i]));
    }
    json_arr_end(j);
}

static void upgrade_put_servers(struct json *j, const struct reg_cluster_view *view)
{
    json_emit(j, "Servers:[");
    for (unsigned i = 0; i < view->n; i++) {
        const struct reg_server *server = &view->servers[i];
        if (reg_server_is_expected(view, server)) {
            json_emit(j, "{Name:?,Address:?,Release:?,FeatureVersion:?,Reachable:?}",
                      J(server->name), J(server->address), J(server->release),
                      J(server->feature_version),
                      J_BOOL(server->status == REG_SERVER_ALIVE && !server->refuses));
        }
    }
    json_arr_end(j);
}

struct release_counts {
    struct slice releases[RELEASES_MAX]; /* the first is empty, for an unknown release */
    uint64_t agents[RELEASES_MAX];
    unsigned n;
};

static void upgrade_count_agent(struct release_counts *counts, struct slice release)
{
    unsigned i = 0;
    while (i < counts->n && !slice_eq(counts->releases[i], release)) {
        i++;
    }
    if (i == counts->n && i < RELEASES_MAX) {
        counts->releases[counts->n++] = release;
    }
    counts->agents[i < RELEASES_MAX ? i : 0]++;
}

static void upgrade_put_agents(struct api_req *r, struct json *j)
{
    struct release_counts counts = {.releases = {SLICE_LIT("")}, .n = 1};
    struct reg_iter nodes;
    struct reg_node node;
    struct reg_member agent;
    reg_read_begin(r->reader);
    const struct acl *filter = reg_read_as(r->reader, NULL); /* the counts name no node */
    reg_nodes(r->reader, &nodes);
    while (reg_nodes_next(&nodes, &node)) {
        if (reg_member_read(r->reader, &node, &agent)) {
            upgrade_count_agent(&counts, agent.settings.release);
        }
    }
    reg_iter_end(&nodes);
    json_emit(j, "ClientAgents:[");
    for (unsigned i = 0; i < counts.n; i++) {
        if (counts.agents[i] > 0) {
            json_emit(j, "{Release:?,Count:?}", J(counts.releases[i]), J(counts.agents[i]));
        }
    }
    json_arr_end(j);
    (void)reg_read_as(r->reader, filter); /* returns the NULL from above */
    reg_read_end(r->reader);
}

/* Returns the version that a finalization enables. Another server may run a newer release. */
static uint8_t upgrade_newest_version(const struct reg_cluster_view *view)
{
    return MAX(view->feature_version, (uint8_t)FEATURE_VERSION);
}

/* Returns true if every server is known to be able to return to the release of @active. A leader
 * records the new version before the others receive it, so a silent server may have done so. */
static bool upgrade_can_roll_back(const struct reg_cluster_view *view,
                                  uint8_t active,
                                  struct errmsg *obstacle)
{
    int rc = 0;
    for (unsigned i = 0; i < view->n; i++) {
        const struct reg_server *server = &view->servers[i];
        const char *name = server->name[0] != '\0' ? server->name : server->address;
        const bool is_older = server->feature_version != 0 && server->feature_version <= active;
        const bool is_current =
            server->stopping || (server->status == REG_SERVER_ALIVE && !server->indirect);
        if (!reg_server_is_expected(view, server) || is_older) {
            continue;
        }
        if (server->required_version > active) {
            (void)err_set(obstacle, E_INVAL,
                          "%s has started the finalization; complete it with `rollcall operator "
                          "upgrade finalize`",
                          name);
            return false;
        }
        if (!server->has_report || !is_current) {
            rc = err_set(obstacle, E_UNKNOWN,
                         "cannot confirm that %s has not started the finalization; check that it "
                         "is reachable",
                         name);
        }
    }
    return rc == 0;
}

void operator_upgrade_get(struct api_req *r)
{
    const struct reg_cluster_view *view = handler_cluster(r);
    const uint8_t active = reg_feature_version(r->server->store);
    const uint8_t newest = upgrade_newest_version(view);
    const bool is_pending = active != 0 && active < newest;
    struct errmsg obstacle = {""};
    const bool can_roll_back = is_pending && upgrade_can_roll_back(view, active, &obstacle);
    struct json j = json_to(api_buf(r));
    json_emit(&j, "{ActiveFeatureVersion:?,SupportedFeatureVersion:?,Finalized:?", J(active),
              J(newest), J_BOOL(active == newest));
    json_put_bool(&j, "RollbackPossible", can_roll_back);
    json_put_optional_str(&j, "RollbackBlockedBy", slice_str(obstacle.text));
    json_put_optional_str(
        &j, "RollbackTo",
        slice_str(can_roll_back && active == FEATURE_FLOOR ? FEATURE_FLOOR_RELEASE : ""));
    json_put_bool(&j, "KnownLeader", view->leader_id != 0);
    json_put_cstr(&j, "BlockedBy", active == newest ? "" : view->not_finalizable);
    if (is_pending && view->finalize_wait_s == REG_FINALIZE_NEVER) {
        json_put_cstr(&j, "AutoFinalize", "never");
    } else if (is_pending) {
        json_put_duration(&j, "AutoFinalize", (int64_t)view->finalize_wait_s * 1000000000);
    }
    upgrade_put_features(&j, feature_upgrade_is_pending(active));
    upgrade_put_servers(&j, view);
    upgrade_put_agents(r, &j);
    json_obj_end(&j);
    api_reply_json(r, buf_slice(j.b));
}

static void upgrade_reply_blocked(struct api_req *r, const char *servers)
{
    api_reply_error(
        r, 409,
        "Cannot finalize the upgrade: %s. Every server must be upgraded and working. Remove a "
        "lost one with `rollcall force-leave`",
        servers);
}

static void on_finalized(struct api_req *r, const struct reg_cluster_req *q)
{
    if (q->code == 0) {
        operator_upgrade_get(r);
    } else if (q->code == E_INVAL) {
        upgrade_reply_blocked(r, q->why.text);
    } else {
        handler_cluster_failed(r, q);
    }
}

void operator_upgrade_finalize(struct api_req *r)
{
    if (handler_awaits_leader(r, operator_upgrade_finalize)) {
        return;
    }
    const struct reg_cluster_view *view = handler_cluster(r);
    if (r->server->cluster == NULL ||
        reg_feature_version(r->server->store) == upgrade_newest_version(view)) {
        operator_upgrade_get(r);
    } else if (view->leader_id != 0 && view->not_finalizable[0] != '\0') {
        /* A leader of the previous release would report its own version as finalized. */
        upgrade_reply_blocked(r, view->not_finalizable);
    } else {
        api_cluster(r, &(struct reg_cluster_req){.op = REG_CLUSTER_FINALIZE}, on_finalized);
    }
}
