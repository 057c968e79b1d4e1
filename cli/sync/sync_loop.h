/* Applies the configurations of a feed (cli/gateway/route_feed.h) through a gateway's Admin API,
 * and scans the gateway for drift.
 *
 * The gateway is changed only right after Rollcall has confirmed the configuration. A process that
 * cannot reach Rollcall therefore never undoes the work of another one. One thread. */
#ifndef CLI_SYNC_SYNC_LOOP_H_
#define CLI_SYNC_SYNC_LOOP_H_

#include "cli/gateway/route_hold.h"
#include "cli/sync/sync_driver.h"

/* All pointers are borrowed. */
struct sync_options {
    const struct sync_driver *driver;
    struct admin_api *api;
    struct cli_call *call;
    const char *endpoints, *auth_by, *unprotected, *zone; /* parameters of the rendering */
    const char *own_file;                                 /* for own_config_merge(); may be NULL */
    struct hold_policy hold;
    unsigned scan_interval_s;
    bool dry_run;
};

/* Update the gateway once, and print a summary. Returns the exit status. */
int sync_once(const struct sync_options *options);
/* Returns only if memory is exhausted at the start, with the exit status. */
int sync_forever(const struct sync_options *options);

#endif
