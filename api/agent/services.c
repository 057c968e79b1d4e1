/* PUT /v1/agent/service/register and /v1/agent/service/deregister/. */
#include <string.h>

#include "api/agent/identity.h"
#include "api/agent/shared_ids.h"
#include "api/agent/target.h"
#include "api/endpoints/authorize_catalog.h"
#include "api/endpoints/client_address.h"
#include "api/endpoints/ownership.h"
#include "api/endpoints/route_warning.h"
#include "base/net/host.h"

/* ---- Registration ---- */

/* A command replaces a limited number of checks. This limit ends a registration if other clients
 * keep adding checks. */
enum { REGISTRATION_PARTS_MAX = 100000 };

struct registration {
    /* The request. An attempt may store the instance and its checks under other IDs. */
    uint32_t flags;
    struct slice id;
    const struct reg_check *checks;
    const struct advice *advice; /* the warnings of the parser; NULL: there are none */

    /* The current attempt. */
    struct reg_register command;
    struct slice replaced; /* the address of an entry that it replaces; may be empty */
    unsigned parts;        /* commands that have left checks to replace */

    bool is_reviewed; /* registration_review() has run */
};

static void registration_act(struct api_req *r, struct target_call *call);

/* The ID of a node-bound instance does not depend on other servers, so it needs no barrier. */
static const struct target_operation node_bound_registration = {
    .kind = TARGET_NONE,
    .freshness = FRESH_IF_MISSING,
    .act = registration_act,
};

static uint32_t registration_flags(const struct api_req *r, const struct reg_service *service)
{
    uint32_t flags = REG_REG_SERVICE | REG_REG_KEEP_STATUS;
    if (r->server->client != NULL || (r->server->cluster_owned && service->address.len > 0)) {
        flags |= REG_REG_MOVE;
    }
    struct slice value;
    if (api_param(r, "replace-existing-checks", &value) &&
        (value.len == 0 || slice_is(value, "true"))) {
        flags |= REG_REG_REPLACE_CHECKS;
    }
    return flags;
}

static bool registration_parse(struct api_req *r, struct target_call *call)
{
    struct registration *registration = call->state;
    struct reg_service *service = &registration->command.service;
    struct define_service *body = api_alloc(r, sizeof *body);
    struct advice advice = {.reap_min_ns = r->server->reap_min_ns};
    if (handler_refuse_duplicate_name(r) || !handler_decode(r, &define_service_request, body)) {
        return false;
    }
    body->name = body->name.len > 0 ? body->name : body->returned_name;

    struct decode_memory memory = handler_memory(r);
    const struct define_rules rules = {.scripts = r->server->scripts_remote};
    struct define_error error;
    struct reg_check *checks = NULL;
    unsigned *n_checks = &registration->command.n_checks;
    if (define_agent_service(&memory, &rules, body, service, &checks, n_checks, &error) != 0) {
        handler_refuse(r, &error);
        return false;
    }
    advise_weights(&advice, body->weights);
    if (!client_address_fill(r, service, &advice)) {
        return false;
    }
    if (ownership_is_cluster_address(r, host_of(service->address))) {
        service->origin = REG_ORIGIN_CLUSTER;
    } else {
        call->operation = &node_bound_registration;
    }
    client_address_rewrite_checks(r, service, checks, *n_checks, &advice);
    authorize_bind_aliases(r, checks, *n_checks);

    registration->flags = registration_flags(r, service);
    registration->id = service->id;
    registration->checks = checks;
    if (advice.text[0] != '\0') {
        registration->advice = memcpy(api_alloc(r, sizeof advice), &advice, sizeof advice);
    }
    return true;
}

/* Discards the decisions of the previous attempt, and directs the command to this agent's node. */
static void registration_reset(struct api_req *r, struct registration *registration)
{
    struct reg_register *command = &registration->command;
    *command = (struct reg_register){.flags = registration->flags,
                                     .service = command->service,
                                     .checks = registration->checks,
                                     .n_checks = command->n_checks};
    command->service.id = registration->id;
    if (feature_upgrade_is_pending(reg_reader_feature_version(r->reader))) {
        /* Before FEATURE_URL_ADDRESSES, some servers would not find the host in a URL. */
        command->service.address = host_of(command->service.address);
    }
    if (identity_is_unique(r, &command->service)) {
        command->flags |= REG_REG_UNIQUE_ID;
    }
    handler_to_own_node(r, command);
    registration->parts = 0;
}

/* A server that has just returned is still listed as failed. An instance that moved there would be
 * unhealthy until the leader updates serfHealth, so it stays on its owning server. */
