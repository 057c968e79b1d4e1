/* The start, the end and one iteration of the probe thread. hc_uv.c calls these functions, and the
 * simulation calls them without a thread. */
#ifndef HEALTHCHECK_STATE_H_
#define HEALTHCHECK_STATE_H_

#include "healthcheck/checker.h"

/* Initializes the zeroed @hc, except for its loop. @wake is called on any thread when requests or
 * replies wait. Returns 0, or E_NOMEM and keeps nothing. */
int hc_state_init(struct hc *hc, const struct hc_options *options, void (*wake)(void *hc));
void hc_state_fini(struct hc *hc);

/* Starts to follow the store, after the loop is initialized. @wake is called when the store has
 * changed. Returns 0, or E_NOMEM or E_FULL (no reader is left) and keeps nothing. */
int hc_state_open(struct hc *hc, void (*wake)(void *hc), struct errmsg *e);
/* Handles the replies, changes of the store and requests that have arrived. */
void hc_state_turn(struct hc *hc);
/* Refuses further requests, cancels the probes and frees the checks. */
void hc_state_stop(struct hc *hc);
/* Returns true if no proposal, probe or other request is in flight. */
bool hc_is_quiet(const struct hc *hc);
/* Call it after hc_state_stop(), when hc_is_quiet() is true. */
void hc_state_close(struct hc *hc);

#endif
