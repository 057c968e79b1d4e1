/* Heartbeats of TTL checks: PUT /v1/agent/check/{pass,warn,fail,update}/.
 *
 * The owning server accepts a heartbeat without a write if its store already has that status. That
 * store may lag: a cluster-owned check can be replaced, moved or changed through any server. So an
 * accepted heartbeat is compared with the check after a read barrier, and repeated if it had no
 * effect. The barrier follows the delivery so that the TTL restarts without waiting for it.
 *
 * Before the barrier, the ID may lead to the wrong check, because hosts share IDs. Such a delivery
 * therefore has conditions, which the owning server tests: it reaches only the record that was
 * looked up, and it changes only the status of the caller's own check. */
#include "api/agent/target.h"
#include "api/endpoints/common.h"
#include "api/endpoints/ownership.h"

/* Each attempt to reach the owning server takes a second. The leader moves the instances of an
 * unreachable server before these are used up. */
enum { HEARTBEAT_TIMEOUTS_MAX = 5 };

/* raft/ delays each repetition, so a lagging owning server has at least 5 s to catch up. */
enum { HEARTBEAT_REPEATS_MAX = 100 };

enum { SHOWN_STATUS_MAX = 128 }; /* bytes of an invalid status in the error message */

/* The check of a heartbeat, as this server's store has it. */
struct stored_check {
    uint64_t create_index;
    uint64_t modify_index;
    bool has_status; /* its status equals that of the heartbeat */
    bool is_node_bound;
};

struct delivery {
    struct slice node;
    struct slice check_id;
    struct stored_check before;
    bool needs_barrier; /* it may have reached an outdated check */
    bool is_logged;     /* the request has a trace ID and changes the status */
    bool is_accepted;
};

struct heartbeat {
    struct slice status;
    struct slice output;
    struct delivery latest;
    unsigned repeats;  /* deliveries that were accepted without effect */
    unsigned timeouts; /* deliveries that did not reach the owning server */
};

/* ---- The result of a delivery ---- */

static void heartbeat_reply(struct api_req *r, const struct heartbeat *heartbeat)
{
    if (heartbeat->latest.is_logged) {
        api_log_change(r);
    }
    api_reply_empty(r);
}

/* Verifies an accepted delivery after the read barrier, if it needs that. The client of an
 * abandoned heartbeat may have sent a newer one, so it is never repeated. */
static void heartbeat_verify(struct api_req *r, struct target_call *call)
{
    const struct heartbeat *heartbeat = call->state;
    if (!heartbeat->latest.needs_barrier || api_is_abandoned(r)) {
        heartbeat_reply(r, heartbeat);
    } else if (call->target.match != TARGET_OWN && call->attempts == 1 && !api_is_fresh(r)) {
        /* Without a leader, the local store verifies another host's check, but only once. */
        call->attempts++;
        ownership_try_barrier(r, target_resume);
    } else {
        ownership_await_barrier(r, target_resume);
    }
}

static void on_heartbeat_delivered(struct api_req *r, struct reg_probe_req *probe)
{
    static const struct reg_result no_result;
    struct target_call *call = r->user;
    struct heartbeat *heartbeat = call->state;
    if (probe->code == 0) {
        heartbeat->latest.is_accepted = true;
        heartbeat_verify(r, call);
        return;
    }
    const bool is_unreachable = probe->code == E_TIMEOUT && probe->node.len > 0;
    const bool may_have_moved = probe->code == E_NOTFOUND ||
                                (is_unreachable && ++heartbeat->timeouts < HEARTBEAT_TIMEOUTS_MAX);
    if (may_have_moved && !api_is_abandoned(r) && target_retry(r)) {
        return;
    }
    if (probe->code == E_NOTFOUND) {
        target_reply_missing(r, call);
    } else if (is_unreachable) {
        api_reply_error(r, 503,
                        "Server \"%.*s\", which runs this check, is unreachable or has no leader; "
                        "try again or use another server",
                        (int)probe->node.len, probe->node.p);
    } else if (probe->code == E_INVAL) {
        api_reply_error(r, 500, "CheckID \"%.*s\" does not have associated TTL", (int)call->id.len,
                        call->id.len == 0 ? "" : call->id.p);
    } else {
        api_reply_proposal_error(r, probe->code, &no_result);
    }
}

/* ---- Delivery ---- */

/* Reads the check @target. All fields are zero if it has just been removed. */
static struct stored_check heartbeat_read_check(struct api_req *r,
                                                const struct target *target,
                                                struct slice status)
{
    struct stored_check stored = {0};
    struct reg_check check;
    struct reg_service service;
    reg_read_begin(r->reader);
    if (reg_check_find(r->reader, target->node, target->id, &check)) {
        stored.create_index = check.create_index;
        stored.modify_index = check.modify_index;
        stored.has_status = slice_eq(check.status, status);
        stored.is_node_bound =
            !reg_service_find(r->reader, target->node, check.service_id, &service) ||
            service.origin != REG_ORIGIN_CLUSTER;
    }
    reg_read_end(r->reader);
    return stored;
}