static void registration_avoid_failed_node(struct api_req *r, struct reg_register *command)
{
    const struct reg_service *service = &command->service;
    struct reg_check liveness;
    struct reg_service stored;
    if (reg_check_find(r->reader, command->node.name, SLICE_LIT("serfHealth"), &liveness) &&
        reg_status_of(liveness.status) == REG_CRITICAL &&
        (reg_owned_find_at(r->reader, service->address, service->id, NULL, &stored) ||
         (reg_owned_find(r->reader, service->id, NULL, &stored) &&
          reg_owned_same(&stored, service)))) {
        command->node.name = api_copy(r, stored.node);
    }
}

/* Selects the node and the IDs of @command, and adds the warnings that depend on the catalog. */
static void registration_place(struct api_req *r,
                               struct reg_register *command,
                               struct advice *advice)
{
    reg_read_begin(r->reader);
    if (command->service.origin == REG_ORIGIN_CLUSTER) {
        registration_avoid_failed_node(r, command);
        shared_ids_assign(r, command, advice);
    }
    identity_advise_endpoint(r, &command->service, command->checks, command->n_checks, advice);
    reg_read_end(r->reader);
}

/* Adds the warnings that depend only on the definition. */
static void registration_review(struct api_req *r,
                                const struct reg_register *command,
                                struct advice *advice)
{
    const struct reg_service *service = &command->service;
    handler_tell_route_errors(r, service);
    handler_advise_on(advice, command);
    for (unsigned i = 0; service->origin == REG_ORIGIN_CLUSTER && i < command->n_checks; i++) {
        advise_far_target(advice, &command->checks[i], service, handler_node(r));
    }
}

static void on_service_registered(struct api_req *r, int status, const struct reg_result *result)
{
    const struct target_call *call = r->user;
    struct registration *registration = call->state;
    const bool succeeded = status == 0 && result->status == 0;
    if (succeeded && !result->ok && ++registration->parts < REGISTRATION_PARTS_MAX) {
        handler_register(r, &registration->command, on_service_registered);
        return;
    }
    if (succeeded) {
        route_warning_set(r, registration->command.service.name, result->index);
    }
    if (succeeded && registration->replaced.len > 0) {
        identity_log_replacement(&registration->command.service, registration->replaced);
    }
    /* After E_BUSY, another host has registered one of the IDs since they were selected. */
    if (status != 0 || result->status != E_BUSY || !target_retry(r)) {
        handler_on_empty(r, status, result);
    }
}

static void registration_act(struct api_req *r, struct target_call *call)
{
    if (r->has_passed_barrier && handler_refuse_duplicate_name(r)) {
        return; /* the parser has checked an older state */
    }
    struct registration *registration = call->state;
    struct reg_register *command = &registration->command;
    struct advice advice = {.reap_min_ns = r->server->reap_min_ns};
    if (target_fetch_aliased_nodes(r, registration->checks, command->n_checks)) {
        return;
    }
    if (registration->advice != NULL) {
        advice = *registration->advice;
    }
    registration_reset(r, registration);
    registration_place(r, command, &advice);
    if (!authorize_change(r, authorize_agent_register(r, command)) ||
        !authorize_change(r, identity_authorize_ids(r, command, &registration->replaced))) {
        return;
    }
    if (!registration->is_reviewed) { /* the headers of the first attempt remain in the response */
        registration->is_reviewed = true;
        registration_review(r, command, &advice);
    }
    /* The servers may still reject the registration of a client agent. */
    api_log_as(r, r->server->client != NULL ? "Saved service" : "Synced service", "service",
               command->service.id);
    handler_tell_advice(r, &advice);
    handler_register(r, command, on_service_registered);
}

const struct target_operation agent_service_register = {
    .kind = TARGET_NONE,
    .freshness = FRESH_BEFORE,
    .state_size = sizeof(struct registration),
    .parse = registration_parse,
    .act = registration_act,
};

/* ---- Deregistration ---- */

struct deregistration {
    const struct identity_removal *foreign; /* not NULL: a success is logged with a warning */
};

static void on_service_deregistered(struct api_req *r, int status, const struct reg_result *result)
{
    const struct target_call *call = r->user;
    const struct deregistration *deregistration = call->state;
    if (status == 0 && result->status == 0 && result->ok && deregistration->foreign != NULL) {
        identity_warn_of_removal(deregistration->foreign);
    }
    target_on_deregistered(r, status, result);
}

static void deregistration_act(struct api_req *r, struct target_call *call)
{
    struct deregistration *deregistration = call->state;
    const struct target *target = &call->target;
    const struct reg_deregister command = {.node = target->node, .service_id = target->id};
    deregistration->foreign = identity_foreign_removal(r, target->node, target->id);
    api_log_as(r, "Deregistered service", "service", target->id);
    handler_deregister(r, &command, on_service_deregistered);
}

const struct target_operation agent_service_deregister = {
    .kind = TARGET_SERVICE,
    .freshness = FRESH_BEFORE,
    .rejects_ambiguous = true,
    .state_size = sizeof(struct deregistration),
    .act = deregistration_act,
};
