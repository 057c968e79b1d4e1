/* PUT /v1/agent/maintenance and /v1/agent/service/maintenance/.
 *
 * Maintenance is a critical check without a probe, whose notes are the reason
 * (api/consul.md 3.5). A request that would change nothing proposes no command.
 *
 * In Consul, node maintenance applies to the caller's host, because its agent runs there. Here it
 * applies to the cluster-owned instances at the caller's address (host_maintenance.h). Only a
 * caller on this agent's own host changes its node.
 *
 * With ?dry-run, both endpoints return their target in the terms of /v1/x/maintenance. */
#include "registry/catalog/maintenance.h"

#include "api/agent/host_maintenance.h"
#include "api/agent/target.h"
#include "api/endpoints/client_address.h"
#include "api/endpoints/common.h"
#include "base/net/drain_reason.h"
#include "base/text/json_emit.h"
#include "registry/catalog/period.h"

enum { SHOWN_VALUE_MAX = 128 }; /* bytes of an invalid parameter in the error message */

struct maintenance_kind {
    const char *check_prefix; /* the check ID is this text and the service ID */
    const char *check_name;
    const char *default_reason;
};

static const char node_check_name[] = "Node Maintenance Mode";
static const char node_reason[] =
    "Maintenance mode is enabled for this node, but no reason was provided. This is a default "
    "message.";

static const struct maintenance_kind node_kind = {"_node_maintenance", node_check_name,
                                                  node_reason};
static const struct maintenance_kind host_kind = {REG_HOST_MAINTENANCE, node_check_name,
                                                  node_reason};
static const struct maintenance_kind service_kind = {
    "_service_maintenance:", "Service Maintenance Mode",
    "Maintenance mode is enabled for this service, but no reason was provided. This is a default "
    "message."};

struct maintenance {
    const struct maintenance_kind *kind;
    bool enable;
    bool is_drain; /* the request begins or ends a drain */
    bool has_warned;
    bool has_proposed;
    struct rd remaining; /* the length-prefixed IDs of the host's further instances */
};

static void maintenance_act_on_host(struct api_req *r, struct target_call *call);

/* Reads ?enable and ?reason. Returns false after responding with 400. */
static bool maintenance_parse_enable(struct api_req *r, struct maintenance *maintenance)
{
    struct slice value;
    if (api_flag(r, "dry-run")) {
        return true;
    }
    if (!api_param(r, "enable", &value)) {
        api_reply_error(r, 400, "Missing value for enable: add ?enable=true or ?enable=false");
        return false;
    }
    if (!handler_bool(value, &maintenance->enable)) {
        api_reply_error(r, 400, "Invalid value for enable: \"%.*s\"",
                        value.len > SHOWN_VALUE_MAX ? SHOWN_VALUE_MAX : (int)value.len,
                        value.len == 0 ? "" : value.p);
        return false;
    }
    maintenance->is_drain = slice_is(api_value(r, "reason"), DRAIN_REASON);
    return true;
}

/* Selects the next instance of the caller's host. Returns false if there is none. */
static bool maintenance_next_instance(struct target_call *call)
{
    struct maintenance *maintenance = call->state;
    if (rd_left(&maintenance->remaining) == 0) {
        return false;
    }
    target_set_id(call, rd_bytes(&maintenance->remaining));
    return true;
}

/* ---- One target ---- */

static void on_maintenance_changed(struct api_req *r, int status, const struct reg_result *result)
{
    struct target_call *call = r->user;
    const bool succeeded = status == 0 && result->status == 0;
    const bool found_nothing =
        (succeeded && !result->ok) || (status == 0 && result->status == E_NOTFOUND);
    if (found_nothing && target_retry(r)) {
        return;
    }
    if ((succeeded || found_nothing) && maintenance_next_instance(call)) {
        maintenance_act_on_host(r, call);
    } else {
        handler_on_empty(r, status, result);
    }
}

