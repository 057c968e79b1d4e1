/* One agent as a process: its configuration, log, data directory, privileges and signals.
 *
 * Owns what a process has once, such as its signal handlers; the parts at work are in daemon.h. */
#ifndef AGENT_DAEMON_PROCESS_H_
#define AGENT_DAEMON_PROCESS_H_

#include "agent/config/config_sources.h"
#include "base/err.h"

/* Run the agent until a signal or a request ends it. Main thread only, once in a process. HUP reads
 * @from again. On an error, which @e explains, nothing is left running. */
int process_run(const struct config_sources *from, struct errmsg *e);

#endif
