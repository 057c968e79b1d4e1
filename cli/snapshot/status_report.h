/* The report through which `snapshot agent` tells the servers its schedule and its last result
 * (api/snapshot/agent_report.h). A failed report does not affect the snapshots. One thread. */
#ifndef CLI_SNAPSHOT_STATUS_REPORT_H_
#define CLI_SNAPSHOT_STATUS_REPORT_H_

#include <limits.h>

#include "cli/request.h"

struct status_report {
    struct cli_call *call;
    uint64_t interval_ms; /* 0: nothing is reported */
    char host[HOST_NAME_MAX + 1];
    const char *path, *name; /* the call owns them */
    /* The last attempt. The dates are those in the names of snapshot files, or 0. */
    int64_t previous_ns, saved_ns;
    struct errmsg error;
    bool is_pending;  /* the servers lack this report */
    unsigned retry_s; /* 0 unless the last request has failed */
};

/* Prepares the report of an agent's start. It does not access @dir, which may hang. */
void status_report_init(struct status_report *report,
                        struct cli_call *call,
                        const char *dir,
                        uint64_t interval_ms);

/* Records an attempt. @previous_ns is the date of the newest file before it. @saved_ns is that of
 * the new file, or 0. @error is empty after a success. */
void status_report_set(struct status_report *report,
                       int64_t previous_ns,
                       int64_t saved_ns,
                       const struct errmsg *error);

/* Sends the report if it is pending. Returns the time of the next attempt, or UINT64_MAX. */
uint64_t status_report_send(struct status_report *report);

#endif