static void maintenance_enable(struct api_req *r,
                               const struct maintenance_kind *kind,
                               const struct target *target,
                               struct slice check_id)
{
    const struct slice reason = api_value(r, "reason");
    const struct reg_check check = {
        .check_id = check_id,
        .service_id = target->id,
        .name = slice_str(kind->check_name),
        .notes = reason.len > 0 ? reason : slice_str(kind->default_reason),
        .status = SLICE_LIT("critical"),
        .type = SLICE_LIT("maintenance"),
        .origin = REG_ORIGIN_AGENT,
        .probe.kind = REG_PROBE_NONE};
    struct reg_register command = {
        .flags = REG_REG_CHECK_SERVICE, .node.name = target->node, .checks = &check, .n_checks = 1};
    if (slice_ieq(target->node, handler_node(r))) {
        handler_to_own_node(r, &command);
    }
    api_log_as(r, "Entered maintenance mode", "check", check_id);
    handler_register(r, &command, on_maintenance_changed);
}

/* Returns true if enabling maintenance must replace @check, which has its ID. A restored Consul
 * snapshot has such checks without an owner, and `services import` first registers a TTL check.
 * A period of x/maintenance can end earlier, and the state machine moves it to another ID.
 * A drain ends with its program. */
static bool maintenance_is_placeholder(const struct reg_check *check)
{
    return check->probe.kind == REG_PROBE_TTL || check->origin == REG_ORIGIN_CATALOG ||
           reg_is_drain(check) || reg_maintenance_until(check) != 0 ||
           reg_maintenance_period(check).len > 0;
}

/* Returns true if the request must replace or delete @stored, which has its check ID. A drain never
 * changes an operator's maintenance. No request ends a period that has its own ID, and one that
 * needs its check ID only moves it. */
static bool maintenance_changes(const struct maintenance *maintenance,
                                const struct reg_check *stored)
{
    if (!maintenance->is_drain) {
        return maintenance->enable
                   ? maintenance_is_placeholder(stored)
                   : stored->service_id.len == 0 || reg_maintenance_period(stored).len == 0;
    }
    if (reg_is_drain(stored)) {
        return !maintenance->enable || stored->origin == REG_ORIGIN_CATALOG;
    }
    return maintenance->enable &&
           (!reg_is_operator_maintenance(stored) || reg_maintenance_period(stored).len > 0);
}

/* Returns a warning if @target stays in maintenance after the end of the agent API's period, which
 * has the ID @check_id. Otherwise returns NULL. */
static const char *maintenance_period_warning(struct reg_reader *reader,
                                              const struct target *target,
                                              struct slice check_id)
{
    struct reg_iter it;
    struct reg_check check;
    bool stays = false;
    reg_instance_checks(reader, &it, target->node, target->id);
    while (!stays && target->id.len > 0 && reg_checks_next(&it, &check)) {
        stays = reg_maintenance_period(&check).len > 0 ||
                (reg_is_host_maintenance(&check) && !slice_eq(check.check_id, check_id));
    }
    reg_iter_end(&it);
    return stays ? "the instance stays in maintenance, because it has another period: `rollcall "
                   "maint` lists and ends it"
                 : NULL;
}

/* Returns true if the change that a client agent makes cannot reach the catalog yet. */
static bool maintenance_is_offline(const struct api_req *r)
{
    struct reg_client *client = r->server->client;
    return client != NULL && !client->status(client).connected;
}

/* Sets the warning of the response, unless @warning is NULL or the response already has one. */
static void maintenance_warn(struct api_req *r,
                             struct maintenance *maintenance,
                             const char *warning)
{
    if (warning != NULL && !maintenance->has_warned) {
        maintenance->has_warned = true;
        api_set_header(r, "X-Definition-Warnings", slice_str(warning));
    }
}

/* Responds to a request that has no further change to propose. */
static void maintenance_finish(struct api_req *r, struct maintenance *maintenance)
{
    if (!maintenance->enable && !maintenance->is_drain && !maintenance->has_proposed) {
        maintenance_warn(r, maintenance, "maintenance mode was not enabled");
    }
    api_reply_empty(r);
}

/* Proposes the change for @target, whose ID is empty for a node. Returns false, without a response,
 * if the target already has the requested state. */
