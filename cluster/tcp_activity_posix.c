/* Only the kernel's header declares tcpi_segs_in. It conflicts with the C library's header, which
 * libuv includes, so this function has its own file. */
#include "cluster/tcp_activity.h"

#include <linux/tcp.h>
#include <netinet/in.h>
#include <sys/socket.h>

bool tcp_activity_read(int fd, struct tcp_activity *activity)
{
    struct tcp_info info = {0};
    socklen_t size = sizeof info;
    if (getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &size) != 0) {
        return false;
    }
    *activity = (struct tcp_activity){
        .segments = info.tcpi_segs_in,
        .silent_ms = info.tcpi_last_ack_recv < info.tcpi_last_data_recv ? info.tcpi_last_ack_recv
                                                                        : info.tcpi_last_data_recv,
        .unacknowledged = info.tcpi_unacked > 0 || info.tcpi_notsent_bytes > 0,
        .unanswered = info.tcpi_last_data_sent < info.tcpi_last_ack_recv || info.tcpi_probes >= 2,
    };
    return true;
}
