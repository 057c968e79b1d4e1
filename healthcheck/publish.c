/* Results become commands, which write them to the store.
 *
 *     hc_publish() ──► hc->want ──► hc_proposals_next() ──► the log ──► on_reply()
 *                         ▲                                                 │
 *                         └────────── there is a newer result ──────────────┘
 *
 * A check knows its newest result and what the store holds. It joins the list `want` when the two
 * differ in status, or when its output differs and is due. hc_proposals_next() makes proposals of
 * the list's members, HC_PROPOSALS_MAX at a time. While one is under way, newer results of the
 * check only replace each other: a check costs at most one command at a time.
 *
 * An output without a new status becomes due after half the update interval plus a random part of
 * it (Consul's local.State.UpdateCheck); at once when the check fails and the store has no reason
 * for it. Its text is kept until the store has it. When very many bytes wait to be written, further
 * outputs are cut, so that no client fills the memory with them. */
#include "healthcheck/core.h"

#include <assert.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/log/log.h"
#include "base/log/metrics.h"
#include "registry/catalog/restore_pending.h"

/* Beyond options.outputs_max each further output is cut to so many bytes. */
enum { CUT_TO = 256 };

const char *hc_status_text(enum reg_status s)
{
    switch (s) {
        case REG_PASSING:
            return "passing";
        case REG_WARNING:
            return "warning";
        case REG_CRITICAL:
        case REG_STATUS_OTHER: /* never found by a probe */
            break;
    }
    return "critical";
}

void hc_waiters_answer(struct list *waiters, int code)
{
    struct list *link;
    while ((link = list_pop(waiters)) != NULL) {
        struct reg_probe_req *req = container_of(link, struct reg_probe_req, reply.link);
        req->code = code;
        (void)queue_push_reply(req->reply.to, &req->reply.link); /* closed: the asker is gone */
    }
}

/* Does the store hold the newest result? */
static bool publish_is_stored(const struct hc_check *check)
{
    return !check->stored_unknown && check->status == check->stored_status &&
           check->output_hash == check->stored_output;
}

struct slice hc_output(struct hc_check *check)
{
    struct reg_check stored;
    return !check->has_output && reg_check_find(check->hc->reader, check->node, check->id, &stored)
               ? stored.output
               : buf_slice(&check->output);
}

void hc_output_drop(struct hc_check *check)
{
    check->hc->output_bytes -= check->output.cap;
    buf_fini(&check->output);
    check->has_output = false;
}

/* @output is the newest: keep its text, unless the store has it and no proposal is under way that
 * would write over it. */
static void output_keep(struct hc_check *check, struct slice output)
{
    hc_output_drop(check);
    if (!publish_is_stored(check) || check->proposal != NULL) {
        buf_add_slice(&check->output, output); /* without memory it is shown as empty */
        check->hc->output_bytes += check->output.cap;
        check->has_output = true;
    }
}

/* The check fails, and the store has no output that says why. */
static bool store_lacks_reason(const struct hc_check *check)
{
    return check->status != REG_PASSING &&
           (check->stored_output == hash64(0, slice_of(NULL, 0)) ||
            check->stored_output == hash64(0, SLICE_LIT(REG_PENDING_OUTPUT)));
}

/* Must the newest result be written now? */
static bool publish_is_due(const struct hc_check *check)
{
    if (!check->has_result) {
        return false;
    }
    bool alone = check->output_due || check->hc->options.update_interval_ns == 0 ||
                 store_lacks_reason(check);
    return check->stored_unknown || check->status != check->stored_status ||
           (alone && check->output_hash != check->stored_output);
}

/* Put @check on the list that hc_proposals_next() works off. */
static void publish_soon(struct hc_check *check)
{
    if (check->proposal == NULL && list_empty(&check->want) && !check->hc->stopping) {
        list_push(&check->hc->want, &check->want);
    }
}

static void on_flush(struct hc_timer *timer, uint64_t now_ns)
{
    (void)now_ns;
    struct hc_check *check = container_of(timer, struct hc_check, flush);
    check->output_due = true;
    if (publish_is_due(check)) {
        publish_soon(check);
        hc_proposals_next(check->hc);
    } else {
        check->output_due = false;
    }
}

