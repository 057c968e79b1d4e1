/* What an agent says of itself around its start. */
#ifndef AGENT_DAEMON_BANNER_H_
#define AGENT_DAEMON_BANNER_H_

#include "agent/daemon/daemon.h"
#include "agent/settings/config.h"

/* What Consul prints before the log begins; a log that machines read gets it as a line. */
void banner_print(const struct config *c, const struct daemon_identity *id);
/* With -dev: commands to try and the URL of the web console, with the addresses that this agent
 * really has. */
void banner_print_hints(const struct config *c, const struct daemon_identity *id);
/* Logs the address of each listener, and that the agent is running. */
void banner_log_started(const struct config *c, const struct daemon_identity *id);
/* Logs the warnings about the configuration. @with_notes adds the harmless settings that have no
 * effect. */
void banner_log_warnings(const struct config *c, bool with_notes);

#endif
