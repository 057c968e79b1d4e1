/* The limits and states of the reports of gateways, for api/ and the agent's gauges. */
#ifndef API_GATEWAYS_GATEWAY_REPORT_H_
#define API_GATEWAYS_GATEWAY_REPORT_H_

#include "registry/query/query.h"

enum {
    GATEWAYS_MAX = 1024,            /* with a report */
    GATEWAY_NAME_MAX = 128,         /* bytes */
    GATEWAY_ERROR_MAX = 2000,       /* bytes; a longer reason is truncated */
    GATEWAY_APPLIED_MAX = 2048,     /* bytes of the header X-Rollcall-Applied */
    GATEWAY_OUTDATED_S = 15,        /* a gateway reports new routes within 10 s */
    GATEWAY_PERIOD_S = 5 * 60,      /* between the reports of an idle gateway */
    GATEWAY_SILENT_S = 15 * 60,     /* three missed reports */
    GATEWAY_RETENTION_S = 24 * 3600 /* of a report */
};

enum gateway_state {
    GATEWAY_CURRENT,  /* it runs the newest routes */
    GATEWAY_REFUSED,  /* it has rejected newer routes */
    GATEWAY_WAITING,  /* it holds back newer routes until other gateways have run them */
    GATEWAY_SILENT,   /* it has not reported for GATEWAY_SILENT_S */
    GATEWAY_OUTDATED, /* its index is lower than that of the routes, and it gives no reason */
    GATEWAY_STATES
};
extern const char *const gateway_state_names[GATEWAY_STATES];

/* Counts the gateways in each state at the wall clock time @now_ns, in a read transaction. */
void gateway_reports_count(struct reg_reader *rd, int64_t now_ns, unsigned n[GATEWAY_STATES]);

#endif
