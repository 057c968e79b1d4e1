/* Finds out which program listens on the instance's TCP port, without connecting to it. */
#ifndef CLI_RUN_RUN_PORT_H_
#define CLI_RUN_RUN_PORT_H_

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

/* Returns true if a process listens on @port, at @address if that is an IP address, and otherwise
 * at any address. */
bool run_port_is_in_use(const char *address, uint16_t port);

/* Returns true if the process @pid has a socket that listens on @port. Returns false if /proc does
 * not show its descriptors. */
bool run_port_is_held_by(pid_t pid, uint16_t port);

/* Records the listeners of @port for run_port_is_foreign(). Call it before the program and any
 * thread start. With the port 0, no listener is foreign. */
void run_port_watch(uint16_t port);

/* Returns true if another program has the watched port at @address, and logs when that begins.
 * Only one thread may call it. */
bool run_port_is_foreign(const char *address);

#endif
