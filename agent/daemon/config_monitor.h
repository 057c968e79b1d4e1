/* Finds out whether the agent could start again with its present configuration files.
 *
 * Reports the condition config_invalid. It never applies the files, runs a program or resolves a
 * name. Only the main thread calls these functions. */
#ifndef AGENT_DAEMON_CONFIG_MONITOR_H_
#define AGENT_DAEMON_CONFIG_MONITOR_H_

#include <stdint.h>

#include "agent/config/config_sources.h"

/* All members are private. */
struct config_monitor {
    struct config_sources sources;
    bool is_enabled;        /* false if a source can be read only once */
    uint64_t fingerprint;   /* of the files at the last check */
    bool is_reload_failure; /* reload_failed describes the files with this fingerprint */
    bool may_be_external;   /* the error can end without a change of the fingerprint */
    unsigned findings;      /* consecutive checks that have found an error */
    struct errmsg cause;    /* that error, without values */
};

/* Call it before the start reads @from, whose lists must outlive @monitor. */
void config_monitor_init(struct config_monitor *monitor, const struct config_sources *from);

/* Loads the files if they have changed, and reports or ends the problem. Call it periodically. */
void config_monitor_check(struct config_monitor *monitor);

/* Call it after a reload has read the files. If @is_rejected, it reports reload_failed. */
void config_monitor_on_reload(struct config_monitor *monitor, bool is_rejected);

/* Loads the files now, and returns true if a start would reject them. @cause then names the file
 * and the key as far as they are known, and contains no value. If the process lacks memory or file
 * descriptors for that, the result of the last check applies. */
bool config_monitor_start_would_fail(const struct config_monitor *monitor, struct errmsg *cause);

#endif
