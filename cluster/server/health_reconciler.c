/* Each write compares the store with the tracker's goal, so it can be repeated after any error. */
#include "cluster/server/health_reconciler.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/log/log.h"
#include "cluster/server/membership_catalog.h"

enum { STEP_WRITES_MAX = 1024, PAUSE_MS = 100 };

struct health_proposal {
    struct reg_proposal proposal;
    struct list link;
    struct health_reconciler *reconciler;
    struct tracked_agent *agent; /* NULL after its tracker was detached */
    struct slice node;           /* owned by @agent */
    const char *message;         /* logged when the command has changed the catalog */
    char details[2 * REG_MEMBER_ADDRESS_MAX + 16]; /* further fields of the message */
    enum log_level level;
    bool preliminary; /* another command follows */
};

/* The planning functions append a command to @job, or return the outcome if none is needed. */

static enum tracker_outcome health_plan_passing(struct reg_reader *rd,
                                                const struct member_claim *claim,
                                                struct health_proposal *job,
                                                struct errmsg *why)
{
    struct reg_node stored;
    struct reg_member member;
    /* Only the leader compares these fields, because the previous release stores no secret. */
    if (claim_is_registered(rd, claim) && reg_node_find(rd, claim->node.name, &stored) &&
        reg_member_read(rd, &stored, &member) &&
        member.settings.feature_version == claim->settings.feature_version &&
        slice_eq(member.settings.secret_hash, claim->settings.secret_hash) &&
        slice_eq(member.settings.release, claim->settings.release)) {
        return TRACKER_WRITTEN;
    }
    if (claim_check_servers(rd, NULL, claim, why) != 0) {
        return TRACKER_REJECTED;
    }
    if (reg_node_find(rd, claim->node.name, &stored) && stored.id.len > 0 &&
        !slice_ieq(stored.id, claim->node.id) && reg_node_is_client_agent(rd, stored.name)) {
        /* The new CreateIndex tells the previous agent, if it returns, that its entries are lost.
         */
        reg_command_deregister(&job->proposal.cmd, &(struct reg_deregister){.node = stored.name});
        job->message = "Removed a failed client agent, because another agent has its name";
        job->preliminary = true;
    } else {
        claim_encode_registration(rd, claim, &job->proposal.cmd);
        job->message = "Registered a client agent";
        if (reg_node_find(rd, claim->node.name, &stored) &&
            !slice_eq(stored.address, claim->node.address)) {
            job->message = "Registered a client agent at another address";
            job->level = LOG_LEVEL_WARN;
            (void)snprintf(job->details, sizeof job->details, " old=%.*s new=%.*s",
                           SLICE_ARGS(stored.address),
                           SLICE_ARGS(claim->node.address)); /* may be cut */
        }
    }
    return TRACKER_WRITTEN;
}

static enum tracker_outcome health_plan_critical(struct reg_reader *rd, struct health_proposal *job)
{
    struct reg_check stored;
    if (!reg_node_is_client_agent(rd, job->node) ||
        !reg_check_find(rd, job->node, SLICE_LIT(REG_SERF_HEALTH), &stored)) {
        return TRACKER_ABSENT;
    }
    const struct reg_check_status critical = {.node = job->node,
                                              .check_id = stored.check_id,
                                              .status = SLICE_LIT("critical"),
                                              .output = SLICE_LIT(REG_SERF_FAILED_OUTPUT),
                                              .create_index = stored.create_index};
    if (!slice_eq(stored.status, critical.status) || !slice_eq(stored.output, critical.output)) {
        reg_command_check_status(&job->proposal.cmd, &critical);
        job->message = "A client agent has failed";
        job->level = LOG_LEVEL_WARN;
    }
    return TRACKER_WRITTEN;
}

static enum tracker_outcome health_plan_removal(struct health_reconciler *reconciler,
                                                bool listed,
                                                struct health_proposal *job,
                                                uint64_t now_ms)
{
    struct reg_node stored;
    struct member_departure departure = {.listed = listed};
    if (reg_node_find(reconciler->reader, job->node, &stored) &&
        reg_member_read(reconciler->reader, &stored, &departure.member)) {
        /* Readers ignore the departure while the node exists. */
        departures_add(reconciler->departures, &departure, now_ms);
        reg_command_deregister(&job->proposal.cmd, &(struct reg_deregister){.node = job->node});
        job->message = listed ? "A client agent has left" : "Removed a client agent";
    }
    return TRACKER_WRITTEN;
}

