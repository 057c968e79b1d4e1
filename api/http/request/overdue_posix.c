/* While the process is stopped, the kernel still accepts connections and data. TCP_INFO reports how
 * long ago the last data arrived, which is a lower bound for the age of a request. The system call
 * is made only shortly after a long stall. */
#include "api/http/request/overdue.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include "api/http/request/request.h"
#include "base/clock.h"

/* Returns the time since data last arrived for @x, or 0 if it is unknown (a Unix socket). */
static uint64_t socket_idle_ms(const struct exchange *x)
{
    uv_os_fd_t fd = -1;
    struct tcp_info info = {0};
    socklen_t size = sizeof info;
    if (x->ops->socket == NULL || uv_fileno((const uv_handle_t *)x->ops->socket(x), &fd) != 0 ||
        getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &size) != 0) {
        return 0;
    }
    return info.tcpi_last_data_recv;
}

bool request_is_overdue(const struct request *r)
{
    struct reg_proposer *proposer = r->loop->server->proposer;
    if (proposer == NULL) {
        return false;
    }
    const struct reg_proposer_status status = reg_proposer_status(proposer);
    const uint64_t hold_ms = reg_hold_limit_ms(status.hold_ms);
    if (status.stalls.ended_ms - status.stalls.began_ms < hold_ms) {
        return false;
    }
    const uint64_t now_ms = clock_mono_ms();
    if (now_ms >= status.stalls.ended_ms + hold_ms) {
        return false; /* the requests of that stall have been handled */
    }
    if (r->exchange == NULL) {
        return true; /* the client has given up */
    }
    const uint64_t latest_ms = status.stalls.ended_ms - hold_ms; /* arrival of an overdue request */
    return r->exchange->began_ns / 1000000 <= latest_ms ||
           socket_idle_ms(r->exchange) >= now_ms - latest_ms;
}
