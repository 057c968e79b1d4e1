/* The commands that the probe thread has proposed: their limit, and the pause after a failure.
 *
 * Probe thread only. The proposer owns a proposal until its reply, so the thread runs until
 * n_pending is 0. */
#ifndef HEALTHCHECK_PROPOSALS_H_
#define HEALTHCHECK_PROPOSALS_H_

#include "healthcheck/probes/schedule.h"
#include "registry/port.h"

enum { HC_PROPOSALS_MAX = 4096 };

struct hc_proposals {
    unsigned n_pending;
    /* Private. */
    struct reg_proposer *proposer;
    struct queue *replies;
    struct hc_schedule *schedule;
    void (*on_capacity)(struct hc_proposals *proposals);
    struct hc_timer pause;
    bool is_stopped;
};

/* The caller embeds this, zeroed, and sets request.cmd and done. */
struct hc_proposal {
    struct reg_proposal request;
    /* @code is the error of the proposer, or else the result of the command. The callback frees the
     * command and the proposal. */
    void (*done)(struct hc_proposal *proposal, int code);
    struct hc_proposals *owner; /* private */
};

/* A command that this server has decided on by itself. */
struct hc_decision {
    struct buf command;
    uint64_t term;       /* only the leader of this term accepts it */
    bool survives_stall; /* otherwise it is refused after a stall */
    unsigned metric;     /* counts it when it is applied; may be 0 */
    /* May be NULL. Receives @subject and the outcome: @code as in struct hc_proposal, and whether
     * the command has found its target. It is not called if the decision was not proposed. */
    void (*on_outcome)(struct slice subject, int code, bool has_effect);
    struct buf subject; /* text for a log line */
};

/* @on_capacity is called after each reply and each pause. */
void hc_proposals_init(struct hc_proposals *proposals,
                       struct reg_proposer *proposer,
                       struct queue *replies,
                       struct hc_schedule *schedule,
                       void (*on_capacity)(struct hc_proposals *proposals));
/* Ends the pause, and starts no further one. Replies still arrive. */
void hc_proposals_stop(struct hc_proposals *proposals);

/* Returns true if a status may be proposed now. */
bool hc_proposals_have_capacity(const struct hc_proposals *proposals);
/* Starts a short pause, because the proposer or the memory is full. */
void hc_proposals_pause(struct hc_proposals *proposals);

/* Returns 0, and done() is called later. Returns E_NOMEM or the proposer's error, and the caller
 * keeps @proposal. */
int hc_proposals_submit(struct hc_proposals *proposals, struct hc_proposal *proposal);
/* Proposes @decision, also during a pause, and frees its command and subject. Returns false if it
 * was not proposed. */
bool hc_proposals_decide(struct hc_proposals *proposals, struct hc_decision *decision);

#endif