static bool maintenance_propose(struct api_req *r,
                                struct maintenance *maintenance,
                                const struct target *target)
{
    struct buf *text = api_buf(r);
    buf_add_str(text, maintenance->kind->check_prefix);
    buf_add_slice(text, target->id);
    const struct slice check_id = buf_slice(text);

    struct reg_check stored;
    reg_read_begin(r->reader);
    const bool changes = reg_check_find(r->reader, target->node, check_id, &stored)
                             ? maintenance_changes(maintenance, &stored)
                             : maintenance->enable;
    const char *warning = maintenance->enable || maintenance->is_drain || maintenance->has_warned
                              ? NULL
                              : maintenance_period_warning(r->reader, target, check_id);
    reg_read_end(r->reader);
    if (warning == NULL && maintenance_is_offline(r)) {
        warning =
            "this agent is disconnected from the servers, so lookups on other hosts change only "
            "when it reconnects";
    }
    maintenance_warn(r, maintenance, warning);

    if (!changes) {
        return false;
    }
    maintenance->has_proposed = true;
    if (maintenance->enable) {
        maintenance_enable(r, maintenance->kind, target, check_id);
    } else {
        /* An operator can replace the drain before this command is applied. */
        const struct reg_deregister command = {
            .node = target->node, .check_id = check_id, .only_drain = maintenance->is_drain};
        api_log_as(r, "Left maintenance mode", "check", check_id);
        handler_deregister(r, &command, on_maintenance_changed);
    }
    return true;
}

/* Responds to a dry run. @instance is NULL for a node or host. */
static void maintenance_reply_target(struct api_req *r,
                                     const char *scope_field,
                                     struct slice scope,
                                     const struct target *instance)
{
    struct buf *out = api_buf(r);
    struct json j = json_to(out);
    json_obj(&j);
    json_put_str(&j, scope_field, scope);
    if (instance != NULL) {
        struct reg_service record;
        reg_read_begin(r->reader);
        const bool is_cluster_owned =
            reg_service_find(r->reader, instance->node, instance->id, &record) &&
            record.origin == REG_ORIGIN_CLUSTER;
        reg_read_end(r->reader);
        json_emit(&j, "Service:?,ID:?,ClusterOwned:?", J(instance->service), J(instance->id),
                  J_BOOL(is_cluster_owned));
    }
    json_put_bool(&j, "Connected", !maintenance_is_offline(r));
    json_obj_end(&j);
    api_reply_json(r, buf_slice(out));
}

static void maintenance_act(struct api_req *r, struct target_call *call)
{
    if (!maintenance_propose(r, call->state, &call->target)) {
        maintenance_finish(r, call->state);
    }
}

/* ---- Service maintenance ---- */

/* With ?local, the instance must be the caller's own or on this agent's node. */
static void maintenance_act_on_service(struct api_req *r, struct target_call *call)
{
    if (api_flag(r, "local") && call->target.match != TARGET_OWN &&
        !slice_ieq(call->target.node, handler_node(r))) {
        target_reply_missing(r, call);
    } else if (api_flag(r, "dry-run")) {
        maintenance_reply_target(r, "Node", call->target.node, &call->target);
    } else {
        maintenance_act(r, call);
    }
}

static bool maintenance_parse_service(struct api_req *r, struct target_call *call)
{
    struct maintenance *maintenance = call->state;
    maintenance->kind = &service_kind;
    if (call->id.len == 0) {
        api_reply_error(r, 400, "Missing service ID");
        return false;
    }
    return maintenance_parse_enable(r, maintenance);
}

/* A client agent must know of maintenance that the console has just changed. */
const struct target_operation agent_service_maintenance = {
    .kind = TARGET_SERVICE,
    .freshness = FRESH_BEFORE_ALSO_ON_CLIENT,
    .rejects_ambiguous = true,
    .state_size = sizeof(struct maintenance),
    .parse = maintenance_parse_service,
    .act = maintenance_act_on_service,
};

/* ---- Node maintenance ---- */

/* Changes the host's instances from the current one on, and skips those that were deregistered.
 * Only a cluster without FEATURE_SAVED_CHECKS needs that. */
