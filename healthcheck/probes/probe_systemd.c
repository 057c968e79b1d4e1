/* OS service: the state of a systemd unit, asked over D-Bus. Consul asks Windows and has nothing
 * for Linux; the texts are its own where they fit.
 *
 * Each run has a connection of its own to the bus: such checks are few, and nothing is left to
 * watch between them. Any user may ask. Without systemd, in a container say, the check is critical
 * and says why.
 *
 * Its library is loaded by the first such check: it brings six others along, a MiB of memory that
 * most agents have no use for. */
#include <dlfcn.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <systemd/sd-bus.h>

#include "base/list.h"
#include "healthcheck/probes/probe.h"

enum { TURN_MESSAGES = 16 }; /* handled in one turn of the loop */

#define FUNCTIONS(X)                  \
    X(sd_bus_open_system)             \
    X(sd_bus_call_method_async)       \
    X(sd_bus_get_fd)                  \
    X(sd_bus_get_events)              \
    X(sd_bus_process)                 \
    X(sd_bus_close_unref)             \
    X(sd_bus_message_get_error)       \
    X(sd_bus_message_get_errno)       \
    X(sd_bus_message_enter_container) \
    X(sd_bus_message_read)

#define POINTER(name) __typeof__(name) *name;
static struct {
    FUNCTIONS(POINTER)
    bool loaded;
} lib; /* written once, by the one thread that probes */

