/* What targets answer to probes: HTTP with its redirects, gRPC, HTTP/2 ping, and what a proxy says
 * to CONNECT. A probe reads the same in one piece and in two, and comes to its end with a status.
 *
 * The probes are the real ones; the connection below them (conn_uv.h) is played here. An input: a
 * byte for the kind and the protocol, one for where the answer is cut in two, the answer. Who was
 * sent elsewhere by the first part gets the second one there. */
#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/list.h"
#include "healthcheck/probes/http_request.h"
#include "healthcheck/probes/probe.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { TAIL = 64 };

static struct hc_loop loop; /* of which only the schedule is used */
static struct hc_probe probe;
static struct hc_socket nobody;
static bool finished;
static unsigned connections;
static bool speaks_h2;

/* ---- the connection: it opens when it is told to ---- */

void hc_conn_init(struct hc_conn *c, struct hc_loop *l)
{
    *c = (struct hc_conn){.loop = l, .socket = &nobody};
}

void hc_conn_fini(struct hc_conn *c)
{
    assert(c->state == HC_CONN_CLOSED);
}

void hc_conn_start(struct hc_conn *c, const struct hc_conn_options *o)
{
    assert(c->state == HC_CONN_CLOSED && o->host.len <= URL_HOST_MAX);
    c->state = HC_CONN_CONNECTING;
    connections++;
}

void hc_conn_write(struct hc_conn *c, struct slice s)
{
    assert(c->state == HC_CONN_OPEN && (s.len == 0 || s.p != NULL));
}

void hc_conn_end_output(struct hc_conn *c)
{
    assert(c->state == HC_CONN_OPEN);
}

void hc_conn_close(struct hc_conn *c, void (*closed)(struct hc_conn *c))
{
    c->state = HC_CONN_CLOSING;
    c->closed = closed;
}

struct hc_watch *hc_conn_keep(struct hc_conn *c, nghttp2_session *session)
{
    assert(c->state == HC_CONN_OPEN);
    nghttp2_session_del(session);
    return NULL; /* the limit is reached */
}

bool hc_conn_is_h2(const struct hc_conn *c)
{
    (void)c;
    return speaks_h2;
}

void hc_conn_errno_text(char *out, size_t size, int uv_error)
{
    (void)snprintf(out, size, "%d", uv_error);
}

/* ---- a run ---- */

static void on_done(struct hc_probe *p)
{
    (void)p;
    finished = true;
}

/* What is closing closes, what is connecting opens. */
static void settle(void)
{
    struct hc_conn *c = &probe.conn;
    while (!finished && c->state != HC_CONN_OPEN) {
        if (c->state == HC_CONN_CLOSING) {
            c->state = HC_CONN_CLOSED;
            c->closed(c);
        } else if (c->state == HC_CONN_CONNECTING) {
            c->state = HC_CONN_OPEN;
            c->on_open(c);
        } else {
            assert(hc_schedule_step(&loop.schedule, UINT64_MAX, 1) == 1);
        }
    }
}

/* In memory of its own, so that reading past it is seen. */
static void say(struct slice bytes)
{
    settle();
    if (finished || bytes.len == 0) {
        return;
    }
    char *copy = malloc(bytes.len);
    assert(copy != NULL);
    memcpy(copy, bytes.p, bytes.len);
    probe.conn.on_data(&probe.conn, slice_of(copy, bytes.len));
    free(copy);
}

/* Returns the status; REG_STATUS_OTHER if it was sent elsewhere. */
static enum reg_status run(const struct reg_probe *def, struct slice first, struct slice second)
{
    finished = false;
    connections = 0;
    probe.status = REG_STATUS_OTHER;
    hc_probe_start(&probe, def, TAIL);
    say(first);
    say(second);
    settle();
    while (!finished) { /* as often as it was sent elsewhere */
        probe.conn.on_end(&probe.conn, E_EOF);
        settle();
    }
    assert(probe.status != REG_STATUS_OTHER && !probe.canceled);
    assert(def->kind != REG_PROBE_HTTP || probe.output.len <= 2 * URL_MAX + HC_HTTP_REASON_MAX);
    return connections > 1 ? REG_STATUS_OTHER : probe.status;
}

static void ask_proxy(struct slice answer)
{
    struct errmsg e = {""};
    char *copy = malloc(answer.len + 1);
    assert(copy != NULL);
    memcpy(copy, answer.p, answer.len);
    char *exact = realloc(copy, answer.len == 0 ? 1 : answer.len);
    int rc = hc_http_connected(slice_of(exact, answer.len), &e);
    assert((rc == 0) == (e.text[0] == '\0'));
    free(exact);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct reg_probe defs[] = {
        {.kind = REG_PROBE_HTTP, .target = SLICE_LIT("http://a/b")},
        {.kind = REG_PROBE_GRPC, .target = SLICE_LIT("a:1/s")},
        {.kind = REG_PROBE_H2PING, .target = SLICE_LIT("a:1")},
    };
    if (size < 2) {
        return 0;
    }
    const struct slice answer = slice_of((const char *)data + 2, size - 2);
    const size_t cut = data[1] * answer.len / 256;
    const unsigned i = data[0] % 4;
    speaks_h2 = data[0] % 8 > 3;
    if (i == 3) {
        ask_proxy(answer);
        return 0;
    }
    if (probe.done == NULL) {
        hc_schedule_init(&loop.schedule);
        hc_probe_init(&probe, &loop, on_done);
        probe.keeps_connection = true;
    }
    enum reg_status whole = run(&defs[i], answer, slice_of(NULL, 0));
    enum reg_status parts =
        run(&defs[i], slice_of(answer.p, cut), slice_of(answer.p + cut, answer.len - cut));
    assert(whole == parts);
    return 0;
}
