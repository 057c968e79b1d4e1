/* A reload that another process requests with a signal, and whose result it receives.
 *
 * It needs no listener, token or certificate: the kernel admits only root and the agent's user. The
 * reason of a failure is only in the agent's log. */
#ifndef BASE_PROCESS_RELOAD_SIGNAL_H_
#define BASE_PROCESS_RELOAD_SIGNAL_H_

#include <signal.h>

#include "base/err.h"

/* Unlike SIGHUP, a real-time signal is queued once for each sender. */
#define RELOAD_SIGNAL (SIGRTMIN + 1)

/* Less than the 90 s that systemd allows for a reload. */
enum { RELOAD_REPLY_S = 60 };

/* Programs of different releases exchange these values. */
enum reload_result {
    RELOAD_FAILED = 0,
    RELOAD_APPLIED = 1,
    RELOAD_NEEDS_RESTART = 2, /* applied, except for settings that require a restart */
};

/* Shows other processes that this one accepts RELOAD_SIGNAL. All threads must have blocked it. */
void reload_signal_announce(void);

/* Sends @result to the sender of @request. Does nothing if that is another signal. */
void reload_signal_reply(const siginfo_t *request, enum reload_result result);

/* Makes the agent @pid reload, and waits for the @result. The caller must have no other threads.
 * Returns E_NOTFOUND, E_DENIED, E_CANCELED if the agent exits, or E_TIMEOUT after RELOAD_REPLY_S.
 */
int reload_signal_request(pid_t pid, enum reload_result *result, struct errmsg *e);

#endif