static bool systemd_load_library(void)
{
    void *so = lib.loaded ? NULL : dlopen("libsystemd.so.0", RTLD_NOW | RTLD_LOCAL);
    if (so == NULL) {
        return lib.loaded;
    }
    lib.loaded = true;
#define LOOK_UP(name)                                \
    do {                                             \
        void *at = dlsym(so, #name);                 \
        memcpy(&lib.name, &at, sizeof at);           \
        lib.loaded = lib.loaded && lib.name != NULL; \
    } while (0);
    FUNCTIONS(LOOK_UP)
    return lib.loaded;
}

static void systemd_fail(struct hc_probe *probe, const char *what, int error)
{
    char text[256];
    (void)snprintf(text, sizeof text, "Cannot query systemd for \"%.*s\": %s: %s",
                   (int)(probe->def->target.len < 100 ? probe->def->target.len : 100),
                   probe->def->target.p, what, strerrordesc_np(error));
    hc_probe_fail(probe, text);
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
    buf_add_char(out, '\0');
}

/* The one entry of the list that ListUnitsByNames() gives. */
static int on_units(sd_bus_message *m, void *arg, sd_bus_error *unused)
{
    (void)unused;
    struct hc_probe *probe = arg;
    const char *load;
    const char *active;
    const char *sub;
    const sd_bus_error *refused = lib.sd_bus_message_get_error(m);
    if (refused != NULL) {
        systemd_fail(probe, refused->name, lib.sd_bus_message_get_errno(m));
        return 0;
    }
    int rc = lib.sd_bus_message_enter_container(m, 'a', "(ssssssouso)");
    if (rc >= 0) {
        rc = lib.sd_bus_message_enter_container(m, 'r', "ssssssouso");
    }
    if (rc > 0) {
        rc = lib.sd_bus_message_read(m, "sssss", NULL, NULL, &load, &active, &sub);
    }
    if (rc <= 0) {
        systemd_fail(probe, "invalid response", EBADMSG);
        return 0;
    }
    hc_probe_note(probe, "the unit is %s", active);
    buf_add_str(&probe->output, "Service \"");
    buf_add_slice(&probe->output, probe->def->target);
    if (strcmp(active, "active") == 0 || strcmp(active, "reloading") == 0 ||
        strcmp(active, "refreshing") == 0) {
        buf_add_str(&probe->output, "\" is healthy");
        hc_probe_finish(probe, REG_PASSING);
    } else {
        bool known = strcmp(load, "loaded") == 0;
        buf_printf(&probe->output, "\" is unhealthy: %s (%s)", known ? active : load,
                   known ? sub : active);
        hc_probe_finish(probe, REG_CRITICAL);
    }
    return 0;
}

static void on_bus(uv_poll_t *handle, int status, int events);

/* Let the bus do what it can, then wait for what it wants. */
static void systemd_process(struct hc_probe *probe)
{
    struct hc_systemd *systemd = &probe->systemd;
    int rc = 1;
    for (int i = 0; i < TURN_MESSAGES && rc > 0 && probe->state == HC_PROBE_RUNNING; i++) {
        rc = lib.sd_bus_process(systemd->bus, NULL);
    }
    if (probe->state != HC_PROBE_RUNNING) {
        return;
    }
    int want = rc < 0 ? rc : lib.sd_bus_get_events(systemd->bus);
    if (want < 0) {
        systemd_fail(probe, "D-Bus", -want);
        return;
    }
    /* More may wait in its memory, where the loop does not see it: then a writable socket calls. */
    bool more = rc > 0 || (want & POLLOUT) != 0;
    /* Fails only for a closing handle. */
    (void)uv_poll_start(&systemd->poll, UV_READABLE | (more ? UV_WRITABLE : 0), on_bus);
}

static void on_bus(uv_poll_t *handle, int status, int events)
{
    (void)status; /* the bus finds errors itself */
    (void)events;
    systemd_process(container_of(handle, struct hc_probe, systemd.poll));
}

static void on_silence(struct hc_timer *timer, uint64_t now_ns)
{
    (void)now_ns;
    systemd_fail(container_of(timer, struct hc_probe, timer), "D-Bus", ETIMEDOUT);
}

static void systemd_start(struct hc_probe *probe)
{
    struct hc_systemd *systemd = &probe->systemd;
    *systemd = (struct hc_systemd){0};
    hc_timer_init(&probe->timer, on_silence);
    hc_schedule_set(&probe->loop->schedule, &probe->timer, probe->deadline_ns);
    systemd_add_unit_name(&probe->scratch, probe->def->target);
    if (!buf_ok(&probe->scratch)) {
        systemd_fail(probe, "D-Bus", ENOMEM);
        return;
    }
    if (!systemd_load_library()) {
        systemd_fail(probe, "libsystemd.so.0", ENOENT);
        return;
    }
    int rc = lib.sd_bus_open_system(&systemd->bus);
    if (rc >= 0) {
        rc = lib.sd_bus_call_method_async(systemd->bus, NULL, "org.freedesktop.systemd1",
                                          "/org/freedesktop/systemd1",
                                          "org.freedesktop.systemd1.Manager", "ListUnitsByNames",
                                          on_units, probe, "as", 1, probe->scratch.p);
    }
    if (rc >= 0) {
        rc = uv_poll_init(&probe->loop->uv, &systemd->poll, lib.sd_bus_get_fd(systemd->bus));
        systemd->live = rc == 0;
    }
    if (rc < 0) {
        systemd_fail(probe, "D-Bus", -rc);
        return;
    }
    systemd_process(probe);
}

static void on_closed(uv_handle_t *handle)
{
    hc_probe_stopped(container_of(handle, struct hc_probe, systemd.poll));
}

static void systemd_stop(struct hc_probe *probe)
{
    if (probe->systemd.live) {
        uv_close((uv_handle_t *)&probe->systemd.poll, on_closed);
    } else {
        hc_probe_stopped_soon(probe);
    }
}

/* Here, not in systemd_stop(): that may run inside of lib.sd_bus_process(). */
static void systemd_release(struct hc_probe *probe)
{
    if (probe->systemd.bus != NULL) {
        probe->systemd.bus = lib.sd_bus_close_unref(probe->systemd.bus); /* NULL */
    }
}

const struct hc_probe_kind hc_probe_systemd = {.start = systemd_start,
                                               .stop = systemd_stop,
                                               .release = systemd_release,
                                               .local = true};
