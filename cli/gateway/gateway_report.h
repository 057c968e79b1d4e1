/* The status report of a gateway, which `rollcall routes gateways` shows. Only route_feed.c sets
 * it.
 *
 * A report is sent at once when its state or reason changes, at most every REPORT_GAP_S when only
 * its index changes, and otherwise every REPORT_PERIOD_S. A failed report does not affect the
 * gateway. One thread. */
#ifndef CLI_GATEWAY_GATEWAY_REPORT_H_
#define CLI_GATEWAY_GATEWAY_REPORT_H_

#include "cli/request.h"

enum { REPORT_GAP_S = 10, REPORT_PERIOD_S = 300, REPORT_NAME_SIZE = 129 };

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
enum report_change { REPORT_NO_CHANGE, REPORT_NEW_INDEX, REPORT_NEW_STATE, REPORT_CHANGES };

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
    enum report_change change;
    uint64_t due_ms[REPORT_CHANGES]; /* the earliest time of a report for each kind of change */
};

/* @name NULL selects the host name. */
void gateway_report_init(struct gateway_report *r,
                         struct cli_call *call,
                         const char *format,
                         const char *name);
void gateway_report_fini(struct gateway_report *r);

/* Records that the gateway runs @index. @changed is true if its configuration has changed. */
void gateway_report_set_index(struct gateway_report *r, uint64_t index, bool changed);
/* Records that the gateway lacks the configuration of @index. Copies @reason. */
void gateway_report_set_problem(struct gateway_report *r,
                                enum report_problem_kind kind,
                                uint64_t index,
                                struct slice reason);
void gateway_report_end_problem(struct gateway_report *r, enum report_problem_kind kind);
/* Sends the report if it is due. Returns the time of the next call, at least 1 s from now. */
uint64_t gateway_report_send(struct gateway_report *r);

#endif
