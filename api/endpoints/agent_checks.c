/* What a TTL check reports goes to the prober, which owns the timers. */
#include "api/endpoints/authorize_catalog.h"
#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"

static void reply_unknown(struct api_req *r)
{
    api_reply_error(r, 404,
                    "Unknown check ID \"%.*s\". Ensure that the check ID is passed, not the check "
                    "name.",
                    (int)r->tail.len, r->tail.len == 0 ? "" : r->tail.p);
}

/* ---- TTL ----
 *
 * The owning server accepts a heartbeat without a write if its store already has that status. That
 * store may lag: a cluster-owned check can be replaced, moved or changed through any server. So an
 * accepted heartbeat is compared with the check after a read barrier, and repeated if it had no
 * effect. The barrier follows the delivery so that the TTL restarts without waiting for it.
 *
 * Before the barrier, the ID may lead to the wrong check, because hosts share IDs. Such a delivery
 * therefore has conditions, which the owning server tests: it reaches only the record that was
 * looked up, and it changes only the status of the caller's own check. */

/* Each attempt to reach the owning server takes a second. The leader moves the instances of an
 * unreachable server before these are used up. */
enum { REPORT_ATTEMPTS_MAX = 5 };

/* raft/ delays each repetition, so a lagging owning server has at least 5 s to catch up. */
enum { REPORT_REPEATS_MAX = 100 };

/* The check of a heartbeat, as this server's store has it. */
struct stored_check {
    uint64_t create_index;
    uint64_t modify_index;
    bool has_status; /* its status equals that of the heartbeat */
    bool node_bound;
};

/* What is reported; r->user. */
struct report {
    struct slice status;
    struct slice output;
    struct slice host; /* whose check it was taken for, and its id there */
    struct slice id;
    struct stored_check before; /* at the latest delivery */
    bool needs_barrier;         /* that delivery may have reached an outdated check */
    bool taken;
    unsigned repeats;  /* deliveries that were accepted without effect */
    unsigned timeouts; /* attempts that did not reach the owning server */
    bool changes;      /* the request has a trace ID and changes the status */
};

static void set_status(struct api_req *r);

static void reply_set(struct api_req *r, const struct report *report)
{
    if (report->changes) {
        api_log_change(r);
    }
    api_reply_empty(r);
}

static void on_set(struct api_req *r, struct reg_probe_req *q)
{
    static const struct reg_result none;
    struct report *report = r->user;
    const bool unreachable = q->code == E_TIMEOUT && q->node.len > 0;
    const bool gone =
        q->code == E_NOTFOUND || (unreachable && ++report->timeouts < REPORT_ATTEMPTS_MAX);
    report->taken = q->code == 0;
    /* The client of an abandoned heartbeat may have sent a newer one, so it is never repeated. */
    const bool may_repeat = !api_is_abandoned(r);
    if (report->taken) {
        if (!report->needs_barrier || !may_repeat) {
            reply_set(r, report);
        } else if (!r->is_other_host || !owned_try_fresh(r, set_status)) {
            api_await_fresh(r, false, set_status);
        }
    } else if (gone && may_repeat && owned_moved(r, set_status)) {
        return; /* it moved, or its host is lost and it soon will */
    } else if (q->code == E_NOTFOUND) {
        reply_unknown(r);
    } else if (unreachable) {
        api_reply_error(r, 503,
                        "Server \"%.*s\", which runs this check, is unreachable or has no leader; "
                        "try again or use another server",
                        (int)q->node.len, q->node.p);
    } else if (q->code == E_INVAL) {
        api_reply_error(r, 500, "CheckID \"%.*s\" does not have associated TTL", (int)r->tail.len,
                        r->tail.len == 0 ? "" : r->tail.p);
    } else {
        api_reply_proposal_error(r, q->code, &none);
    }
}

/* Reads the check @id on @host. All fields are zero if it has just been removed. */
static struct stored_check read_stored(struct api_req *r, struct slice host, struct slice id)
{
    const struct report *report = r->user;
    struct stored_check stored = {0};
    struct reg_check c;
    struct reg_service s;
    reg_read_begin(r->reader);
    const struct acl *as = reg_read_as(r->reader, NULL);
    if (reg_check_find(r->reader, host, id, &c)) {
        stored.create_index = c.create_index;
        stored.modify_index = c.modify_index;
        stored.has_status = slice_eq(c.status, report->status);
        stored.node_bound =
            !reg_service_find(r->reader, host, c.service_id, &s) || s.origin != REG_ORIGIN_CLUSTER;
    }
    (void)reg_read_as(r->reader, as); /* returns the NULL from above */
    reg_read_end(r->reader);
    return stored;
}

