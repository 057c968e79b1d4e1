/* Forwards heartbeats to the server that has their timer: a session renewal to the leader, and the
 * report of a TTL check to the server that runs the check (registry/catalog/owned.h).
 *
 * The confirmation of an instance's process is sent as a report without a status.
 *
 * Repeating a heartbeat is harmless, so it is sent until it gets a result or its time is over. A
 * server without a lease (contact.h) refuses reports, because the leader may have moved the check.
 */
#include <stdlib.h>

#include "base/clock.h"
#include "base/codec.h"
#include "raft/core.h"

/* A server that does not know a check may only lag, so E_NOTFOUND is not final for this long. */
enum { LAG_MS = 200 };

struct renewal {
    struct list link; /* in repl->renewals, unless a call is in flight */
    struct reg_probe_req *req;
    enum call_kind kind;
    uint64_t started_ms;
    uint64_t retry_ms; /* the earliest time of the next call */
};

struct report {
    struct reg_probe_req *req;
};

FIELDS(report,
       BYTES(req->check_id),
       BYTES(req->status),
       BYTES(req->output),
       BYTES(req->by.accessor),
       BYTES(req->by.address),
       BYTES(req->by.server),
       OPTIONAL(m->req->has_owner || m->req->create_index != 0 || m->req->same_status,
                U64(req->create_index),
                BOOL(req->same_status),
                BOOL(req->has_owner),
                BYTES(req->owner)));

/* ---- Heartbeats for other servers ---- */

int renew_submit(struct reg_prober *self, struct reg_probe_req *req)
{
    struct repl *repl = container_of(self, struct repl, prober);
    const bool is_remote_check = (req->op == REG_PROBE_REQ_TTL || req->op == REG_PROBE_REQ_OWNER) &&
                                 req->node.len > 0 &&
                                 !slice_ieq(req->node, slice_str(repl->options.node_name));
    if (repl->peers == NULL || (!is_remote_check && req->op != REG_PROBE_REQ_RENEW)) {
        return repl->local_prober->submit(repl->local_prober, req);
    }
    req->submitted_ms = clock_mono_ms();
    return calls_submit(repl, QUEUE_RENEWALS, &req->reply);
}

void renew_start(struct repl *repl, struct reg_reply *reply)
{
    struct reg_probe_req *req = container_of(reply, struct reg_probe_req, reply);
    struct renewal *renewal = malloc(sizeof *renewal);
    if (renewal == NULL) {
        req->code = E_NOMEM;
        calls_reply(reply);
        return;
    }
    const uint64_t now_ms = core_now_ms(repl);
    *renewal = (struct renewal){.req = req,
                                .kind = req->op == REG_PROBE_REQ_RENEW ? CALL_RENEW : CALL_REPORT,
                                .started_ms = now_ms,
                                .retry_ms = req->delayed ? now_ms + CORE_BEAT_MS : 0};
    list_push(&repl->renewals, &renewal->link);
}

static void renew_finish(struct renewal *renewal, int code)
{
    renewal->req->code = code;
    calls_reply(&renewal->req->reply);
    free(renewal);
}

/* Keeps @renewal for a later step, or fails it if its time is over. */
static void renew_postpone(struct repl *repl, struct renewal *renewal)
{
    const bool is_report = renewal->kind != CALL_RENEW;
    const uint64_t limit_ms = is_report ? REPORT_TIMEOUT_MS : repl->options.hold_ms;
    if (core_now_ms(repl) >= renewal->started_ms + limit_ms) {
        renew_finish(renewal, is_report ? E_TIMEOUT : E_NOTLEADER);
    } else {
        list_push(&repl->renewals, &renewal->link);
    }
}

static bool renew_is_final(const struct repl *repl, const struct renewal *renewal, int code)
{
    if (code == E_NOTFOUND && renewal->kind != CALL_RENEW) {
        return core_now_ms(repl) >= renewal->started_ms + LAG_MS;
    }
    return code <= 0 && code != E_NOTLEADER && code != E_CANCELED && code != E_FULL;
}

