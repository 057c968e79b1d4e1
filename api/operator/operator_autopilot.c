/* operator/autopilot: what the leader may do by itself, and how the servers are. */
#include <assert.h>
#include <time.h>

#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "api/json/render.h"
#include "base/text/json.h"
#include "registry/operator/autopilot.h"

/* ---- autopilot: the configuration ---- */

#define FIELD(name, kind, member) DECODE_FIELD(name, kind, struct reg_autopilot, member)
static const struct decode_field autopilot_fields[] = {
    FIELD("CleanupDeadServers", BOOL, cleanup_dead_servers),
    FIELD("LastContactThreshold", DURATION, last_contact_threshold_ns),
    FIELD("MaxTrailingLogs", U64, max_trailing_logs),
    FIELD("MinQuorum", U64, min_quorum),
    FIELD("ServerStabilizationTime", DURATION, server_stabilization_ns),
    FIELD("RedundancyZoneTag", TEXT, redundancy_zone_tag),
    FIELD("DisableUpgradeMigration", BOOL, disable_upgrade_migration),
    FIELD("UpgradeVersionTag", TEXT, upgrade_version_tag),
    DECODE_SKIP("CreateIndex"),
    DECODE_SKIP("ModifyIndex"),
};
static const struct decode_object autopilot_object = {
    .go_name = "AutopilotConfiguration",
    .size = sizeof(struct reg_autopilot),
    .fields = autopilot_fields,
    .n_fields = sizeof autopilot_fields / sizeof autopilot_fields[0],
};

static void reply_config(struct api_req *r)
{
    struct reg_autopilot a;
    struct json j = json_to(api_buf(r));
    reg_read_begin(r->reader);
    reg_autopilot_get(r->reader, &a);
    json_emit(&j, "{CleanupDeadServers:?,LastContactThreshold:?,MaxTrailingLogs:?,MinQuorum:?",
              J_BOOL(a.cleanup_dead_servers), J_DURATION(a.last_contact_threshold_ns),
              J(a.max_trailing_logs), J(a.min_quorum));
    json_emit(&j, "ServerStabilizationTime:?,RedundancyZoneTag:?,DisableUpgradeMigration:?",
              J_DURATION(a.server_stabilization_ns), J(a.redundancy_zone_tag),
              J_BOOL(a.disable_upgrade_migration));
    json_emit(&j, "UpgradeVersionTag:?,CreateIndex:?,ModifyIndex:?}", J(a.upgrade_version_tag),
              J(a.create_index), J(a.modify_index));
    reg_read_end(r->reader);
    api_reply_json(r, buf_slice(j.b));
}

void operator_autopilot_get(struct api_req *r)
{
    if (api_allows_stale(r)) {
        reply_config(r);
    } else {
        api_await_fresh(r, api_flag(r, "consistent"), reply_config);
    }
}

static void on_written(struct api_req *r, int status, const struct reg_result *result)
{
    if (status != 0 || result->status != 0) {
        api_reply_proposal_error(r, status, result);
    } else {
        api_reply_json(r, result->ok ? SLICE_LIT("true") : SLICE_LIT("false"));
    }
}

void operator_autopilot_put(struct api_req *r)
{
    struct reg_autopilot a = reg_autopilot_default(); /* what the body leaves out */
    struct decode_memory m = handler_memory(r);
    struct slice text = {NULL, 0};
    struct errmsg e;
    uint64_t index = 0;
    if (decode_body(&m, r->body, &autopilot_object, &a, &e) != 0) {
        api_reply_error(r, 400, "Error parsing autopilot config: %s", e.text);
        return;
    }
    bool cas = api_param(r, "cas", &text);
    if (cas && !slice_to_u64(text, UINT64_MAX, &index)) {
        api_reply_error(
            r, 400, "Error parsing cas value: strconv.ParseUint: parsing \"%.*s\": invalid syntax",
            text.len > 128 ? 128 : (int)text.len, text.len == 0 ? "" : text.p);
        return;
    }
    struct buf *cmd = api_buf(r);
    reg_command_autopilot(cmd, &a, cas, index);
    api_propose(r, cmd, on_written);
}