/* Returns true if the accepted @report needs no repetition, given the check after the barrier. */
static bool report_is_complete(const struct report *report, const struct stored_check *now)
{
    /* A repetition starts from a current store, so a later write is concurrent and may win. */
    const bool overwritten = report->repeats > 0 && now->modify_index > report->before.modify_index;
    return now->create_index == report->before.create_index && (now->has_status || overwritten);
}

static void set_status(struct api_req *r)
{
    struct report *report = r->user;
    struct slice host;
    struct slice service;
    struct slice id = r->tail;
    const bool passed_barrier = report->taken || r->repeats > 0;
    const bool fresh = !r->server->cluster_owned || passed_barrier || api_is_fresh(r);
    if (!authorize_agent_check(r, &id, &host, &service)) {
        return;
    }
    if (host.len == 0) {
        if (passed_barrier || !owned_not_found(r, set_status)) {
            reply_unknown(r);
        }
        return;
    }
    const bool local = slice_ieq(host, handler_node(r));
    const bool may_lag = !fresh || !local;
    const bool repeated = report->taken && slice_eq(host, report->host) && slice_eq(id, report->id);
    struct stored_check stored = {0};
    if (may_lag || repeated || api_has_trace_id(r)) {
        stored = read_stored(r, host, id);
    }
    if (repeated && report_is_complete(report, &stored)) {
        reply_set(r, report); /* it was the right one */
        return;
    }
    if (report->taken && ++report->repeats > REPORT_REPEATS_MAX) {
        api_reply_error(r, 503,
                        "Server \"%.*s\", which runs this check, lags behind the leader; try again",
                        (int)host.len, host.p);
        return;
    }
    report->taken = false;
    report->changes = api_has_trace_id(r) && !stored.has_status;
    const bool uncertain = !fresh && !stored.node_bound;
    if (uncertain && r->is_other_host && !stored.has_status && owned_moved(r, set_status)) {
        return;
    }
    struct reg_probe_req q = {.op = REG_PROBE_REQ_TTL,
                              .check_id = id,
                              .status = report->status,
                              .output = report->output,
                              .has_owner = r->acl != NULL,
                              .owner = service,
                              .create_index = uncertain ? stored.create_index : 0,
                              .same_status = uncertain && r->is_other_host,
                              .delayed = repeated};
    if (!local) {
        q.node = host;
    }
    report->host = host;
    report->id = id;
    report->before = stored;
    report->needs_barrier = may_lag && !stored.node_bound && !(fresh && stored.has_status);
    api_probe(r, &q, on_set);
}

static void report(struct api_req *r, struct slice status, struct slice output)
{
    struct report *said = api_alloc(r, sizeof *said);
    *said = (struct report){.status = status, .output = output};
    r->user = said;
    set_status(r);
}

static void set_with_note(struct api_req *r, struct slice status)
{
    struct slice note = {NULL, 0};
    (void)api_param(r, "note", &note); /* absent = empty */
    report(r, status, note);
}

void agent_check_pass(struct api_req *r)
{
    set_with_note(r, SLICE_LIT("passing"));
}

void agent_check_warn(struct api_req *r)
{
    set_with_note(r, SLICE_LIT("warning"));
}

void agent_check_fail(struct api_req *r)
{
    set_with_note(r, SLICE_LIT("critical"));
}

void agent_check_update(struct api_req *r)
{
    struct define_check_update d = {.status = {NULL, 0}};
    if (!handler_decode(r, &define_check_update_body, &d)) {
        return;
    }
    if (!slice_is(d.status, "passing") && !slice_is(d.status, "warning") &&
        !slice_is(d.status, "critical")) {
        api_reply_error(r, 400, "Invalid check status: '%.*s'",
                        d.status.len > 128 ? 128 : (int)d.status.len,
                        d.status.len == 0 ? "" : d.status.p);
        return;
    }
    report(r, d.status, d.output);
}