/* Set the time from which the output is written even without a new status. */
static void output_flush_later(struct hc_check *check)
{
    uint64_t interval = (uint64_t)check->hc->options.update_interval_ns;
    uint64_t delay = interval / 2 + rng_below(&check->hc->loop.rng, interval);
    hc_timer_init(&check->flush, on_flush);
    hc_schedule_set(&check->hc->loop.schedule, &check->flush, hc_loop_now() + delay);
}

static void publish_log_change(const struct hc_check *check, enum reg_status from)
{
    log_info("agent", "Check status changed: check=%.*s service=%.*s from=%s to=%s",
             (int)check->id.len, check->id.p, (int)check->service_id.len,
             check->service_id.len == 0 ? "" : check->service_id.p, hc_status_text(from),
             hc_status_text(check->status));
}

void hc_publish(struct hc_check *check, enum reg_status status, struct slice output)
{
    if (status != REG_CRITICAL) {
        hc_reap_reset(check);
    } else {
        hc_reap_start(check);
    }
    if (check->proposal != NULL) { /* do not write an outdated status after a stall */
        atomic_store(&check->proposal->rp.perishable, check->proposal->status != status);
    }
    if (check->hc->options.discard_output) {
        output.len = 0;
    }
    if (check->hc->output_bytes > check->hc->options.outputs_max && output.len > CUT_TO) {
        output.len = CUT_TO;
    }
    const uint64_t hash = hash64(0, output);
    enum reg_status before = check->status;
    if (check->has_result && before == status && check->output_hash == hash) {
        return;
    }
    check->has_result = true;
    check->status = status;
    check->output_hash = hash;
    output_keep(check, output);
    if (before != status) {
        publish_log_change(check, before);
    }
    if (publish_is_due(check)) {
        publish_soon(check);
    } else if (!heap_is_set(&check->flush.node) && check->proposal == NULL &&
               hash != check->stored_output) {
        output_flush_later(check);
    }
}

void hc_stored(struct hc_check *check, enum reg_status status, struct slice output)
{
    check->stored_status = status;
    check->stored_output = hash64(0, output);
    if (!check->has_result) {
        check->status = status;
        if (status != REG_CRITICAL) {
            hc_reap_reset(check);
        }
    }
    if (!check->has_output) { /* the store had our output, even if somebody wrote over it since */
        check->output_hash = check->stored_output;
    }
    if (!check->has_output || publish_is_stored(check)) {
        output_keep(check, output);
    }
    if (publish_is_due(check)) {
        publish_soon(check); /* somebody else wrote another status: ours goes over it */
    }
}

bool hc_publish_wait(struct hc_check *check, struct reg_probe_req *req)
{
    const struct hc_proposal *proposal = check->proposal;
    bool outputs_count = check->hc->options.update_interval_ns == 0;
    if (proposal != NULL && proposal->status == check->status &&
        (!outputs_count || proposal->output == check->output_hash)) {
        list_push(&check->proposal->waiters, &req->reply.link);
        return true;
    }
    /* The proposal under way carries an older result: wait for the next one. */
    if (proposal != NULL || publish_is_due(check)) {
        list_push(&check->waiters, &req->reply.link);
        return true;
    }
    return false;
}

/* ---- proposals ---- */

static void proposal_free(struct hc_proposal *proposal)
{
    assert(list_empty(&proposal->waiters));
    list_remove(&proposal->link);
    buf_fini(&proposal->rp.cmd);
    free(proposal);
}

static void publish_back_off(struct hc *hc, uint64_t ns)
{
    if (!hc->stopping) {
        hc->backing_off = true;
        hc_schedule_set(&hc->loop.schedule, &hc->retry, hc_loop_now() + ns);
    }
}

void hc_on_retry(struct hc_timer *timer, uint64_t now_ns)
{
    (void)now_ns;
    struct hc *hc = container_of(timer, struct hc, retry);
    hc->backing_off = false;
    hc_proposals_next(hc);
}

