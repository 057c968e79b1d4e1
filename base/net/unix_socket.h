/* Sockets of the file system, on which programs of this machine can be reached. */
#ifndef BASE_UNIX_SOCKET_H_
#define BASE_UNIX_SOCKET_H_

#include "base/err.h"

/* Whose the file is to be, as in the configuration's unix_sockets; NULL or "": as the process makes
 * it. */
struct unix_socket_owner {
    const char *user, *group; /* names or numbers */
    const char *mode;         /* octal */
};

/* Listen at @path, without blocking; a socket that nobody listens on any more gives way. Returns
 * the descriptor. E_EXISTS: something else is there; E_ADDRINUSE: somebody listens there; E_INVAL:
 * an unknown user, group or mode; I/O errors. @e names the path. */
int unix_socket_listen(const char *path, const struct unix_socket_owner *owner, struct errmsg *e);

/* Close @fd, and take the file away. */
void unix_socket_close(int fd, const char *path);

#endif
