/* Statuses wait in their checks during a pause. Decisions do not wait: their callers repeat them.
 */
#include "healthcheck/proposals.h"

#include <assert.h>
#include <stdlib.h>

#include "base/log/log.h"
#include "base/log/metrics.h"
#include "healthcheck/probes/loop_uv.h"

#define PAUSE_AFTER_FAILURE_NS ((uint64_t)1000000000)
#define PAUSE_WHEN_FULL_NS ((uint64_t)50000000)

struct decision_proposal {
    struct hc_proposal proposal;
    unsigned metric;
    void (*on_outcome)(struct slice subject, int code, bool has_effect);
    struct buf subject;
};

static void on_pause_ended(struct hc_timer *timer, uint64_t now_ns)
{
    (void)now_ns;
    struct hc_proposals *proposals = container_of(timer, struct hc_proposals, pause);
    proposals->on_capacity(proposals);
}

void hc_proposals_init(struct hc_proposals *proposals,
                       struct reg_proposer *proposer,
                       struct queue *replies,
                       struct hc_schedule *schedule,
                       void (*on_capacity)(struct hc_proposals *proposals))
{
    *proposals = (struct hc_proposals){
        .proposer = proposer, .replies = replies, .schedule = schedule, .on_capacity = on_capacity};
    hc_timer_init(&proposals->pause, on_pause_ended);
}

void hc_proposals_stop(struct hc_proposals *proposals)
{
    proposals->is_stopped = true;
    hc_schedule_clear(proposals->schedule, &proposals->pause);
}

bool hc_proposals_have_capacity(const struct hc_proposals *proposals)
{
    return proposals->n_pending < HC_PROPOSALS_MAX && !heap_is_set(&proposals->pause.node);
}

void hc_proposals_pause(struct hc_proposals *proposals)
{
    hc_schedule_set(proposals->schedule, &proposals->pause, hc_loop_now() + PAUSE_WHEN_FULL_NS);
}

static void on_proposal_reply(struct reg_reply *reply)
{
    struct hc_proposal *proposal = container_of(reply, struct hc_proposal, request.reply);
    struct hc_proposals *proposals = proposal->owner;
    const int error = proposal->request.status;
    assert(proposals->n_pending > 0);
    proposals->n_pending--;
    if (error != 0 && !proposals->is_stopped) {
        log_warn("agent", "Cannot write check statuses, will retry: error=%s", err_text(error));
        hc_schedule_set(proposals->schedule, &proposals->pause,
                        hc_loop_now() + PAUSE_AFTER_FAILURE_NS);
    }
    proposal->done(proposal, error != 0 ? error : proposal->request.result.status);
    proposals->on_capacity(proposals);
}

int hc_proposals_submit(struct hc_proposals *proposals, struct hc_proposal *proposal)
{
    struct reg_proposal *request = &proposal->request;
    if (!buf_ok(&request->cmd)) {
        return E_NOMEM;
    }
    proposal->owner = proposals;
    request->reply = (struct reg_reply){.to = proposals->replies, .done = on_proposal_reply};
    list_init(&request->reply.link);
    const int rc = proposals->proposer->propose(proposals->proposer, request);
    proposals->n_pending += rc == 0 ? 1 : 0;
    return rc;
}

static void on_decision_done(struct hc_proposal *proposal, int code)
{
    struct decision_proposal *decided = container_of(proposal, struct decision_proposal, proposal);
    metrics_count(decided->metric, code == 0 ? 1 : 0);
    if (decided->on_outcome != NULL) {
        decided->on_outcome(buf_slice(&decided->subject), code,
                            code == 0 && proposal->request.result.ok);
    }
    buf_fini(&decided->subject);
    buf_fini(&proposal->request.cmd);
    free(decided);
}

bool hc_proposals_decide(struct hc_proposals *proposals, struct hc_decision *decision)
{
    const bool may_propose = decision->term != 0 && proposals->n_pending < HC_PROPOSALS_MAX;
    struct decision_proposal *decided = may_propose ? calloc(1, sizeof *decided) : NULL;
    if (decided == NULL) {
        buf_fini(&decision->command);
        buf_fini(&decision->subject);
        return false;
    }
    decided->metric = decision->metric;
    decided->on_outcome = decision->on_outcome;
    decided->subject = decision->subject;
    decided->proposal.done = on_decision_done;
    decided->proposal.request.cmd = decision->command;
    decided->proposal.request.term = decision->term;
    atomic_store(&decided->proposal.request.perishable, !decision->survives_stall);
    decision->command = decision->subject = (struct buf)BUF_INIT;
    const int rc = hc_proposals_submit(proposals, &decided->proposal);
    if (rc != 0) {
        decided->on_outcome = NULL;
        on_decision_done(&decided->proposal, rc);
    }
    return rc == 0;
}
