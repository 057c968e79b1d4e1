/* UDP checks: send a small datagram and wait. Any answer, and silence too, is passing; only a
 * refusal (ICMP, seen as an error on the connected socket) or a failed send is critical. After
 * Consul's CheckUDP. */
#include <stdio.h>

#include "base/list.h"
#include "healthcheck/probes/probe.h"

/* Not const only because uv_buf_t has a plain pointer; nobody writes to it. */
static char greeting[] = "hello from health check";

static void udp_fail(struct hc_probe *probe, const char *op, int uv_error)
{
    char why[128];
    char where[SOCKADDR_TEXT_SIZE];
    char text[320];
    sockaddr_format(&probe->udp.to, where);
    hc_conn_errno_text(why, sizeof why, uv_error);
    (void)snprintf(text, sizeof text, "%s udp %s: %s: %s", op, where, op, why);
    probe->cause = uv_error == UV_ECONNREFUSED ? HC_CAUSE_REJECTED : HC_CAUSE_UNREACHED;
    hc_probe_fail(probe, text);
}

static void udp_pass(struct hc_probe *probe)
{
    hc_probe_note(probe, "no rejection received");
    buf_add_str(&probe->output, "UDP connect ");
    buf_add_slice(&probe->output, probe->def->target);
    buf_add_str(&probe->output, ": Success");
    hc_probe_finish(probe, REG_PASSING);
}

static void on_silence(struct hc_timer *timer, uint64_t now_ns)
{
    (void)now_ns;
    struct hc_probe *probe = container_of(timer, struct hc_probe, timer);
    if (!probe->udp.live) { /* the name is not even known yet */
        char text[URL_HOST_MAX + 64];
        (void)snprintf(
            text, sizeof text, "dial udp: lookup %.*s: i/o timeout",
            (int)(probe->def->target.len < URL_HOST_MAX ? probe->def->target.len : URL_HOST_MAX),
            probe->def->target.p);
        probe->cause = HC_CAUSE_UNREACHED;
        hc_probe_fail(probe, text);
        return;
    }
    probe->silent = true;
    udp_pass(probe);
}

static void on_recv(uv_udp_t *handle,
                    ssize_t n,
                    const uv_buf_t *bytes,
                    const struct sockaddr *from,
                    unsigned flags)
{
    (void)bytes;
    (void)flags;
    struct hc_probe *probe = container_of(handle, struct hc_probe, udp.handle);
    if (n < 0) {
        udp_fail(probe, "read", (int)n);
    } else if (n > 0 || from != NULL) { /* else libuv only says that nothing more waits */
        udp_pass(probe);
    }
}

static void on_sent(uv_udp_send_t *req, int status)
{
    struct hc_probe *probe = container_of(req, struct hc_probe, udp.send);
    if (status != 0 && status != UV_ECANCELED) {
        udp_fail(probe, "write", status);
    }
}

static void udp_send_greeting(struct hc_probe *probe)
{
    struct hc_udp *udp = &probe->udp;
    uv_buf_t bytes = uv_buf_init(greeting, sizeof greeting - 1);
    (void)uv_udp_init(&probe->loop->uv, &udp->handle); /* opens no socket yet: cannot fail */
    udp->live = true;
    int rc = uv_udp_connect(&udp->handle, &udp->to.any);
    if (rc != 0) {
        udp_fail(probe, "dial", rc);
        return;
    }
    rc = uv_udp_recv_start(&udp->handle, hc_loop_alloc, on_recv);
    if (rc == 0) {
        rc = uv_udp_send(&udp->send, &udp->handle, &bytes, 1, NULL, on_sent);
    }
    if (rc != 0) {
        udp_fail(probe, "write", rc);
    }
}

static void on_lookup(struct hc_lookup *lookup, int status)
{
    struct hc_probe *probe = container_of(lookup, struct hc_probe, udp.lookup);
    if (status != 0) {
        err_prefix(&lookup->error, "dial udp");
        probe->cause = HC_CAUSE_UNREACHED;
        hc_probe_fail(probe, lookup->error.text);
        return;
    }
    probe->udp.to = lookup->addrs.a[0];
    udp_send_greeting(probe);
}

static void udp_start(struct hc_probe *probe)
{
    struct hc_udp *udp = &probe->udp;
    struct errmsg e;
    struct slice host;
    uint16_t port;
    udp->live = false;
    udp->lookup.job = NULL;
    if (url_hostport_split(probe->def->target, &host, &port, &e) != 0) {
        hc_probe_note(probe, "not a valid host:port");
        err_prefix(&e, "dial udp");
        hc_probe_fail(probe, e.text);
        return;
    }
    hc_timer_init(&probe->timer, on_silence);
    hc_schedule_set(&probe->loop->schedule, &probe->timer, probe->deadline_ns);
    struct hc_addrs addrs;
    const struct slice zone = url_zone_split(&host);
    if (hc_addr_literal(host, port, &addrs)) {
        udp->to = addrs.a[0];
        hc_socket_set_zone(&udp->to, zone);
        udp_send_greeting(probe);
        return;
    }
    udp->lookup.done = on_lookup;
    int rc = hc_lookup_start(probe->loop->resolver, &udp->lookup, host, port);
    if (rc != 0) {
        probe->cause = HC_CAUSE_UNREACHED;
        hc_probe_fail(probe, err_text(rc));
    }
}

static void on_closed(uv_handle_t *handle)
{
    struct hc_probe *probe = container_of(handle, struct hc_probe, udp.handle);
    probe->udp.live = false;
    hc_probe_stopped(probe);
}

static void udp_stop(struct hc_probe *probe)
{
    hc_lookup_cancel(&probe->udp.lookup);
    if (probe->udp.live) {
        uv_close((uv_handle_t *)&probe->udp.handle, on_closed);
    } else {
        hc_probe_stopped_soon(probe);
    }
}

const struct hc_probe_kind hc_probe_udp = {.start = udp_start, .stop = udp_stop};
