/* A port forwarder, such as docker-proxy, accepts a connection and closes it if nothing listens
 * behind it. So does a process that is exiting. A probe that holds back its request for a moment
 * can tell that close from one that its request has caused. */
#include "healthcheck/probes/probe_conn.h"

#include <sys/param.h>

#include "base/list.h"

#define MS_NS ((uint64_t)1000000)
/* How long a probe waits for such a close, beyond the time that it has needed to connect. It waits
 * for at most a quarter of its remaining time. */
#define DELAYED_REQUEST_NS (HC_REQUEST_DELAY_MS * MS_NS)
#define NO_REQUEST_NS (100 * MS_NS)

static void probe_conn_proceed(struct hc_probe *probe)
{
    hc_schedule_clear(&probe->loop->schedule, &probe->timer);
    if (probe->request_mode == HC_REQUEST_NONE) {
        probe->only_connected = true;
        hc_probe_finish(probe, REG_PASSING);
        return;
    }
    probe->n_requests += probe->protocol->sends_request ? 1 : 0;
    probe->protocol->on_open(&probe->conn);
}

static void on_delay_over(struct hc_timer *timer, uint64_t now_ns)
{
    (void)now_ns;
    probe_conn_proceed(container_of(timer, struct hc_probe, timer));
}

static void on_conn_open(struct hc_conn *c)
{
    struct hc_probe *probe = container_of(c, struct hc_probe, conn);
    if (probe->request_mode == HC_REQUEST_AT_ONCE || !probe->protocol->sends_request) {
        probe_conn_proceed(probe);
        return;
    }
    const uint64_t now_ns = hc_loop_now();
    const uint64_t left_ns = probe->deadline_ns - MIN(probe->deadline_ns, now_ns);
    const uint64_t delay_ns =
        c->connected_ns - probe->started_ns +
        (probe->request_mode == HC_REQUEST_NONE ? NO_REQUEST_NS : DELAYED_REQUEST_NS);
    hc_timer_init(&probe->timer, on_delay_over);
    hc_schedule_set(&probe->loop->schedule, &probe->timer, now_ns + MIN(delay_ns, left_ns / 4));
}

static void on_conn_data(struct hc_conn *c, struct slice data)
{
    struct hc_probe *probe = container_of(c, struct hc_probe, conn);
    if (heap_is_set(&probe->timer.node)) { /* an HTTP/2 server can speak first */
        probe_conn_proceed(probe);
    }
    if (probe->state == HC_PROBE_RUNNING) {
        probe->protocol->on_data(c, data);
    }
}

static void on_conn_end(struct hc_conn *c, int status)
{
    struct hc_probe *probe = container_of(c, struct hc_probe, conn);
    hc_schedule_clear(&probe->loop->schedule, &probe->timer);
    probe->cause = c->cause;
    probe->refused = c->was_dropped;
    probe->protocol->on_end(c, status);
}

void hc_probe_connect(struct hc_probe *probe,
                      const struct hc_protocol *protocol,
                      const struct hc_conn_options *options)
{
    probe->protocol = protocol;
    probe->conn.on_open = on_conn_open;
    probe->conn.on_data = on_conn_data;
    probe->conn.on_end = on_conn_end;
    hc_conn_start(&probe->conn, options);
}

bool hc_probe_retry(struct hc_probe *probe, void (*resend)(struct hc_conn *c))
{
    probe->n_requests--;
    if (probe->has_retried) {
        probe->cause = HC_CAUSE_REJECTED;
        probe->refused = true;
        return false;
    }
    probe->has_retried = true;
    hc_conn_close(&probe->conn, resend);
    return true;
}
