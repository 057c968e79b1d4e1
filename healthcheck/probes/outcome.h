/* The facts about an ended probe that decide on extra probes. */
#ifndef HEALTHCHECK_PROBES_OUTCOME_H_
#define HEALTHCHECK_PROBES_OUTCOME_H_

#include <stdbool.h>

/* When an HTTP, gRPC or H2PING probe sends its request. */
enum hc_request_mode {
    HC_REQUEST_AT_ONCE,
    HC_REQUEST_DELAYED, /* only if the connection stays open for a moment */
    HC_REQUEST_NONE     /* the probe only tests whether it stays open */
};
enum { HC_REQUEST_DELAY_MS = 500 }; /* of HC_REQUEST_DELAYED */

enum hc_reply {
    HC_REPLY_NONE,    /* the target was not reached, or a UDP target was silent */
    HC_REPLY_REFUSED, /* it refused, reset or closed a TCP connection before its response */
    HC_REPLY_FAILED,  /* it has responded with an error */
    HC_REPLY_SUCCEEDED,
    HC_REPLY_CONNECTED /* a probe without a request has connected */
};

/* What became of the watched connection of an earlier probe, while this probe ran. */
enum hc_overlap {
    HC_OVERLAP_NONE,    /* there was none, or the target closed it */
    HC_OVERLAP_OPEN,    /* it stayed open */
    HC_OVERLAP_RELEASED /* the pool closed it, because it may have blocked this probe */
};

struct hc_probe_outcome {
    enum hc_reply reply;
    enum hc_overlap overlap;
    bool is_watched;       /* the connection of this probe is now watched */
    bool has_sent_request; /* a request may have reached the application */
};

#endif