/* Returns true if the accepted delivery needs no repetition, given the check after the barrier. */
static bool heartbeat_is_complete(const struct heartbeat *heartbeat, const struct stored_check *now)
{
    const struct stored_check *before = &heartbeat->latest.before;
    /* A repetition starts from a current store, so a later write is concurrent and may win. */
    const bool is_overwritten = heartbeat->repeats > 0 && now->modify_index > before->modify_index;
    return now->create_index == before->create_index && (now->has_status || is_overwritten);
}

/* Sends the heartbeat to the prober of the target's node. @is_repeated delays it. */
static void heartbeat_deliver(struct api_req *r,
                              struct target_call *call,
                              const struct stored_check *stored,
                              bool is_repeated)
{
    struct heartbeat *heartbeat = call->state;
    const struct target *target = &call->target;
    const bool is_local = slice_ieq(target->node, handler_node(r));
    const bool is_uncertain = call->may_lag && !stored->is_node_bound;
    const bool may_be_foreign = is_uncertain && target->match != TARGET_OWN;
    const bool owner_may_lag = !is_local && !stored->is_node_bound;
    heartbeat->latest =
        (struct delivery){.node = target->node,
                          .check_id = target->id,
                          .before = *stored,
                          .needs_barrier = is_uncertain || (owner_may_lag && !stored->has_status),
                          .is_logged = api_has_trace_id(r) && !stored->has_status};
    if (may_be_foreign && !stored->has_status && target_retry(r)) {
        return; /* only a current store can decide to change another host's check */
    }
    const struct reg_probe_req probe = {.op = REG_PROBE_REQ_TTL,
                                        .node = is_local ? slice_of(NULL, 0) : target->node,
                                        .check_id = target->id,
                                        .status = heartbeat->status,
                                        .output = heartbeat->output,
                                        .has_owner = r->acl != NULL,
                                        .owner = target->service,
                                        .create_index = is_uncertain ? stored->create_index : 0,
                                        .same_status = may_be_foreign,
                                        .delayed = is_repeated};
    api_probe(r, &probe, on_heartbeat_delivered);
}

/* Runs before the first delivery, after a move, and after the barrier that verifies a delivery. */
static void heartbeat_act(struct api_req *r, struct target_call *call)
{
    struct heartbeat *heartbeat = call->state;
    const struct target *target = &call->target;
    const struct delivery *latest = &heartbeat->latest;
    const bool is_repeated = latest->is_accepted && slice_eq(target->node, latest->node) &&
                             slice_eq(target->id, latest->check_id);
    /* The first delivery from a current store to its own prober needs no further lookup. */
    struct stored_check stored = {0};
    if (call->may_lag || !slice_ieq(target->node, handler_node(r)) || is_repeated ||
        api_has_trace_id(r)) {
        stored = heartbeat_read_check(r, target, heartbeat->status);
    }
    if (is_repeated && heartbeat_is_complete(heartbeat, &stored)) {
        heartbeat_reply(r, heartbeat);
    } else if (latest->is_accepted && ++heartbeat->repeats > HEARTBEAT_REPEATS_MAX) {
        api_reply_error(r, 503,
                        "Server \"%.*s\", which runs this check, lags behind the leader; try again",
                        (int)target->node.len, target->node.p);
    } else {
        heartbeat_deliver(r, call, &stored, is_repeated);
    }
}

/* ---- Endpoints ---- */

static bool heartbeat_parse_note(struct api_req *r, struct heartbeat *heartbeat, const char *status)
{
    heartbeat->status = slice_str(status);
    heartbeat->output = api_value(r, "note");
    return true;
}

static bool heartbeat_parse_pass(struct api_req *r, struct target_call *call)
{
    return heartbeat_parse_note(r, call->state, "passing");
}

static bool heartbeat_parse_warn(struct api_req *r, struct target_call *call)
{
    return heartbeat_parse_note(r, call->state, "warning");
}

static bool heartbeat_parse_fail(struct api_req *r, struct target_call *call)
{
    return heartbeat_parse_note(r, call->state, "critical");
}

static bool heartbeat_parse_update(struct api_req *r, struct target_call *call)
{
    struct heartbeat *heartbeat = call->state;
    struct define_check_update body = {.status = {NULL, 0}};
    if (!handler_decode(r, &define_check_update_body, &body)) {
        return false;
    }
    const struct slice status = body.status;
    if (!slice_is(status, "passing") && !slice_is(status, "warning") &&
        !slice_is(status, "critical")) {
        api_reply_error(r, 400, "Invalid check status: '%.*s'",
                        status.len > SHOWN_STATUS_MAX ? SHOWN_STATUS_MAX : (int)status.len,
                        status.len == 0 ? "" : status.p);
        return false;
    }
    heartbeat->status = status;
    heartbeat->output = body.output;
    return true;
}

#define HEARTBEAT_OPERATION(parse_)          \
    {.kind = TARGET_CHECK,                   \
     .freshness = FRESH_IF_MISSING,          \
     .state_size = sizeof(struct heartbeat), \
     .parse = (parse_),                      \
     .act = heartbeat_act}

const struct target_operation agent_check_pass = HEARTBEAT_OPERATION(heartbeat_parse_pass);
const struct target_operation agent_check_warn = HEARTBEAT_OPERATION(heartbeat_parse_warn);
const struct target_operation agent_check_fail = HEARTBEAT_OPERATION(heartbeat_parse_fail);
const struct target_operation agent_check_update = HEARTBEAT_OPERATION(heartbeat_parse_update);
