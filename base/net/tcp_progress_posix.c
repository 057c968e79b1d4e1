/* The meaning of progress depends on the state of the connection:
 *
 *     the peer's window is closed    the peer responds to window probes
 *     sent data is unacknowledged    the peer acknowledges some of it
 *     all data is acknowledged       new data arrives, or the response to a keepalive probe
 *
 * A retransmission of the peer is never progress: it shows that our acknowledgments are lost. */
#include "base/net/tcp_progress.h"

#include <sys/socket.h>

#include "base/net/keepalive.h"

/* Three probes in a row must be lost before the limit is reached. */
static const struct keepalive frequent_probes = {.idle_s = 4, .interval_s = 1, .count = 3};

bool tcp_progress_step(struct tcp_progress *progress,
                       const struct tcp_activity *activity,
                       uint64_t now_ms)
{
    const uint64_t mark = activity->delivered + (activity->unacknowledged ? 0 : activity->received);
    const bool waits_for_reader = activity->is_window_closed && activity->probes < 2;
    if (!progress->is_watching || mark != progress->mark || waits_for_reader ||
        !activity->is_established || activity->segments == 0) {
        *progress = (struct tcp_progress){.is_watching = true, .mark = mark, .progress_ms = now_ms};
    }
    return now_ms - progress->progress_ms >= TCP_PROGRESS_LIMIT_MS;
}

bool tcp_progress_has_stalled(struct tcp_progress *progress, int fd, uint64_t now_ms)
{
    struct tcp_activity activity;
    if (!tcp_activity_read(fd, &activity)) {
        return false; /* a unix socket */
    }
    if (!progress->is_watching) {
        keepalive_set_times(fd, frequent_probes);
    }
    if (!tcp_progress_step(progress, &activity, now_ms)) {
        return false;
    }
    tcp_reset_on_close(fd);
    return true;
}

void tcp_progress_stop(struct tcp_progress *progress, int fd)
{
    if (progress->is_watching) {
        keepalive_set(fd);
        progress->is_watching = false;
    }
}

void tcp_reset_on_close(int fd)
{
    const struct linger reset = {.l_onoff = 1}; /* without it, closing only takes longer */
    (void)setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
}
