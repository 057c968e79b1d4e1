/* A round sends one probe query to all live servers in parallel and combines their results.
 *
 * The first success decides the round. A failure is confirmed when at least two servers have failed
 * and at most one server has given no result, because it is then impossible that two servers reach
 * the target. Probe thread only; for this folder only. */
#ifndef HEALTHCHECK_ROUND_H_
#define HEALTHCHECK_ROUND_H_

#include "healthcheck/remote.h"

/* How long the last server may take, beyond the expected time, when the others have failed. */
#define HC_ROUND_STRAGGLER_NS ((uint64_t)100000000)

struct hc_round;

struct hc_verdict {
    enum hc_outcome outcome;
    bool busy;                      /* a server was at its limit of probes */
    bool rejected;                  /* the target refused a server */
    struct slice server;            /* HC_OUTCOME_REACHED: the server that succeeded */
    struct hc_remote_result result; /* HC_OUTCOME_REACHED: its result */
};

struct hc_round_options {
    struct slice query; /* copied */
    unsigned timeout_ms;
    bool with_self;      /* this server runs the query too; otherwise its probe has failed */
    enum hc_cause cause; /* of that failure */
    bool is_speculative; /* this server's probe is still running; see hc_round_resume() */
    /* Called once, never inside hc_round_start(). @verdict is valid during the call. */
    void (*done)(void *arg, const struct hc_verdict *verdict);
    void *arg;
};

/* Returns true if there is another live server, and all servers know probe queries. Call it in a
 * read transaction. */
bool hc_round_is_possible(struct hc *hc);
/* Starts a round, outside any read transaction. The handle is valid until done() is called or the
 * round is abandoned. Returns NULL without memory, or if there is no server to query. */
struct hc_round *hc_round_start(struct hc *hc, const struct hc_round_options *options);
/* Returns true if the failure is confirmed, although a server may still be probing. */
bool hc_round_is_confirmed(const struct hc_round *round);
/* Reports that this server's probe has not reached the target. A speculative round keeps its
 * results until this call, which calls done() if they are sufficient. */
void hc_round_resume(struct hc_round *round);
/* Returns true if the round has no success, and can no longer confirm a failure. */
bool hc_round_is_futile(const struct hc_round *round);
/* Calls done() now if hc_round_is_confirmed(). */
void hc_round_conclude(struct hc_round *round);
/* Ignores the remaining results: done() is not called. */
void hc_round_abandon(struct hc_round *round);

/* Serves a REG_REMOTE_ADDRESS request. */
void hc_round_probe_address(struct hc *hc, struct reg_remote_probe *req);

#endif
