/* What is accepted takes these options over from the listening socket (tcp(7)), so a connection
 * costs no call of its own. */
#include "base/net/keepalive.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

enum { SILENT_S = 15, PROBES = 9 }; /* net.ListenConfig: idle, interval, count */

void keepalive_set_times(int fd, struct keepalive times)
{
    const int on = 1;
    (void)setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof on);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &times.idle_s, sizeof times.idle_s);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &times.interval_s, sizeof times.interval_s);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &times.count, sizeof times.count);
}

void keepalive_set(int fd)
{
    keepalive_set_times(
        fd, (struct keepalive){.idle_s = SILENT_S, .interval_s = SILENT_S, .count = PROBES});
}
