/* The kernel repeats a connection request only after a second, so each attempt has its own socket.
 * The name is resolved beside the attempts. */
#include "healthcheck/probes/host_probe.h"

#include <assert.h>
#include <errno.h>

#include "base/list.h"

#define PAUSE_NS ((uint64_t)HC_HOST_PAUSE_MS * 1000000)

void hc_host_probe_cancel(struct hc_host_probe *probe)
{
    hc_schedule_clear(&probe->loop->schedule, &probe->timer);
    hc_lookup_cancel(&probe->lookup);
    while (probe->n_sockets > 0) {
        hc_socket_close(probe->sockets[--probe->n_sockets]);
    }
}

static void host_probe_finish(struct hc_host_probe *probe, bool is_silent)
{
    hc_host_probe_cancel(probe);
    probe->done(probe, is_silent); /* it may free the probe */
}

/* Returns false for a response, and for an error of this machine. */
static bool error_is_silence(int error)
{
    return error == EINPROGRESS || error == EHOSTUNREACH || error == ENETUNREACH ||
           error == EHOSTDOWN;
}

static void on_attempt_ready(void *user, int events)
{
    (void)events;
    struct hc_host_probe *probe = user;
    for (unsigned i = 0; i < probe->n_sockets; i++) {
        struct hc_socket *sock = probe->sockets[i];
        if (sock == NULL || sock->connected == EINPROGRESS) {
            continue;
        }
        if (!error_is_silence(sock->connected)) {
            host_probe_finish(probe, false);
            return;
        }
        hc_socket_close(sock);
        probe->sockets[i] = NULL;
    }
}

/* Starts an attempt. Returns false if its immediate result ends the probe. */
static bool host_probe_connect(struct hc_host_probe *probe, const union hc_addr *address)
{
    struct hc_socket *sock;
    const int rc = hc_socket_open(&sock, probe->loop, address);
    if (rc != 0) {
        return error_is_silence(-rc);
    }
    assert(probe->n_sockets < HC_HOST_SOCKETS_MAX);
    probe->sockets[probe->n_sockets++] = sock;
    sock->ready = on_attempt_ready;
    sock->user = probe;
    hc_socket_watch(sock, UV_WRITABLE);
    return sock->connected != 0;
}

static void on_pause_over(struct hc_timer *timer, uint64_t now_ns)
{
    struct hc_host_probe *probe = container_of(timer, struct hc_host_probe, timer);
    if (probe->n_attempts == HC_HOST_ATTEMPTS) {
        host_probe_finish(probe, probe->is_resolved);
    } else if (host_probe_connect(probe, &probe->address)) {
        const bool is_last = ++probe->n_attempts == HC_HOST_ATTEMPTS;
        hc_schedule_set(&probe->loop->schedule, timer,
                        now_ns + PAUSE_NS + (is_last ? 2 * probe->round_trip_ns : 0));
    } else {
        host_probe_finish(probe, false);
    }
}

static bool host_probe_is_at(const struct hc_host_probe *probe, const union hc_addr *address)
{
    return ip_equal(sockaddr_ip(address), sockaddr_ip(&probe->address));
}

static void on_host_resolved(struct hc_lookup *lookup, int status)
{
    struct hc_host_probe *probe = container_of(lookup, struct hc_host_probe, lookup);
    bool continues = status == 0;
    for (unsigned i = 0; continues && i < lookup->addrs.n; i++) {
        if (host_probe_is_at(probe, &lookup->addrs.a[i])) {
            probe->is_resolved = true;
        } else {
            continues = host_probe_connect(probe, &lookup->addrs.a[i]);
        }
    }
    if (!continues || !probe->is_resolved) {
        host_probe_finish(probe, false);
    } else if (lookup->addrs.n > 1 && probe->n_attempts == HC_HOST_ATTEMPTS) {
        hc_schedule_set(&probe->loop->schedule, &probe->timer,
                        hc_loop_now() + PAUSE_NS + 2 * probe->round_trip_ns);
    }
}

void hc_host_probe_start(struct hc_host_probe *probe, struct slice host)
{
    const uint16_t port = sockaddr_port(&probe->address);
    struct hc_addrs literal;
    hc_timer_init(&probe->timer, on_pause_over);
    hc_schedule_set(&probe->loop->schedule, &probe->timer, 0);
    if (hc_addr_literal(host, port, &literal)) {
        probe->is_resolved = host_probe_is_at(probe, &literal.a[0]);
    } else {
        probe->lookup.done = on_host_resolved;
        /* After an error, the probe stays unresolved, and cannot report silence. */
        (void)hc_lookup_start(probe->loop->resolver, &probe->lookup, host, port);
    }
}
