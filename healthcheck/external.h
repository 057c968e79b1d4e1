/* This server's share of the checks on nodes without an agent. Probe thread only. */
#ifndef HEALTHCHECK_EXTERNAL_H_
#define HEALTHCHECK_EXTERNAL_H_

struct hc;

/* Reads that share, and watches its nodes. Call it outside any read transaction. */
void hc_external_read(struct hc *hc);
void hc_external_unwatch(struct hc *hc);

#endif
