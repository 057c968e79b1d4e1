/* The requests of the HTTP API: heartbeats, confirmations of owners, session renewals and queries
 * of the newest outputs. */
#ifndef HEALTHCHECK_REQUESTS_H_
#define HEALTHCHECK_REQUESTS_H_

struct hc;

/* Handles the requests that wait in hc->requests. Probe thread only. */
void hc_requests_run(struct hc *hc);

#endif