static void on_renew_response(const struct outgoing_call *call, int status, struct slice body)
{
    struct repl *repl = call->repl;
    struct renewal *renewal = call->arg;
    struct rd in = rd_of(body);
    const int code = (int32_t)rd_u32(&in);
    if (status == 0 && rd_done(&in) && renew_is_final(repl, renewal, code)) {
        renew_finish(renewal, code);
    } else if (status == E_CANCELED && atomic_load(&repl->stopping)) {
        renew_finish(renewal, E_CANCELED); /* this server is stopping, not the target */
    } else {
        renewal->retry_ms = core_now_ms(repl) + CORE_BEAT_MS;
        renew_postpone(repl, renewal);
    }
}

/* Sends @renewal, or postpones it if it has no target yet. */
static void renew_send(struct repl *repl, struct renewal *renewal)
{
    struct reg_probe_req *req = renewal->req;
    const bool is_report = renewal->kind != CALL_RENEW;
    const struct outgoing_call call = {
        .kind = renewal->kind,
        .to = is_report ? relay_find(repl, req->node) : core_leader(repl),
        .done = on_renew_response,
        .arg = renewal};
    const bool is_due = call.to != 0 && core_now_ms(repl) >= renewal->retry_ms;
    struct buf body = BUF_INIT;
    if (is_due && is_report) {
        report_pack(&body, &(struct report){req});
    }
    if (is_due && buf_ok(&body)) {
        call_send(repl, call, is_report ? buf_slice(&body) : req->session);
    } else {
        renew_postpone(repl, renewal);
    }
    buf_fini(&body);
}

void renew_step(struct repl *repl)
{
    struct list renewals;
    list_init(&renewals);
    list_splice(&renewals, &repl->renewals);
    for (struct list *link; (link = list_pop(&renewals)) != NULL;) {
        struct renewal *renewal = container_of(link, struct renewal, link);
        const bool is_report = renewal->kind != CALL_RENEW;
        if (atomic_load(&repl->stopping)) {
            renew_finish(renewal, E_CANCELED);
        } else if (is_report && status_is_overdue(repl, renewal->req->submitted_ms)) {
            renew_finish(renewal, E_TIMEOUT); /* it could overwrite a newer report */
        } else if (is_report || !status_leads_with_store(repl)) {
            renew_send(repl, renewal);
        } else if (repl->local_prober->submit(repl->local_prober, renewal->req) == 0) {
            free(renewal); /* the prober replies */
        } else {
            renew_finish(renewal, E_FULL);
        }
    }
}

/* ---- Heartbeats from other servers ---- */

static void on_renewed(struct reg_reply *reply)
{
    struct incoming_call *call = container_of(reply, struct incoming_call, op.reply);
    buf_put_u32(&call->response, (uint32_t)call->op.renewal.code);
    call_respond(call, 0);
}

int renew_serve(struct repl *repl, struct incoming_call *call)
{
    const bool is_report = call->kind != CALL_RENEW;
    const bool is_entitled = is_report ? contact_has_lease(&repl->status.contact, core_now_ms(repl))
                                       : status_leads_with_store(repl);
    if (repl->local_prober == NULL || !is_entitled) {
        return E_NOTLEADER;
    }
    if (!call_prepare_reply(repl, call, on_renewed)) {
        return E_FULL;
    }
    struct reg_probe_req *req = &call->op.renewal;
    struct report report = {req};
    req->op = is_report ? REG_PROBE_REQ_TTL : REG_PROBE_REQ_RENEW;
    if (!is_report) {
        req->session = call->request;
    } else if (report_unpack_row(call->request, &report) != 0) {
        return E_PROTO;
    } else if (req->status.len == 0) {
        req->op = REG_PROBE_REQ_OWNER;
    }
    const int rc = repl->local_prober->submit(repl->local_prober, req);
    return rc == 0 ? CALL_DEFERRED : rc;
}