static void maintenance_act_on_host(struct api_req *r, struct target_call *call)
{
    do {
        if (!target_select(r, call, TARGET_SERVICE)) {
            return;
        }
        if (call->target.match != TARGET_MISSING &&
            maintenance_propose(r, call->state, &call->target)) {
            return;
        }
    } while (maintenance_next_instance(call));
    maintenance_finish(r, call->state);
}

/* Starts to change the maintenance of the caller's host. Returns false if the response is sent or
 * a command is proposed. */
static bool maintenance_begin_host(struct api_req *r,
                                   struct target_call *call,
                                   struct host_usage usage)
{
    struct maintenance *maintenance = call->state;
    struct buf *text = api_buf(r);
    if (!host_maintenance_allowed(r, api_client(r), usage, maintenance->enable)) {
        return false;
    }
    if (reg_reader_feature_version(r->reader) < FEATURE_SAVED_CHECKS) {
        reg_read_begin(r->reader);
        (void)reg_owned_ids_at(r->reader, api_client(r), REG_HOST_INSTANCES_MAX,
                               text); /* allowed */
        reg_read_end(r->reader);
        maintenance->remaining = rd_of(buf_slice(text));
        maintenance->kind = &host_kind;
        (void)maintenance_next_instance(call); /* without one, the empty ID finds no target */
        return true;
    }
    if (!maintenance->enable && !usage.has_maintenance) {
        maintenance_finish(r, maintenance);
        return false;
    }
    const struct slice reason = api_value(r, "reason");
    reg_command_period(
        text, &(struct reg_period){
                  .verb = maintenance->enable ? REG_PERIOD_START_HOST : REG_PERIOD_END_HOST,
                  .scope = api_client(r),
                  .reason = reason.len > 0 ? reason : slice_str(node_reason)});
    api_log_as(r, maintenance->enable ? "Entered maintenance mode" : "Left maintenance mode",
               "host", api_client(r));
    api_propose(r, text, handler_on_empty);
    return false;
}

/* Decides between the caller's host and this agent's node. That needs a current store, so it
 * runs after the barrier, in the first attempt. Returns false if nothing is left to do. */
static bool maintenance_select_kind(struct api_req *r, struct target_call *call)
{
    struct maintenance *maintenance = call->state;
    if ((r->has_passed_barrier && handler_refuse_duplicate_name(r)) ||
        !maintenance_parse_enable(r, maintenance)) {
        return false;
    }
    const struct slice client = api_client(r);
    const bool is_dry_run = api_flag(r, "dry-run");
    const struct host_usage usage =
        r->server->cluster_owned ? host_maintenance_usage(r, client) : (struct host_usage){0};
    const bool is_known_host = usage.n_instances > 0 || usage.has_saved_periods;
    if (is_known_host && !is_dry_run) {
        return maintenance_begin_host(r, call, usage);
    }
    if (is_known_host) {
        maintenance_reply_target(r, "Host", client, NULL);
    } else if (client_address_refuse_node(r, "Maintenance from a host without instances",
                                          "Select a node with `rollcall maint -node`") ||
               !api_allowed(r, ACL_NODE, handler_node(r), is_dry_run ? ACL_READ : ACL_WRITE)) {
        return false;
    } else if (is_dry_run) {
        maintenance_reply_target(r, "Node", handler_node(r), NULL);
    } else {
        maintenance->kind = &node_kind;
        call->target.node = handler_node(r);
    }
    return maintenance->kind != NULL;
}

static void maintenance_act_on_node(struct api_req *r, struct target_call *call)
{
    const struct maintenance *maintenance = call->state;
    if (maintenance->kind == NULL && !maintenance_select_kind(r, call)) {
        return;
    }
    if (maintenance->kind == &host_kind) {
        maintenance_act_on_host(r, call);
    } else {
        maintenance_act(r, call);
    }
}

static bool maintenance_parse_node(struct api_req *r, struct target_call *call)
{
    (void)call; /* maintenance_select_kind() fills the state */
    return !handler_refuse_duplicate_name(r);
}

const struct target_operation agent_node_maintenance = {
    .kind = TARGET_NONE,
    .freshness = FRESH_BEFORE_ALSO_ON_CLIENT,
    .state_size = sizeof(struct maintenance),
    .parse = maintenance_parse_node,
    .act = maintenance_act_on_node,
};