/* ---- autopilot: health and state ---- */

static void stable_since(struct json *j, int64_t wall_ns)
{
    time_t s = (time_t)(wall_ns / 1000000000);
    struct tm tm;
    char text[40] = "";
    if (gmtime_r(&s, &tm) != NULL) {
        (void)strftime(text, sizeof text, "%Y-%m-%dT%H:%M:%SZ", &tm);
    }
    json_put_cstr(j, "StableSince", text);
}

/* What both endpoints say of a server; @key: the name under which its state as a member goes. */
static void server_fields(struct json *j, const struct reg_server *s, const char *key)
{
    static const char *const states[] = {"none", "alive", "leaving", "left", "failed"};
    assert((size_t)s->status < sizeof states / sizeof states[0]);
    json_emit(j, "{ID:?,Name:?,Address:?", J(s->node_id), J(s->name), J(s->address));
    json_put_cstr(j, key, states[s->status]);
    json_emit(j, "Version:?,LastContact:?,LastTerm:?,LastIndex:?,Healthy:?", J(s->version),
              J_DURATION((int64_t)s->last_contact_ms * 1000000), J(s->last_term), J(s->last_index),
              J_BOOL(s->healthy));
    stable_since(j, s->stable_since_ns);
}

void operator_autopilot_health(struct api_req *r)
{
    const struct reg_cluster_view *v = handler_cluster(r);
    struct json j = json_to(api_buf(r));
    json_emit(&j, "{Healthy:?,FailureTolerance:?,Servers:[", J_BOOL(v->healthy),
              J(v->failure_tolerance));
    for (unsigned i = 0; i < v->n; i++) {
        const struct reg_server *s = &v->servers[i];
        if (s->configured) {
            server_fields(&j, s, "SerfStatus");
            json_emit(&j, "Leader:?,Voter:?}", J_BOOL(s->leader), J_BOOL(s->voter));
        }
    }
    json_emit(&j, "]}");
    if (v->healthy) {
        api_reply_json(r, buf_slice(j.b));
    } else {
        api_reply(r, 429, "application/json", buf_slice(j.b));
    }
}

static void state_server(struct json *j, struct reg_reader *rd, const struct reg_server *s)
{
    struct reg_node n;
    json_key_slice(j, slice_str(s->node_id));
    server_fields(j, s, "NodeStatus");
    json_put_bool(j, "ReadReplica", false);
    json_put_cstr(j, "Status", s->leader ? "leader" : s->voter ? "voter" : "non-voter");
    json_key(j, "Meta");
    const bool found = reg_node_find(rd, slice_str(s->name), &n);
    render_map(j, found ? n.meta : (struct reg_list){{NULL, 0}});
    json_put_cstr(j, "NodeType", "voter"); /* Consul knows others in its enterprise edition only */
    json_obj_end(j);
}

void operator_autopilot_state(struct api_req *r)
{
    if (handler_awaits_leader(r, operator_autopilot_state)) {
        return;
    }
    const struct reg_cluster_view *v = handler_cluster(r);
    struct json j = json_to(api_buf(r));
    const char *leader = "";
    json_emit(&j, "{Healthy:?,FailureTolerance:?,OptimisticFailureTolerance:?,Servers:{",
              J_BOOL(v->healthy), J(v->failure_tolerance), J(v->failure_tolerance));
    reg_read_begin(r->reader);
    for (unsigned i = 0; i < v->n; i++) {
        if (v->servers[i].configured) {
            state_server(&j, r->reader, &v->servers[i]);
            leader = v->servers[i].leader ? v->servers[i].node_id : leader;
        }
    }
    reg_read_end(r->reader);
    json_emit(&j, "},Leader:?,Voters:[", J(leader));
    for (unsigned i = 0; i < v->n; i++) {
        if (v->servers[i].configured && v->servers[i].voter) {
            json_cstr(&j, v->servers[i].node_id);
        }
    }
    json_emit(&j, "]}");
    api_reply_json(r, buf_slice(j.b));
}
