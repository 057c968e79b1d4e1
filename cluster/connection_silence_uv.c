/* Detects a dead link. A control connection fails at most SILENCE_MS after the peer's last packet.
 *
 * The server's kernel sends a keepalive probe every second. The agent sends none, which halves the
 * idle traffic: it watches the number of packets that it receives instead.
 *
 * TCP_USER_TIMEOUT is not used, because it also ends a connection whose peer has only stopped
 * reading. Heartbeats detect such a peer, and give it more time. */
#include "base/net/keepalive.h"
#include "base/net/tcp_progress.h"
#include "cluster/connection_parts.h"

enum {
    SILENCE_MS = 3000,
    RESPONSE_MS = 100, /* after a server's write, until it queries the socket */
    POLL_MS = 500,     /* between an agent's queries */
    PROBE_MS = 1500    /* of silence, until an agent sends a heartbeat */
};

static void silence_fail(struct cluster_conn *conn)
{
    tcp_reset_on_close(stream_fd(&conn->link.stream));
    cluster_conn_link_failed(conn, E_TIMEOUT);
}

/* ---- on a server ---- */

/* Unacknowledged data suspends keepalive, so a write starts this timer. While the agent's receive
 * window is closed, the kernel sends probes at growing intervals. Silence alone is then no fault.
 */
static void silence_check_write(uv_timer_t *timer)
{
    struct cluster_conn *conn = container_of(timer, struct cluster_conn, timer);
    struct tcp_activity activity;
    if (!tcp_activity_read(stream_fd(&conn->link.stream), &activity) || !activity.unacknowledged) {
        return; /* keepalive watches the link */
    }
    if (activity.silent_ms >= SILENCE_MS && activity.unanswered) {
        silence_fail(conn);
        return;
    }
    const uint32_t wait_ms = SILENCE_MS - activity.silent_ms % SILENCE_MS;
    (void)uv_timer_start(timer, silence_check_write, wait_ms, 0); /* it has a callback */
}

static bool silence_watches_writes(const struct cluster_conn *conn)
{
    return conn->accepted && conn->purpose == CLUSTER_CONTROL && conn->state == CLUSTER_CONN_OPEN;
}

void cluster_silence_on_write(struct cluster_conn *conn)
{
    if (silence_watches_writes(conn) && !uv_is_active((uv_handle_t *)&conn->timer)) {
        /* The call has a callback, so it succeeds. */
        (void)uv_timer_start(&conn->timer, silence_check_write, RESPONSE_MS, 0);
    }
}

/* ---- on an agent ---- */

/* The silence is counted in polls, so a stall of this thread does not add to it. */
static void silence_poll(uv_timer_t *timer)
{
    struct cluster_conn *conn = container_of(timer, struct cluster_conn, timer);
    struct tcp_activity activity;
    if (!tcp_activity_read(stream_fd(&conn->link.stream), &activity)) {
        return;
    }
    const bool heard = activity.segments != conn->segments || activity.silent_ms < POLL_MS;
    conn->segments = activity.segments;
    conn->quiet_ms = heard ? 0 : conn->quiet_ms + POLL_MS;
    if (conn->quiet_ms + POLL_MS >= SILENCE_MS) { /* the last packet is up to one poll older */
        silence_fail(conn);
    } else if (conn->quiet_ms >= PROBE_MS && !activity.unacknowledged) {
        /* A probe was lost, or a proxy does not pass probes. A live peer acknowledges this frame.
         * If it cannot be queued, the silence goes on. */
        (void)cluster_conn_send(conn, AGENT_HEARTBEAT, slice_of(NULL, 0));
    }
}

/* ---- start ---- */

void cluster_silence_start(struct cluster_conn *conn)
{
    const int fd = stream_fd(&conn->link.stream);
    if (conn->purpose != CLUSTER_CONTROL) {
        keepalive_set_times(fd, (struct keepalive){.idle_s = 5, .interval_s = 2, .count = 3});
    } else if (conn->accepted) { /* it fails after SILENCE_MS */
        keepalive_set_times(fd, (struct keepalive){.idle_s = 1, .interval_s = 1, .count = 2});
    } else {
        /* The call has a callback, so it succeeds. */
        (void)uv_timer_start(&conn->timer, silence_poll, POLL_MS, POLL_MS);
    }
}