/* The command was applied: note what the store holds now. */
static void proposal_applied(struct hc_check *check, const struct hc_proposal *proposal)
{
    const struct reg_result *result = &proposal->rp.result;
    log_debug("agent", "Check status published: node=%.*s check=%.*s status=%s index=%llu",
              (int)check->node.len, check->node.p, (int)check->id.len, check->id.p,
              hc_status_text(proposal->status), (unsigned long long)result->index);
    if (result->index <= check->modify_index) {
        return; /* the store has been read since, and that told more */
    }
    check->stored_status = proposal->status;
    check->stored_output = proposal->output;
    if (check->external && result->changed) {
        check->modify_index = result->index; /* the next command must find the record so */
    }
    if (publish_is_stored(check)) {
        hc_output_drop(check);
    }
}

/* The store no longer has the check, or has another record of it (external checks). Read the store
 * again: that drops the check, or tells what the store holds now, and our result is proposed over
 * that. */
static void proposal_refused(struct hc_check *check, const struct hc_proposal *proposal)
{
    check->stored_status = proposal->status;
    check->stored_output = proposal->output;
    if (check->external) {
        check->modify_index = 0;
        hc_external_touched(check->hc);
    } else {
        hc_touched(check->hc);
    }
}

/* The reply has come, and @check still exists: see what is to be written next. */
static void proposal_settle(struct hc_check *check, const struct hc_proposal *proposal, int code)
{
    assert(check->proposal == proposal);
    check->proposal = NULL;
    if (proposal->rp.status == 0 || proposal->rp.status == E_UNKNOWN) {
        check->stored_unknown = proposal->rp.status == E_UNKNOWN;
    }
    if (proposal->rp.status == 0 && code == 0) {
        proposal_applied(check, proposal);
        hc_status_applied(check->hc, proposal->rp.result.index);
    } else if (proposal->rp.status == 0) {
        proposal_refused(check, proposal);
    }
    if (publish_is_due(check)) {
        publish_soon(check);
        return;
    }
    hc_waiters_answer(&check->waiters, code); /* the result is again what the store holds */
    if (check->has_result && !heap_is_set(&check->flush.node) &&
        check->output_hash != check->stored_output) {
        output_flush_later(check);
    }
}

static void on_reply(struct reg_reply *reply)
{
    struct reg_proposal *rp = container_of(reply, struct reg_proposal, reply);
    struct hc_proposal *proposal = container_of(rp, struct hc_proposal, rp);
    struct hc *hc = proposal->hc;
    int code = rp->status != 0 ? rp->status : rp->result.status;
    assert(hc->n_proposals > 0);
    hc->n_proposals--;
    if (rp->status != 0 && !hc->stopping) {
        log_warn("agent", "Cannot write check statuses, will retry: error=%s",
                 err_text(rp->status));
        publish_back_off(hc, HC_RETRY_NS);
    }
    metrics_count(proposal->metric, code == 0 ? 1 : 0);
    hc_waiters_answer(&proposal->waiters, code);
    if (proposal->check != NULL) {
        proposal_settle(proposal->check, proposal, code);
    }
    proposal_free(proposal);
    hc_proposals_next(hc);
}

/* Hand the command in @proposal->rp.cmd to the proposer. Returns its answer; after an error
 * @proposal is freed. */
static int proposal_submit(struct hc *hc, struct hc_proposal *proposal)
{
    proposal->rp.reply = (struct reg_reply){.to = &hc->replies, .done = on_reply};
    list_init(&proposal->rp.reply.link);
    proposal->rp.status = 0;
    list_push(&hc->proposals, &proposal->link);
    int rc = buf_ok(&proposal->rp.cmd)
                 ? hc->options.proposer->propose(hc->options.proposer, &proposal->rp)
                 : E_NOMEM;
    if (rc == 0) {
        hc->n_proposals++;
    } else {
        proposal_free(proposal);
    }
    return rc;
}

static struct hc_proposal *proposal_new(struct hc *hc)
{
    struct hc_proposal *proposal = calloc(1, sizeof *proposal);
    if (proposal != NULL) {
        proposal->hc = hc;
        list_init(&proposal->waiters);
        list_init(&proposal->link);
    }
    return proposal;
}

/* A result that a program reported is its change, as history tells it; any other is the cluster's
 * own. A server that cannot read that may lead this cluster. */
