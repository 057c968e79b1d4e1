/* OS service: the state of a systemd unit, asked over D-Bus. Consul asks Windows and has nothing
 * for Linux; the texts are its own where they fit.
 *
 * Each run has a connection of its own to the bus: such checks are few, and nothing is left to
 * watch between them. Any user may ask. Without systemd, in a container say, the check is critical
 * and says why.
 *
 * The request is sent in one piece. The response is collected in probe->scratch, and decoded again
 * after each read until it is complete.
 *
 * systemd leaves the bus during `systemctl daemon-reexec`, which says nothing about the unit. The
 * probe then connects again, until its timeout. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/list.h"
#include "healthcheck/probes/dbus_message.h"
#include "healthcheck/probes/probe.h"

#define SYSTEM_BUS_ADDRESS "unix:path=/run/dbus/system_bus_socket"

enum { SYSTEMD_RETRY_NS = 100 * 1000 * 1000 };

static void systemd_start(struct hc_probe *probe);
static void systemd_release(struct hc_probe *probe);

/* Returns the precision with which printf() prints at most 200 bytes of @text. */
static int systemd_precision(struct slice text)
{
    return text.len < 200 ? (int)text.len : 200;
}

static void systemd_fail_with(struct hc_probe *probe, struct slice what, struct slice why)
{
    char text[768];
    const struct slice unit = probe->def->target;
    (void)snprintf(text, sizeof text, "Cannot query systemd for \"%.*s\": %.*s: %.*s",
                   systemd_precision(unit), unit.p, systemd_precision(what), what.p,
                   systemd_precision(why), why.len > 0 ? why.p : "");
    hc_probe_fail(probe, text);
}

static void systemd_fail(struct hc_probe *probe, const char *what, int error)
{
    systemd_fail_with(probe, slice_str(what), slice_str(strerrordesc_np(error)));
}

/* "nginx" means "nginx.service", as for systemctl. */
static void systemd_add_unit_name(struct buf *out, struct slice s)
{
    static const char *const kinds[] = {".service",   ".socket", ".timer",  ".mount",
                                        ".automount", ".swap",   ".target", ".path",
                                        ".device",    ".slice",  ".scope"};
    bool whole = false;
    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        size_t n = strlen(kinds[i]);
        whole = whole || (s.len > n && memcmp(s.p + s.len - n, kinds[i], n) == 0);
    }
    buf_add_slice(out, s);
    buf_add_str(out, whole ? "" : ".service");
}

static void systemd_report(struct hc_probe *probe, const struct hc_dbus_unit *unit)
{
    const struct slice active = unit->active_state;
    hc_probe_note(probe, "the unit is %.*s", systemd_precision(active), active.p);
    buf_add_str(&probe->output, "Service \"");
    buf_add_slice(&probe->output, probe->def->target);
    if (slice_is(active, "active") || slice_is(active, "reloading") ||
        slice_is(active, "refreshing")) {
        buf_add_str(&probe->output, "\" is healthy");
        hc_probe_finish(probe, REG_PASSING);
        return;
    }
    const bool loaded = slice_is(unit->load_state, "loaded");
    const struct slice state = loaded ? active : unit->load_state;
    const struct slice detail = loaded ? unit->sub_state : active;
    buf_printf(&probe->output, "\" is unhealthy: %.*s (%.*s)", systemd_precision(state), state.p,
               systemd_precision(detail), detail.p);
    hc_probe_finish(probe, REG_CRITICAL);
}

/* Returns true if @error comes from the bus, and means that systemd is not connected to it. */
static bool systemd_is_absent(struct slice error)
{
    return slice_is(error, "org.freedesktop.DBus.Error.NoReply") ||
           slice_is(error, "org.freedesktop.DBus.Error.ServiceUnknown") ||
           slice_is(error, "org.freedesktop.DBus.Error.NameHasNoOwner") ||
           slice_starts(error, SLICE_LIT("org.freedesktop.DBus.Error.Spawn."));
}

static void on_closed(uv_handle_t *handle)
{
    struct hc_probe *probe = container_of(handle, struct hc_probe, systemd.poll);
    if (probe->state != HC_PROBE_RUNNING) {
        hc_probe_stopped(probe);
        return;
    }
    systemd_release(probe);
    buf_reset(&probe->text);
    buf_reset(&probe->scratch);
    systemd_start(probe);
}

static void systemd_stop(struct hc_probe *probe)
{
    uv_handle_t *poll = (uv_handle_t *)&probe->systemd.poll;
    if (!probe->systemd.live) {
        hc_probe_stopped_soon(probe);
    } else if (!uv_is_closing(poll)) {
        uv_close(poll, on_closed);
    }
}

static void on_retry(struct hc_timer *timer, uint64_t now_ns)
{
    (void)now_ns;
    systemd_stop(container_of(timer, struct hc_probe, timer));
}

/* Schedules another attempt. Returns false if the timeout leaves no time for it. */
static bool systemd_retry(struct hc_probe *probe)
{
    const uint64_t at_ns = hc_loop_now() + SYSTEMD_RETRY_NS;
    if (at_ns + SYSTEMD_RETRY_NS > probe->deadline_ns) {
        return false;
    }
    (void)uv_poll_stop(&probe->systemd.poll); /* it cannot fail */
    hc_schedule_clear(&probe->loop->schedule, &probe->timer);
    hc_timer_init(&probe->timer, on_retry);
    hc_schedule_set(&probe->loop->schedule, &probe->timer, at_ns);
    return true;
}

