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
static const struct {
    uint8_t version;
    const char *text;
} features[] = {
    {FEATURE_CLUSTER_SESSIONS, "Failure confirmation, cluster-owned sessions and merging restores"},
    {FEATURE_ERASING_PURGE, "Erasure of purged data, and cluster events"},
    {FEATURE_GATEWAY_POLICY, "The gateway policy, and routes from base paths"},
    {FEATURE_CLIENT_AGENTS, "Client agents"},
    {FEATURE_MIGRATION, "Following Consul, ACL replication and the gateway fallback"},
    {FEATURE_WRITE_SCOPE, "Authorization of writes whose target changes its owner meanwhile"},
    {FEATURE_SHARED_TUNNELS, "More than 256 forwarded blocking queries for each client agent"},
    {FEATURE_AGENT_REMOVALS, "Undo, zones and lookup statistics through client agents"},
    {FEATURE_RESTORE_RECOVERY, "Corrections to snapshot restores"},
    {FEATURE_WAN_KEYRING, "Key changes and identity checks across datacenters"},
    {FEATURE_CONSUL_TOPOLOGY, "Safety checks for a migration from Consul"},
    {FEATURE_REGISTRATION_INDEX, "Deregistration timers that continue on another server"},
    {FEATURE_CHECK_FOLLOWS_NAME, "Checks that follow the name and tags of their instance"},
    {FEATURE_MAINTENANCE_PERIODS, "Overlapping maintenance periods"},
    {FEATURE_ADMISSION, "Detection of diverged servers beyond the retained log"},
    {FEATURE_CLOCK_CALL, "Comparison of the servers' clocks"},
    {FEATURE_CLOSED_ROUTES, "Closed paths for rejected protected routes"},
    {FEATURE_ROUTE_POOLS, "Imported routes that select instances as Traefik and Fabio do"},
    {FEATURE_PASSING_ROUTES, "Route changes that wait for a passing instance"},
    {FEATURE_ROUTE_SPLITS, "Traffic splits"},
    {FEATURE_UNKNOWN_CALLERS, "Unknown callers that all servers and history mark as such"},
    {FEATURE_ACL_CAS, "Atomic check-and-set of ACL objects"},
    {FEATURE_CALLER_SETTINGS, "DNS settings of agents that apply to forwarded lookups"},
    {FEATURE_CONDITIONAL_REMOVALS, "Instances and node checks that survive an agent's outage"},
    {FEATURE_ADDRESS_LOSS, "Saved addresses, and failure of a server that has lost its own"},
    {FEATURE_LOCAL_ACL_DELETION, "ACL deletions that apply to one datacenter only"},
    {FEATURE_MIRROR_PROBE, "New tokens of a followed Consul that work at once on agents"},
    {FEATURE_STABLE_OWNER, "Checks that continue after a registration through another server"},
    {FEATURE_SAVED_TTLS, "TTL checks that expire despite repeated restarts and moves"},
    {FEATURE_OWNER_CONFIRMATION, "Failed checks that pass again only while their own program runs"},
    {FEATURE_ALIAS_TOKENS, "Alias checks on servers that show the outputs their token may read"},
    {FEATURE_ROUTE_RELEASES, "Previews, and routes that keep the protection of each version"},
    {FEATURE_ROUTE_RELEASES, "Instances with 0% of a split that publish no routes"},
    {FEATURE_SPLIT_LOOKUPS, "Traffic splits for DNS, health queries and the C library"},
    {FEATURE_ENVOY_ORDER, "Envoy clusters that follow the protected routes of their service"},
    {FEATURE_SERVER_CHECKS, "Correction of outdated keyrings, even on a majority of the servers"},
    {FEATURE_LOG_AGES, "Timed maintenance and ages that do not depend on the servers' clocks"},
    {FEATURE_RECEIPTS, "Instances that survive a catalog deregistration during a short outage"},
    {FEATURE_DEREGISTERED_CHECKS, "Removed checks whose late requests reach no other host's check"},
    {FEATURE_PROCESS_WARMUP, "Warm-up for a new process that takes over a passing instance"},
    {FEATURE_SNAPSHOT_AGENTS, "Status reports of snapshot agents"},
    {FEATURE_WAN_STALE_INDEX, "Lookups that use the newest data of a datacenter without a leader"},
    {FEATURE_RESERVED_INDEXES, "Indexes of client agents that stay valid after their restart"},
    {FEATURE_AGENT_SECRETS, "Nodes that no other agent can take over without their token"},
    {FEATURE_REVOKED_TOKENS, "Deleted tokens that stay deleted after a restore or a restart"},
    {FEATURE_KEPT_HISTORY, "Undo copies that survive a purge"},
};

/* Returns the release whose feature version is @version, or "". */
static const char *upgrade_release_of(uint8_t version)
{
    if (version == FEATURE_MOVED_INSTANCES) {
        return "0.1.0, revision 316b969";
    }
    if (version == FEATURE_MIGRATION) {
        return "0.1.0, revision 8d10c126";
    }
    if (version == FEATURE_FILE_VERSIONS) {
        return "0.2.0";
    }
    if (version == FEATURE_REGISTRATION_INDEX) {
        return "0.3.0";
    }
    return version == FEATURE_STABLE_OWNER ? "0.4.0" : "";
}

static void upgrade_put_features(struct json *j, uint8_t active)
{
    json_emit(j, "WaitingFeatures:[");
    for (size_t i = 0; active != 0 && i < sizeof features / sizeof features[0]; i++) {
        if (features[i].version > active) {
            json_str(j, slice_str(features[i].text));
        }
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

static void upgrade_put_agents(struct api_req *r, struct json *j, bool knows_releases)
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
            upgrade_count_agent(&counts, knows_releases ? agent.settings.release : SLICE_LIT(""));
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
    const bool is_pending = active >= FEATURE_HISTORY && active < newest;
    struct errmsg obstacle = {""};
    const bool can_roll_back = is_pending && upgrade_can_roll_back(view, active, &obstacle);
    struct json j = json_to(api_buf(r));
    json_emit(&j, "{ActiveFeatureVersion:?,SupportedFeatureVersion:?,Finalized:?", J(active),
              J(newest), J_BOOL(active == newest));
    json_put_bool(&j, "RollbackPossible", can_roll_back);
    json_put_optional_str(&j, "RollbackBlockedBy", slice_str(obstacle.text));
    json_put_optional_str(&j, "RollbackTo",
                          slice_str(can_roll_back ? upgrade_release_of(active) : ""));
    json_put_bool(&j, "KnownLeader", view->leader_id != 0);
    json_put_cstr(&j, "BlockedBy", active == newest ? "" : view->not_finalizable);
    if (is_pending && view->finalize_wait_s == REG_FINALIZE_NEVER) {
        json_put_cstr(&j, "AutoFinalize", "never");
    } else if (is_pending) {
        json_put_duration(&j, "AutoFinalize", (int64_t)view->finalize_wait_s * 1000000000);
    }
    upgrade_put_features(&j, active);
    upgrade_put_servers(&j, view);
    upgrade_put_agents(r, &j, reg_member_releases_are_known(view));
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
        /* A leader of 0.1.0 would not name the servers. */
        upgrade_reply_blocked(r, view->not_finalizable);
    } else {
        api_cluster(r, &(struct reg_cluster_req){.op = REG_CLUSTER_FINALIZE}, on_finalized);
    }
}