static void proposal_sign(const struct hc_check *check, struct buf *cmd)
{
    if (list_empty(&check->waiters) ||
        reg_feature_version(check->hc->options.store) < FEATURE_HISTORY) {
        return;
    }
    struct reg_reply *newest = container_of(check->waiters.prev, struct reg_reply, link);
    const struct reg_author *by = &container_of(newest, struct reg_probe_req, reply)->by;
    if (by->server.len > 0) { /* an older server does not tell */
        reg_command_sign(cmd, by);
    }
}

/* Propose the newest result of @check. If the proposer accepts it, the TTL updates that wait go
 * with it. */
static int proposal_of_check(struct hc_check *check)
{
    struct hc *hc = check->hc;
    assert(check->proposal == NULL); /* one at a time */
    struct hc_proposal *proposal = proposal_new(hc);
    if (proposal == NULL) {
        return E_NOMEM;
    }
    proposal->check = check;
    proposal->status = check->status;
    proposal->output = check->output_hash;
    const struct reg_check_status cmd = {
        .node = check->node,
        .check_id = check->id,
        .status = slice_str(hc_status_text(check->status)),
        .output = buf_slice(&check->output),
        .create_index = check->create_index,
        .modify_index = check->external ? check->modify_index : 0,
    };
    reg_command_check_status(&proposal->rp.cmd, &cmd);
    proposal_sign(check, &proposal->rp.cmd);
    int rc = proposal_submit(hc, proposal);
    if (rc == 0) {
        metrics_count(hc->metrics.changes, check->status != check->stored_status ? 1 : 0);
        check->proposal = proposal;
        check->output_due = false;
        list_splice(&proposal->waiters, &check->waiters);
        hc_schedule_clear(&hc->loop.schedule, &check->flush);
    }
    return rc;
}

void hc_proposals_next(struct hc *hc)
{
    while (!list_empty(&hc->want) && hc->n_proposals < HC_PROPOSALS_MAX && !hc->backing_off &&
           !hc->stopping) {
        struct hc_check *check = container_of(hc->want.next, struct hc_check, want);
        if (!publish_is_due(check)) { /* its result is again what the store holds */
            list_remove(&check->want);
            hc_waiters_answer(&check->waiters, 0);
            continue;
        }
        int rc = proposal_of_check(check);
        if (rc == E_FULL || rc == E_NOMEM) {
            publish_back_off(hc, HC_RETRY_FULL_NS);
            return;
        }
        list_remove(&check->want);
        if (rc != 0) { /* shutting down, or a command that nobody will ever take */
            log_warn("agent", "Cannot write a check status: check=%.*s error=%s",
                     (int)check->id.len, check->id.p, err_text(rc));
            hc_waiters_answer(&check->waiters, rc);
        }
    }
}

/* ---- sessions that ran out ---- */

void hc_end_session(struct hc *hc, struct slice id)
{
    struct hc_proposal *proposal = hc->n_proposals < HC_PROPOSALS_MAX ? proposal_new(hc) : NULL;
    if (proposal == NULL) {
        return; /* the lease asks again */
    }
    const struct reg_session_op cmd = {.verb = REG_SESSION_DESTROY, .session.id = id};
    reg_command_session(&proposal->rp.cmd, &cmd);
    proposal->rp.term = hc->leases_term;
    (void)proposal_submit(hc, proposal); /* likewise */
}

/* ---- other decisions of this server ---- */

bool hc_propose(struct hc *hc, struct buf *command, uint64_t term, unsigned metric)
{
    const bool may = term != 0 && hc->n_proposals < HC_PROPOSALS_MAX;
    struct hc_proposal *proposal = may ? proposal_new(hc) : NULL;
    if (proposal == NULL) {
        buf_fini(command);
        return false;
    }
    proposal->metric = metric;
    proposal->rp.cmd = *command;
    *command = (struct buf)BUF_INIT;
    proposal->rp.term = term;
    atomic_store(&proposal->rp.perishable, true);
    return proposal_submit(hc, proposal) == 0;
}

bool hc_is_quiet(const struct hc *hc)
{
    return hc->n_proposals == 0 && hc->n_running == 0 && hc->n_rounds == 0 &&
           hc->n_alias_fetches == 0;
}
