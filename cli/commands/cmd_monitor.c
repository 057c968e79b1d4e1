/* monitor: streams the agent's log. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cli/request.h"

enum { MONITOR_PENDING_MAX = 4 * 1024 * 1024 };

struct monitor_values {
    const char *level;
    bool json;
};

static const struct flag monitor_flags[] = {
    {"log-level", FLAG_STRING, offsetof(struct monitor_values, level), "level",
     "Log level: trace, debug, info, warn or err. The default is info."},
    {"log-json", FLAG_BOOL, offsetof(struct monitor_values, json), NULL,
     "Print log lines as JSON objects."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

struct monitor_stream {
    struct buf rest; /* an incomplete line */
    bool started;
};

/* Prints complete lines, because a piece may end within a character. */
static int print_piece(void *arg, struct slice piece)
{
    struct monitor_stream *stream = arg;
    struct buf *rest = &stream->rest;
    stream->started = true;
    buf_add_slice(rest, piece);
    if (!buf_ok(rest)) {
        return E_NOMEM;
    }
    const char *last = rest->len == 0 ? NULL : memrchr(rest->p, '\n', rest->len);
    if (last == NULL) {
        return 0;
    }
    const size_t n = (size_t)(last + 1 - rest->p);
    if (!cli_write_lines(slice_of(rest->p, n)) || fflush(stdout) != 0) {
        exit(0); /* the reader has exited, as in `monitor | head` */
    }
    rest->len -= n;
    memmove(rest->p, rest->p + n, rest->len);
    return 0;
}

/* The log may be idle for any time. */
static void on_log_idle(void *arg)
{
    struct monitor_stream *stream = arg;
    stream->started = true;
}

static int monitor_run(struct cli_call *call)
{
    const struct monitor_values *v = call->values;
    struct monitor_stream stream = {.rest = {.max = MONITOR_PENDING_MAX}};
    struct cli_request *q = cli_request(call, "GET", "/v1/agent/monitor");
    cli_param(q, "loglevel", v->level != NULL ? v->level : "info");
    cli_param_if(q, v->json, "logjson");
    q->transfer = &(struct http_transfer){.take = print_piece, .idle = on_log_idle, .arg = &stream};
    const bool succeeded = cli_try(q);
    buf_fini(&stream.rest);
    if (q->rc == E_EOF) {
        return cli_error("The agent closed the log stream. It has probably stopped or crashed.");
    }
    if (q->rc == E_CONN && stream.started) {
        return cli_error("Error reading the log stream: %s", q->error.text);
    }
    return succeeded ? 0
                     : cli_error("Error starting monitor: %s",
                                 q->rc == E_NOMEM ? err_text(E_NOMEM) : q->error.text);
}

const struct cli_command cli_monitor = {
    .name = "monitor",
    .synopsis = "Follow the agent's log",
    .help =
        "Prints the agent's log lines as they are written, until it is interrupted. The log level "
        "of this command is independent of the agent's own log level.",
    .example = "rollcall monitor -log-level=debug",
    .flags = monitor_flags,
    .values_size = sizeof(struct monitor_values),
    .api = CLI_AGENT_API,
    .long_running = true,
    .run = monitor_run,
};
