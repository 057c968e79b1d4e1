#include "api/agent/target.h"

#include "api/endpoints/authorize_catalog.h"
#include "api/endpoints/ownership.h"
#include "registry/client_agent.h"

enum { ATTEMPTS_MAX = 9 }; /* an attempt that only waits for the read barrier counts too */

static void target_attempt(struct api_req *r);

/* ---- Resolve and authorize ---- */

static struct target target_copy(struct api_req *r, struct target stored)
{
    return (struct target){.match = stored.match,
                           .node = api_copy(r, stored.node),
                           .id = api_copy(r, stored.id),
                           .service = api_copy(r, stored.service)};
}

/* @candidates may be NULL; see resolver_find_service(). */
static struct target target_resolve(struct api_req *r,
                                    const struct target_call *call,
                                    enum target_kind kind,
                                    struct buf *candidates)
{
    struct resolver_caller caller = ownership_caller(r);
    caller.removes_check = call->operation->removes_check;
    struct target target = {.match = TARGET_MISSING};
    reg_read_begin(r->reader);
    if (kind == TARGET_SERVICE) {
        struct reg_service s;
        const enum target_match match =
            resolver_find_service(r->reader, &caller, call->id, &s, candidates);
        if (match != TARGET_MISSING) {
            target = target_copy(r, (struct target){match, s.node, s.id, s.name});
        }
    } else {
        struct reg_check c;
        const enum target_match match = resolver_find_check(r->reader, &caller, call->id, &c);
        if (match != TARGET_MISSING) {
            target = target_copy(r, (struct target){match, c.node, c.check_id, c.service_name});
        }
    }
    reg_read_end(r->reader);
    return target;
}

/* Returns NULL if the caller may write @target, and otherwise the denial. */
static const char *target_denial(struct api_req *r, const struct target *target)
{
    return target->service.len > 0 ? api_denial_stored(r, ACL_SERVICE, target->service, ACL_WRITE)
                                   : api_denial_stored(r, ACL_NODE, target->node, ACL_WRITE);
}

bool target_select(struct api_req *r, struct target_call *call, enum target_kind kind)
{
    struct buf *candidates = call->operation->rejects_ambiguous ? api_buf(r) : NULL;
    call->target = target_resolve(r, call, kind, candidates);
    if (call->target.match == TARGET_MISSING) {
        return true;
    }
    if (!authorize_change(r, target_denial(r, &call->target))) {
        return false;
    }
    if (candidates != NULL && call->target.match == TARGET_AMBIGUOUS) {
        api_reply_error(
            r, 409, "Several hosts have a service with the ID \"%.*s\". Use one of these IDs: %.*s",
            (int)call->id.len, call->id.p, (int)candidates->len, candidates->p);
        return false;
    }
    return true;
}

/* ---- The steps of an attempt ---- */

/* Returns true if a client agent is to wait for its servers. It also works without them. */
static bool target_awaits_servers(const struct api_req *r, const struct target_operation *operation)
{
    struct reg_client *client = r->server->client;
    return operation->freshness == FRESH_BEFORE_ALSO_ON_CLIENT && client != NULL &&
           !r->has_passed_barrier && client->status(client).connected;
}

void target_resume(struct api_req *r)
{
    struct target_call *call = r->user;
    const struct target_operation *operation = call->operation;
    call->may_lag = ownership_may_lag(r); /* the store may catch up after the lookup */
    if (call->may_lag && operation->freshness != FRESH_IF_MISSING) {
        ownership_await_barrier(r, target_attempt);
        return;
    }
    if (target_awaits_servers(r, operation)) {
        ownership_try_barrier(r, target_attempt);
        return;
    }
    if (operation->kind != TARGET_NONE && !target_select(r, call, operation->kind)) {
        return;
    }
    if (operation->kind == TARGET_NONE || call->target.match != TARGET_MISSING) {
        operation->act(r, call);
    } else if (call->may_lag) {
        ownership_await_barrier(r, target_attempt);
    } else if (operation->act_if_missing != NULL) {
        operation->act_if_missing(r, call);
    } else {
        target_reply_missing(r, call);
    }
}

static void target_attempt(struct api_req *r)
{
    struct target_call *call = r->user;
    call->attempts++;
    target_resume(r);
}

bool target_fetch_aliased_nodes(struct api_req *r, const struct reg_check *checks, unsigned n)
{
    struct target_call *call = r->user;
    while (r->acl != NULL && call->n_prepared < n) {
        const struct reg_probe *probe = &checks[call->n_prepared++].probe;
        /* A caller that may not read the node must not fill the cache. */
        if (probe->kind == REG_PROBE_ALIAS && probe->alias_node.len > 0 && probe->target.len > 0 &&
            acl_may(r->acl, ACL_NODE, probe->alias_node, ACL_READ) &&
            api_fetch_node(r, probe->alias_node, target_resume)) {
            return true;
        }
    }
    return false;
}

void target_set_id(struct target_call *call, struct slice id)
{
    call->id = id;
    call->attempts = 1;
}

void target_serve(struct api_req *r)
{
    const struct target_operation *operation = r->endpoint->operation;
    struct target_call *call = api_alloc(r, sizeof *call);
    call->operation = operation;
    call->state = api_alloc(r, operation->state_size);
    target_set_id(call, r->tail);
    r->user = call;
    if (operation->parse == NULL || operation->parse(r, call)) {
        target_resume(r);
    }
}

bool target_retry(struct api_req *r)
{
    const struct target_call *call = r->user;
    if (!r->server->cluster_owned || call->attempts >= ATTEMPTS_MAX) {
        return false;
    }
    ownership_await_barrier(r, target_attempt);
    return true;
}

/* ---- Responses ---- */

void target_reply_missing(struct api_req *r, struct target_call *call)
{
    const char *noun = call->operation->kind == TARGET_CHECK ? "check" : "service";
    api_reply_error(r, 404,
                    "Unknown %s ID \"%.*s\". Ensure that the %s ID is passed, not the %s name.",
                    noun, (int)call->id.len, call->id.len == 0 ? "" : call->id.p, noun, noun);
}

void target_on_deregistered(struct api_req *r, int status, const struct reg_result *result)
{
    const bool found_nothing = status == 0 && result->status == 0 && !result->ok;
    if (!found_nothing || !target_retry(r)) {
        handler_on_empty(r, status, result);
    }
}