static void health_finish(struct health_proposal *job)
{
    const struct reg_proposal *proposal = &job->proposal;
    enum tracker_outcome outcome = job->preliminary ? TRACKER_RETRY : TRACKER_WRITTEN;
    if (proposal->status == 0 && proposal->result.status == E_EXISTS) {
        outcome = TRACKER_REJECTED;
    } else if (proposal->status != 0 || proposal->result.status != 0) {
        outcome = TRACKER_RETRY;
        job->reconciler->failed = true;
    } else if (proposal->result.changed) {
        LOG_IF(job->level, "members", "%s: node=%.*s%s", job->message, SLICE_ARGS(job->node),
               job->details);
    }
    tracker_written(job->reconciler->tracker, job->agent, outcome, proposal->result.text);
}

static void on_health_proposed(struct reg_reply *reply)
{
    struct health_proposal *job = container_of(reply, struct health_proposal, proposal.reply);
    struct health_reconciler *reconciler = job->reconciler;
    if (job->agent != NULL) {
        health_finish(job);
    }
    list_remove(&job->link);
    reconciler->n_proposals--;
    buf_fini(&job->proposal.cmd);
    free(job);
    reconciler->wake(reconciler->arg);
}

/* Proposes a copy of @plan, which takes over its command. Returns false if that fails. */
static bool health_propose(struct health_reconciler *reconciler, const struct health_proposal *plan)
{
    struct health_proposal *job = buf_ok(&plan->proposal.cmd) ? malloc(sizeof *job) : NULL;
    if (job == NULL) {
        return false;
    }
    *job = *plan;
    job->proposal.reply = (struct reg_reply){.to = reconciler->replies, .done = on_health_proposed};
    job->proposal.term = reconciler->term;
    atomic_init(&job->proposal.perishable, true);
    list_init(&job->proposal.reply.link);
    if (reconciler->proposer->propose(reconciler->proposer, &job->proposal) != 0) {
        free(job);
        return false;
    }
    list_push(&reconciler->proposals, &job->link);
    reconciler->n_proposals++;
    return true;
}

static void health_write(struct health_reconciler *reconciler,
                         const struct tracker_write *write,
                         uint64_t now_ms)
{
    struct health_proposal plan = {.reconciler = reconciler,
                                   .agent = write->agent,
                                   .node = write->node,
                                   .level = LOG_LEVEL_INFO};
    struct errmsg why = {""};
    enum tracker_outcome outcome;
    if (write->goal == TRACKER_PASSING) {
        outcome = health_plan_passing(reconciler->reader, write->claim, &plan, &why);
    } else if (write->goal == TRACKER_CRITICAL) {
        outcome = health_plan_critical(reconciler->reader, &plan);
    } else {
        outcome = health_plan_removal(reconciler, write->listed, &plan, now_ms);
    }
    if (plan.message == NULL) {
        tracker_written(reconciler->tracker, write->agent, outcome, why.text);
    } else if (!health_propose(reconciler, &plan)) {
        buf_fini(&plan.proposal.cmd);
        reconciler->failed = true;
        tracker_written(reconciler->tracker, write->agent, TRACKER_RETRY, "");
    }
}

uint64_t health_reconciler_step(struct health_reconciler *reconciler, uint64_t now_ms)
{
    if (reconciler->failed) {
        reconciler->failed = false;
        reconciler->paused_ms = now_ms + PAUSE_MS;
    }
    if (now_ms < reconciler->paused_ms) {
        return reconciler->paused_ms;
    }
    struct tracker_write write;
    for (unsigned i = 0; i < STEP_WRITES_MAX && !reconciler->failed; i++) {
        if (reconciler->n_proposals == HEALTH_PROPOSALS_MAX ||
            !tracker_next_write(reconciler->tracker, &write)) {
            return UINT64_MAX;
        }
        reg_read_begin(reconciler->reader);
        health_write(reconciler, &write, now_ms);
        reg_read_end(reconciler->reader);
    }
    return now_ms;
}

void health_reconciler_init(struct health_reconciler *reconciler)
{
    list_init(&reconciler->proposals);
}

void health_reconciler_attach(struct health_reconciler *reconciler,
                              struct tracker *tracker,
                              uint64_t term)
{
    for (struct list *link = reconciler->proposals.next; link != &reconciler->proposals;
         link = link->next) {
        container_of(link, struct health_proposal, link)->agent = NULL;
    }
    reconciler->tracker = tracker;
    reconciler->term = term;
}

bool health_reconciler_is_idle(const struct health_reconciler *reconciler)
{
    return reconciler->n_proposals == 0;
}
