/* What is accepted takes these options over from the listening socket (tcp(7)), so a connection
 * costs no call of its own. */
#include "base/net/keepalive.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

enum { SILENT_S = 15, PROBES = 9 }; /* net.ListenConfig: idle, interval, count */

void keepalive_set(int fd)
{
    const int on = 1;
    const int silent = SILENT_S;
    const int probes = PROBES;
    (void)setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof on);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &silent, sizeof silent);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &silent, sizeof silent);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &probes, sizeof probes);
}
