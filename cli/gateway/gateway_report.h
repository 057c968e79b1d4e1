/* What a gateway runs, told to the registry: "rollcall routes gateways" shows it.
 *
 * A report goes at once when the gateway refuses routes, or does so no more; when it runs other
 * ones, at most every REPORT_GAP_S; and else every REPORT_EACH_S. That one is not taken does no
 * harm to the gateway. One thread. */
#ifndef CLI_GATEWAY_REPORT_H_
#define CLI_GATEWAY_REPORT_H_

#include "cli/request.h"

enum { REPORT_GAP_S = 10, REPORT_EACH_S = 300, REPORT_NAME_SIZE = 129 };

struct gateway_report {
    struct cli_call *call; /* borrowed, as the next */
    const char *format;
    char name[REPORT_NAME_SIZE];
    bool lists_instances; /* the indexes that it reports include those of instances */
    /* Private. */
    uint64_t index; /* what it runs; 0: nothing yet */
    int64_t since_ns;
    enum report_newer { NEWER_NONE, NEWER_REFUSED, NEWER_WAITING } newer;
    uint64_t newer_index; /* the routes that it does not run, ... */
    int64_t newer_ns;     /* ... since when, ... */
    struct buf why;       /* ... and why */
    enum report_need { REPORT_ALIVE, REPORT_CHANGED, REPORT_TURNED } need;
    uint64_t at_ms[REPORT_TURNED + 1]; /* clock_mono_ms(): when one for this need may go */
};

/* @name NULL: the host's. */
void gateway_report_init(struct gateway_report *r,
                         struct cli_call *call,
                         const char *format,
                         const char *name);
void gateway_report_fini(struct gateway_report *r);

/* It runs the routes of @index. @changed: other ones than before. */
void gateway_report_runs(struct gateway_report *r, uint64_t index, bool changed);
/* It has refused those of @index, or lets them wait; @why and @more say why. */
void gateway_report_keeps(struct gateway_report *r,
                          enum report_newer newer,
                          uint64_t index,
                          const char *why,
                          struct slice more);
/* Send one if it is due. Returns in how many seconds, at least one, to call this again. */
unsigned gateway_report_send(struct gateway_report *r);
/* Report that the server denied the request for the routes, unless a change is held back. */
void gateway_report_denied(struct gateway_report *r, const char *why);

#endif
