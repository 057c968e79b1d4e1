/* What this process may no longer do, even when an attacker controls it: gain privileges by
 * starting a program, and use system calls that no part of it needs. Holds for its threads and its
 * programs, for good. */
#ifndef AGENT_CONFINE_H_
#define AGENT_CONFINE_H_

#include <stdbool.h>

#include "base/err.h"

/* Before other threads start. With @programs it may start programs (script checks, watches);
 * without, not even that. A denied call fails with EPERM and never ends the process. Where there
 * are no programs the log names it (by a thread of its own), else the kernel's does. E_UNSUPPORTED:
 * the kernel has no filter; what it has holds. */
int confine(bool programs, struct errmsg *e);

/* Lets threads and programs start under a container runtime that fails clone3 with EPERM. glibc
 * falls back to clone only after ENOSYS, so this function installs a filter that returns ENOSYS,
 * and sets no_new_privs. It changes nothing elsewhere. Call it before any thread starts. */
void confine_hide_forbidden_clone3(void);

#endif
