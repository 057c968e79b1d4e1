/* Classifies a failed probe by who may have caused the failure. For this folder only. */
#ifndef HEALTHCHECK_CAUSE_H_
#define HEALTHCHECK_CAUSE_H_

/* The values are sent to other servers. */
enum hc_cause {
    /* The target responded with an error, or the definition is invalid. Every server would get the
     * same result. */
    HC_CAUSE_TARGET = 0,
    /* The connection was refused or reset, or the certificate was rejected. This is normally the
     * target's fault, but a firewall or this server's clock can cause it too. */
    HC_CAUSE_REJECTED = 1,
    /* The target was not reached: timeout, no route, name resolution, proxy or local resources. */
    HC_CAUSE_UNREACHED = 2
};

#endif
