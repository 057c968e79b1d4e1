/* Only the kernel's header declares tcpi_segs_in. It conflicts with the C library's header, which
 * libuv includes, so this function has its own file. */
#include "base/net/tcp_activity.h"

#include <linux/tcp.h>
#include <netinet/in.h>
#include <stddef.h>
#include <sys/socket.h>

enum { STATE_ESTABLISHED = 1 }; /* the kernel's header lacks the states */

bool tcp_activity_read(int fd, struct tcp_activity *activity)
{
    struct tcp_info info = {0};
    socklen_t size = sizeof info;
    if (getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &size) != 0) {
        return false;
    }
    const bool unacknowledged = info.tcpi_unacked > 0 || info.tcpi_notsent_bytes > 0;
    const bool has_window = size > offsetof(struct tcp_info, tcpi_snd_wnd); /* since Linux 5.4 */
    *activity = (struct tcp_activity){
        .segments = info.tcpi_segs_in,
        .silent_ms = info.tcpi_last_ack_recv < info.tcpi_last_data_recv ? info.tcpi_last_ack_recv
                                                                        : info.tcpi_last_data_recv,
        .unacknowledged = unacknowledged,
        .unanswered = info.tcpi_last_data_sent < info.tcpi_last_ack_recv || info.tcpi_probes >= 2,
        .is_established = info.tcpi_state == STATE_ESTABLISHED,
        .is_window_closed =
            unacknowledged && (has_window ? info.tcpi_snd_wnd : info.tcpi_unacked) == 0,
        .probes = info.tcpi_probes,
        .data_silent_ms = info.tcpi_last_data_recv,
        .delivered = info.tcpi_bytes_acked + info.tcpi_delivered,
        .received = info.tcpi_bytes_received + info.tcpi_rcv_ooopack +
                    (info.tcpi_segs_in - info.tcpi_data_segs_in),
    };
    return true;
}
