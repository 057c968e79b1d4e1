/* What is common to all kinds: the table of kinds, and how a run ends.
 *
 *   IDLE ── start ──► RUNNING ── finish or cancel ──► STOPPING ── all closed ──► IDLE, done()
 */
#include "healthcheck/probes/probe.h"

#include <assert.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/list.h"
#include "base/log/log.h"

/* No `default`: a new kind breaks the build here. */
static const struct hc_probe_kind *probe_kind_of(uint8_t kind)
{
    switch ((enum reg_probe_kind)kind) {
        case REG_PROBE_HTTP:
            return &hc_probe_http;
        case REG_PROBE_TCP:
            return &hc_probe_tcp;
        case REG_PROBE_UDP:
            return &hc_probe_udp;
        case REG_PROBE_GRPC:
            return &hc_probe_grpc;
        case REG_PROBE_H2PING:
            return &hc_probe_h2ping;
        case REG_PROBE_SCRIPT:
            return &hc_probe_script;
        case REG_PROBE_OS_SERVICE:
            return &hc_probe_systemd;
        case REG_PROBE_DOCKER:
            return &hc_probe_docker;
        case REG_PROBE_NONE:
        case REG_PROBE_TTL:
        case REG_PROBE_ALIAS:
            return NULL;
    }
    return NULL; /* a kind from a later version */
}

bool hc_probe_runs(uint8_t kind)
{
    return probe_kind_of(kind) != NULL;
}

bool hc_probe_goes_out(uint8_t kind)
{
    const struct hc_probe_kind *k = probe_kind_of(kind);
    return k != NULL && !k->local;
}

static void on_timer(struct hc_timer *timer, uint64_t now_ns)
{
    (void)now_ns;
    hc_probe_stopped(container_of(timer, struct hc_probe, timer));
}

void hc_probe_init(struct hc_probe *probe,
                   struct hc_loop *loop,
                   void (*done)(struct hc_probe *probe))
{
    *probe = (struct hc_probe){.loop = loop, .done = done, .state = HC_PROBE_IDLE};
    hc_conn_init(&probe->conn, loop);
    hc_timer_init(&probe->timer, on_timer);
}

void hc_probe_fini(struct hc_probe *probe)
{
    assert(probe->state == HC_PROBE_IDLE);
    hc_conn_fini(&probe->conn);
    hc_tail_fini(&probe->tail);
    buf_fini(&probe->output);
    buf_fini(&probe->text_url);
    buf_fini(&probe->text);
    buf_fini(&probe->reason);
    buf_fini(&probe->scratch);
}

static void probe_buf_reset(struct buf *b)
{
    if (b->cap > HC_CONN_KEEP) {
        buf_fini(b);
    }
    buf_reset(b);
}

void hc_probe_start(struct hc_probe *probe, const struct reg_probe *def, size_t output_max)
{
    assert(owner_is_here(&probe->loop->owner));
    assert(probe->state == HC_PROBE_IDLE);
    probe->kind = probe_kind_of(def->kind);
    assert(probe->kind != NULL);
    probe_buf_reset(&probe->output);
    probe_buf_reset(&probe->text_url);
    probe_buf_reset(&probe->text);
    probe_buf_reset(&probe->reason);
    probe_buf_reset(&probe->scratch);
    hc_tail_reset(&probe->tail, output_max);
    int64_t timeout = def->timeout_ns > 0 ? def->timeout_ns : HC_TIMEOUT_DEFAULT_NS;
    probe->started_ns = hc_loop_now();
    probe->deadline_ns = probe->started_ns + (uint64_t)timeout;
    probe->def = def;
    probe->output_max = output_max;
    probe->canceled = false;
    probe->cause = HC_CAUSE_TARGET;
    probe->silent = false;
    probe->refused = false;
    probe->only_connected = false;
    probe->n_requests = 0;
    probe->has_retried = false;
    probe->why[0] = '\0';
    probe->state = HC_PROBE_RUNNING;
    probe->kind->start(probe);
}

void hc_probe_stopped(struct hc_probe *probe)
{
    assert(probe->state == HC_PROBE_STOPPING);
    if (probe->kind->release != NULL) {
        probe->kind->release(probe);
    }
    probe->def = NULL;
    probe->state = HC_PROBE_IDLE;
    probe->done(probe); /* our last touch */
}

void hc_probe_stopped_soon(struct hc_probe *probe)
{
    hc_timer_init(&probe->timer, on_timer);
    hc_schedule_set(&probe->loop->schedule, &probe->timer, 0);
}

static void on_conn_closed(struct hc_conn *c)
{
    hc_probe_stopped(container_of(c, struct hc_probe, conn));
}

static void probe_stop(struct hc_probe *probe)
{
    probe->state = HC_PROBE_STOPPING;
    hc_schedule_clear(&probe->loop->schedule, &probe->timer);
    if (probe->kind->stop != NULL) {
        probe->kind->stop(probe);
    } else if (probe->conn.state != HC_CONN_CLOSED) {
        hc_conn_close(&probe->conn, on_conn_closed);
    } else {
        hc_probe_stopped_soon(probe);
    }
}

void hc_probe_note(struct hc_probe *probe, const char *fmt, ...)
{
    if (probe->why[0] != '\0' || !log_enabled(LOG_LEVEL_DEBUG)) {
        return;
    }
    va_list ap;
    va_start(ap, fmt);
    (void)vsnprintf(probe->why, sizeof probe->why, fmt, ap); /* cut if it is long */
    va_end(ap);
}

void hc_probe_finish(struct hc_probe *probe, enum reg_status status)
{
    if (probe->state != HC_PROBE_RUNNING) {
        return;
    }
    probe->status = status;
    probe_stop(probe);
}

void hc_probe_keep_connection(struct hc_probe *probe)
{
    if (probe->keeps_connection && probe->conn.state == HC_CONN_OPEN) {
        probe->watch = hc_conn_keep(&probe->conn, probe->h2.session);
        probe->h2.session = NULL;
    }
}

void hc_probe_fail(struct hc_probe *probe, const char *text)
{
    hc_probe_note(probe, "%s", text);
    buf_reset(&probe->output);
    buf_add_str(&probe->output, text);
    hc_probe_finish(probe, REG_CRITICAL);
}

void hc_probe_cancel(struct hc_probe *probe)
{
    assert(owner_is_here(&probe->loop->owner));
    if (probe->state == HC_PROBE_RUNNING) {
        probe->canceled = true;
        probe_stop(probe);
    }
}
