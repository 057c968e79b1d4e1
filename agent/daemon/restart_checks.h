/* Finds out whether a running server would return to its cluster after a restart with another
 * configuration, which is valid by itself. It changes nothing. Any thread may call it. */
#ifndef AGENT_DAEMON_RESTART_CHECKS_H_
#define AGENT_DAEMON_RESTART_CHECKS_H_

#include <limits.h>

#include "agent/daemon/daemon.h"
#include "agent/identities.h"

/* Writes the path of the keyring file of @d. */
void restart_keyring_path(const struct daemon *d, char out[PATH_MAX]);

/* Checks the configuration @next, whose certificates are in @files, against the server @d.
 *
 * Returns 0, E_NOMEM, or another error if the restart would fail. @e then names the setting and the
 * fix, and contains no key. Sets *@may_change if the result can change although the configuration
 * files and the keyring file do not. */
int restart_check(const struct daemon *d,
                  const struct config *next,
                  const struct identities *files,
                  bool *may_change,
                  struct errmsg *e);

#endif
