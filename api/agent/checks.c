/* PUT /v1/agent/check/register and /v1/agent/check/deregister/. */
#include "api/agent/identity.h"
#include "api/agent/shared_ids.h"
#include "api/agent/target.h"
#include "api/endpoints/authorize_catalog.h"
#include "api/endpoints/client_address.h"

/* ---- Registration. The state is the parsed struct reg_check. ---- */

static void on_check_registered(struct api_req *r, int status, const struct reg_result *result)
{
    if (status != 0 || result->status != E_NOTFOUND) {
        handler_on_empty(r, status, result);
    } else if (!target_retry(r)) {
        api_reply_error(r, 404, "%s", result->text);
    }
}

/* Proposes @check on @node, or on this agent's node if that is empty. */
static void check_propose(struct api_req *r, const struct reg_check *check, struct slice node)
{
    struct reg_register command = {.flags = REG_REG_KEEP_STATUS | REG_REG_CHECK_SERVICE,
                                   .node.name = node,
                                   .checks = check,
                                   .n_checks = 1};
    if (node.len == 0) {
        handler_to_own_node(r, &command);
    }
    if (target_fetch_aliased_nodes(r, check, 1) ||
        !authorize_change(r, authorize_agent_probe(r, command.node.name, check)) ||
        !authorize_change(r, authorize_ids(r, &command))) {
        return;
    }
    api_log_as(r, r->server->client != NULL ? "Saved check" : "Synced check", "check",
               check->check_id);
    handler_register(r, &command, on_check_registered);
}

/* Adapts the ID and the probe address of @check to its instance on @node, and reports the warnings.
 */
static void check_adapt_to_service(struct api_req *r, struct reg_check *check, struct slice node)
{
    struct advice advice = {.reap_min_ns = r->server->reap_min_ns};
    struct reg_service service;
    reg_read_begin(r->reader);
    const bool found = reg_service_find(r->reader, node, check->service_id, &service);
    if (found && service.origin == REG_ORIGIN_CLUSTER) {
        check->check_id = shared_ids_added_check_id(r, &service, check->check_id);
        client_address_rewrite_added_check(r, &service, check, &advice);
        advise_far_target(&advice, check, &service, node);
    }
    advise_check(&advice, check);
    if (found) {
        identity_advise_endpoint(r, &service, check, 1, &advice);
    }
    reg_read_end(r->reader);
    handler_tell_advice(r, &advice);
}

static void check_add_to_service(struct api_req *r, struct target_call *call)
{
    struct reg_check check = *(const struct reg_check *)call->state;
    check.service_id = call->target.id;
    check_adapt_to_service(r, &check, call->target.node);
    check_propose(r, &check, call->target.node);
}

/* Without ACLs, the state machine decides whether the instance exists. With ACLs, the command could
 * reach a new instance that the caller may not write. */
static void check_add_to_missing_service(struct api_req *r, struct target_call *call)
{
    if (r->acl == NULL) {
        check_propose(r, call->state, slice_of(NULL, 0));
    } else {
        api_reply_error(r, 404, "ServiceID \"%.*s\" does not exist", (int)call->id.len, call->id.p);
    }
}

static void check_add_to_node(struct api_req *r, struct target_call *call)
{
    if (api_allowed(r, ACL_NODE, handler_node(r), ACL_WRITE)) {
        check_propose(r, call->state, slice_of(NULL, 0));
    }
}

/* A node check has no target, so it needs no barrier. */
static const struct target_operation node_check_registration = {
    .kind = TARGET_NONE,
    .freshness = FRESH_IF_MISSING,
    .act = check_add_to_node,
};

static bool check_parse(struct api_req *r, struct target_call *call)
{
    struct reg_check *check = call->state;
    struct define_check *body = api_alloc(r, sizeof *body);
    if (handler_refuse_duplicate_name(r) || !handler_decode(r, &define_check_body, body)) {
        return false;
    }
    struct decode_memory memory = handler_memory(r);
    const struct define_rules rules = {.scripts = r->server->scripts_remote};
    struct define_error error;
    if (define_agent_check(&memory, &rules, body, check, &error) != 0) {
        handler_refuse(r, &error);
        return false;
    }
    authorize_bind_aliases(r, check, 1);
    if (check->service_id.len > 0) {
        target_set_id(call, check->service_id);
    } else if (client_address_refuse_node(r, "A check without a ServiceID", "Set ServiceID")) {
        return false;
    } else {
        call->operation = &node_check_registration;
        handler_advise(r, &(struct reg_register){.checks = check, .n_checks = 1});
    }
    return true;
}

const struct target_operation agent_check_register = {
    .kind = TARGET_SERVICE,
    .freshness = FRESH_BEFORE,
    .state_size = sizeof(struct reg_check),
    .parse = check_parse,
    .act = check_add_to_service,
    .act_if_missing = check_add_to_missing_service,
};

/* ---- Deregistration ---- */

static void check_deregister(struct api_req *r, struct target_call *call)
{
    const struct reg_deregister command = {.node = call->target.node, .check_id = call->target.id};
    api_log_as(r, "Deregistered check", "check", call->target.id);
    handler_deregister(r, &command, target_on_deregistered);
}

const struct target_operation agent_check_deregister = {
    .kind = TARGET_CHECK,
    .freshness = FRESH_BEFORE,
    .removes_check = true,
    .act = check_deregister,
};
