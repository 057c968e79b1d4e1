/* For api/ and the agent's gauges: what gateways say that they run.
 *
 * A report is a key, "rollcall/gateways/<name>": so it is replicated, watched and deleted as all
 * keys are. Whoever may write there may write anything; what is no report is passed over. */
#ifndef API_GATEWAYS_GATEWAY_REPORT_H_
#define API_GATEWAYS_GATEWAY_REPORT_H_

#include "registry/query/query.h"

enum {
    GATEWAYS_MAX = 1024,            /* of which there is a report */
    GATEWAY_NAME_MAX = 128,         /* bytes */
    GATEWAY_ERROR_MAX = 2000,       /* bytes of a reason; what is longer is cut */
    GATEWAY_APPLIED_MAX = 2048,     /* bytes of the header X-Rollcall-Applied */
    GATEWAY_OUTDATED_S = 15,        /* a gateway reports new routes within 10 s */
    GATEWAY_PERIOD_S = 5 * 60,      /* between the reports of an idle gateway */
    GATEWAY_SILENT_S = 15 * 60,     /* they report every 5 minutes, and when something changed */
    GATEWAY_FORGOTTEN_S = 24 * 3600 /* ... and then it is listed no more */
};

enum gateway_state {
    GATEWAY_CURRENT, /* it runs the newest routes */
    GATEWAY_REFUSED, /* it has refused newer ones than it runs */
    GATEWAY_WAITING, /* it lets newer ones wait until others have run them */
    GATEWAY_SILENT,  /* it was not heard of for GATEWAY_SILENT_S */
    GATEWAY_OUTDATED, /* its index is lower than that of the routes, and it gives no reason */
    GATEWAY_STATES
};
extern const char *const gateway_state_names[GATEWAY_STATES];

/* How many gateways are in each state at @now_ns (wall clock). Inside a bracket of the reader. */
void gateway_reports_count(struct reg_reader *rd, int64_t now_ns, unsigned n[GATEWAY_STATES]);

#endif
