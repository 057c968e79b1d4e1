/* The status report of a gateway, which `rollcall routes gateways` shows. Only route_feed.c sets
 * it.
 *
 * Each report is a write to the cluster, so its rate is limited (gateway_report.c). Within the
 * limit, a change is reported at once. A failed report does not affect the gateway. One thread. */
#ifndef CLI_GATEWAY_GATEWAY_REPORT_H_
#define CLI_GATEWAY_GATEWAY_REPORT_H_

#include "cli/request.h"

enum { REPORT_NAME_SIZE = 129 };

/* The reasons why a gateway lacks the latest configuration. Both can apply, to different services.
 */
enum report_problem_kind { REPORT_REFUSED, REPORT_WAITING, REPORT_PROBLEMS };

struct report_problem {
    bool is_active;
    uint64_t index;
    int64_t since_ns;
    struct buf reason;
};

/* The most urgent change since the last report. */
enum report_change {
    REPORT_NO_CHANGE,
    REPORT_ROUTINE, /* another index or reason */
    REPORT_URGENT,  /* another state, or a new split */
    REPORT_CHANGES
};

struct gateway_report {
    struct cli_call *call;
    const char *format; /* borrowed */
    char name[REPORT_NAME_SIZE];
    bool lists_instances; /* the reported indexes include those of instances */
    /* Read-only. */
    uint64_t index; /* of the configuration that the gateway runs; 0: unknown */
    struct report_problem problems[REPORT_PROBLEMS];
    /* Private. */
    int64_t since_ns;
    struct buf applied; /* the value of X-Rollcall-Applied, or empty */
    enum report_change change;
    bool has_new_split;               /* in the next index */
    uint64_t full_ms[REPORT_CHANGES]; /* when the budget for each kind of change is full again */
    unsigned retry_s;                 /* after the last failure; 0 after a success */
    uint64_t retry_ms;
};

/* @name NULL selects the host name. */
void gateway_report_init(struct gateway_report *r,
                         struct cli_call *call,
                         const char *format,
                         const char *name);
void gateway_report_fini(struct gateway_report *r);

/* Records that the gateway runs @index. @changed is true if its configuration has changed. */
void gateway_report_set_index(struct gateway_report *r, uint64_t index, bool changed);
/* Records that the gateway has the instances and splits of @index despite a problem, and the routes
 * too, except those of the services that are the keys of @withheld. An @index of 0 withdraws that.
 */
void gateway_report_set_applied(struct gateway_report *r, uint64_t index, json_t *withheld);
/* Records that the gateway lacks the configuration of @index. Copies @reason. */
void gateway_report_set_problem(struct gateway_report *r,
                                enum report_problem_kind kind,
                                uint64_t index,
                                struct slice reason);
void gateway_report_end_problem(struct gateway_report *r, enum report_problem_kind kind);
/* Makes the report of the next index urgent, because a command may wait for it. */
void gateway_report_expect_split(struct gateway_report *r);
/* Sends the report if it is due. Returns the time of the next call. */
uint64_t gateway_report_send(struct gateway_report *r);

#endif
