/* Finds out whether the instance's TCP port has a listener, without connecting to it. */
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

#endif