/* Finishes the probe, unless the response is incomplete. */
static void systemd_decode(struct hc_probe *probe)
{
    struct hc_dbus_unit unit;
    const int rc = hc_dbus_response_decode(buf_slice(&probe->scratch), &unit);
    if (rc == 0 && unit.error_name.len > 0) {
        if (!systemd_is_absent(unit.error_name) || !systemd_retry(probe)) {
            systemd_fail_with(probe, unit.error_name, unit.error_text);
        }
    } else if (rc == 0) {
        systemd_report(probe, &unit);
    } else if (rc == E_DENIED) {
        systemd_fail(probe, "D-Bus authentication", EACCES);
    } else if (rc == E_NOTFOUND) {
        systemd_fail(probe, "unit name", EINVAL);
    } else if (rc != E_AGAIN) {
        systemd_fail(probe, "invalid response", rc == E_TOOBIG ? EMSGSIZE : EBADMSG);
    }
}

static void on_bus(uv_poll_t *handle, int status, int events)
{
    (void)events;
    struct hc_probe *probe = container_of(handle, struct hc_probe, systemd.poll);
    const ssize_t n = read(probe->systemd.fd, probe->loop->read, HC_READ_SIZE);
    if (n > 0) {
        buf_add(&probe->scratch, probe->loop->read, (size_t)n);
        if (buf_ok(&probe->scratch)) {
            systemd_decode(probe);
        } else {
            systemd_fail(probe, "D-Bus", ENOMEM);
        }
    } else if (n < 0 && errno != EAGAIN && errno != EINTR) {
        systemd_fail(probe, "D-Bus", errno);
    }
    /* libuv stops polling after an error. */
    if (probe->state == HC_PROBE_RUNNING && (n == 0 || status < 0)) {
        systemd_fail(probe, "D-Bus", ECONNRESET);
    }
}

static void on_silence(struct hc_timer *timer, uint64_t now_ns)
{
    (void)now_ns;
    systemd_fail(container_of(timer, struct hc_probe, timer), "D-Bus", ETIMEDOUT);
}

/* Connects to @bus, sends @request and waits for the response. Returns 0 or an errno value. */
static int systemd_send(struct hc_probe *probe,
                        const struct sockaddr_un *bus,
                        size_t bus_size,
                        struct slice request)
{
    struct hc_systemd *systemd = &probe->systemd;
    /* A Unix socket connects at once or fails, and its empty buffer holds the whole request. */
    systemd->fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (systemd->fd < 0 ||
        connect(systemd->fd, (const struct sockaddr *)bus, (socklen_t)bus_size) != 0) {
        return errno;
    }
    const ssize_t sent = send(systemd->fd, request.p, request.len, MSG_NOSIGNAL);
    if (sent != (ssize_t)request.len) {
        return sent < 0 ? errno : ENOBUFS;
    }
    const int rc = uv_poll_init(&probe->loop->uv, &systemd->poll, systemd->fd);
    systemd->live = rc == 0;
    return rc != 0 ? -rc : -uv_poll_start(&systemd->poll, UV_READABLE, on_bus);
}

static void systemd_start(struct hc_probe *probe)
{
    probe->systemd = (struct hc_systemd){.fd = -1};
    hc_timer_init(&probe->timer, on_silence);
    hc_schedule_set(&probe->loop->schedule, &probe->timer, probe->deadline_ns);
    const char *address = secure_getenv("DBUS_SYSTEM_BUS_ADDRESS");
    address = address != NULL && address[0] != '\0' ? address : SYSTEM_BUS_ADDRESS;
    struct sockaddr_un bus;
    const size_t bus_size = hc_dbus_address_parse(slice_str(address), &bus);
    systemd_add_unit_name(&probe->text, probe->def->target);
    const bool valid = hc_dbus_request_encode(&probe->scratch, buf_slice(&probe->text));
    if (!buf_ok(&probe->text) || !buf_ok(&probe->scratch)) {
        systemd_fail(probe, "D-Bus", ENOMEM);
    } else if (!valid) {
        systemd_fail(probe, "unit name", EINVAL);
    } else if (bus_size == 0) {
        systemd_fail_with(probe, SLICE_LIT("DBUS_SYSTEM_BUS_ADDRESS"),
                          SLICE_LIT("expected unix:path=PATH or unix:abstract=NAME"));
    } else {
        const int error = systemd_send(probe, &bus, bus_size, buf_slice(&probe->scratch));
        buf_reset(&probe->scratch);
        if (error != 0) {
            systemd_fail(probe, "D-Bus", error);
        }
    }
}

static void systemd_release(struct hc_probe *probe)
{
    if (probe->systemd.fd >= 0) {
        (void)close(probe->systemd.fd); /* no written data is pending */
    }
}

const struct hc_probe_kind hc_probe_systemd = {.start = systemd_start,
                                               .stop = systemd_stop,
                                               .release = systemd_release,
                                               .local = true};
