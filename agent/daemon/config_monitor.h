/* Finds out whether the agent could start again with its present configuration files.
 *
 * Reports the condition config_invalid. It never applies the files, runs a program or resolves a
 * name. Only the main thread calls these functions, except for config_monitor_verify(). */
#ifndef AGENT_DAEMON_CONFIG_MONITOR_H_
#define AGENT_DAEMON_CONFIG_MONITOR_H_

#include <pthread.h>
#include <stdint.h>

#include "agent/config/config_sources.h"

struct daemon;

/* The result of a check. It is private. */
struct config_finding {
    bool may_be_external; /* it can change without a change of the fingerprint */
    bool is_of_restart;   /* restart_check() has found the error */
    struct errmsg error;  /* as a start would print it; it must stay on this host */
    struct errmsg cause;  /* the error, without secrets */
};

/* All members are private. */
struct config_monitor {
    pthread_mutex_t lock;        /* held during a check */
    const struct daemon *server; /* NULL unless a server is running */
    struct config_sources sources;
    bool is_enabled;              /* false if a source can be read only once */
    uint64_t fingerprint;         /* of the files at the last check */
    uint64_t keyring_fingerprint; /* likewise, of a server's keyring file */
    bool is_reload_failure;       /* reload_failed describes the files with this fingerprint */
    unsigned findings;            /* consecutive checks that have found an error */
    struct config_finding last;
};

/* Call it before the start reads @from, whose lists must outlive @monitor. */
void config_monitor_init(struct config_monitor *monitor, const struct config_sources *from);

/* Also compares the files with the running @server from now on. Call it with NULL before that
 * server stops. */
void config_monitor_set_server(struct config_monitor *monitor, const struct daemon *server);

/* Loads the files if they have changed, and reports or ends the problem. Call it periodically. */
void config_monitor_check(struct config_monitor *monitor);

/* Like config_monitor_check(), but reports the first finding. It does nothing without a running
 * server. Any thread may call it. */
void config_monitor_verify(struct config_monitor *monitor);

/* Call it after a reload has read the files. @error is NULL if it has accepted them. Otherwise the
 * function reports reload_failed. */
void config_monitor_on_reload(struct config_monitor *monitor, const char *error);

/* Loads the files now, and returns true if a start would reject them. @cause then names the file
 * and the key as far as they are known, and contains no value. If the process lacks memory or file
 * descriptors for that, the result of the last check applies. */
bool config_monitor_start_would_fail(struct config_monitor *monitor, struct errmsg *cause);

#endif
