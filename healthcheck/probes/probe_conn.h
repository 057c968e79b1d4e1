/* The TCP connection of a probe, and the time at which its request is sent.
 *
 * It records in the probe what extra probes and confirmations need to know: when the connection
 * opened, whether a request was sent, and who may have caused a failure. Probe thread only. */
#ifndef HEALTHCHECK_PROBES_PROBE_CONN_H_
#define HEALTHCHECK_PROBES_PROBE_CONN_H_

#include "healthcheck/probes/probe.h"

/* The callbacks of a check type, with the rules of struct hc_conn. */
struct hc_protocol {
    void (*on_open)(struct hc_conn *c);
    void (*on_data)(struct hc_conn *c, struct slice data);
    void (*on_end)(struct hc_conn *c, int status); /* the probe's cause is already set */
    bool sends_request;                            /* on_open() does so */
};

/* Starts probe->conn. Depending on probe->request_mode, on_open() is delayed or never called. */
void hc_probe_connect(struct hc_probe *probe,
                      const struct hc_protocol *protocol,
                      const struct hc_conn_options *options);

/* Handles a request that the target has declared as unprocessed. The first call of a run closes the
 * connection, calls @resend later, and returns true. After a later call, the probe must fail. */
bool hc_probe_retry(struct hc_probe *probe, void (*resend)(struct hc_conn *c));

#endif
