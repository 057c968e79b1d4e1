/* Relays the program's sd_notify(3) messages to systemd, with their descriptors and in order.
 *
 * The relay removes the assignments that change the unit's main process. The command therefore
 * always receives the stop signal. */
#ifndef CLI_RUN_RUN_NOTIFY_H_
#define CLI_RUN_RUN_NOTIFY_H_

#include "base/err.h"

/* Starts the relay and puts its address into NOTIFY_SOCKET, if that variable names a Unix socket.
 * It changes the environment, so call it before starting a thread that reads it. */
int run_notify_start(struct errmsg *e);

/* Relays the remaining messages for up to a second, and removes the socket. */
void run_notify_stop(void);

#endif
