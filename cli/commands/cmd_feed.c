/* feed: prints the current state and then each change, as lines of JSON.
 *
 * If the stream breaks, the command resumes it at any server after the last complete change. The
 * lines of an incomplete change are then repeated, so a consumer must wait for the line with the
 * Index (docs/reference/feed.md). */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cli/request.h"

enum { FEED_RETRIES = 30, FEED_RETRY_S = 1, FEED_LINE_MAX = 4 * 1024 * 1024 };

struct feed_values {
    const char *key;
};

static const struct flag feed_flags[] = {
    {"key", FLAG_STRING, offsetof(struct feed_values, key), "prefix",
     "Stream the KV keys with this prefix instead of the whole catalog. Use \"\" for all keys."},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

struct feed_output {
    struct buf rest; /* an incomplete line */
    char index[24];  /* of the last complete change; empty before the first */
    bool received;   /* this connection has delivered data */
    bool open;       /* a change is incomplete */
};

/* Records the Index at the end of @line, if it has one. Returns false for a heartbeat. */
static bool feed_note(struct feed_output *o, struct slice line)
{
    static const char name[] = "\"Index\":";
    const size_t n = sizeof name - 1;
    size_t digits = 0;
    while (digits + 1 < line.len && line.p[line.len - 2 - digits] >= '0' &&
           line.p[line.len - 2 - digits] <= '9') {
        digits++;
    }
    const size_t before = line.len < digits + 1 ? 0 : line.len - digits - 1;
    if (digits > 0 && digits < sizeof o->index && before >= n &&
        memcmp(line.p + before - n, name, n) == 0) {
        (void)snprintf(o->index, sizeof o->index, "%.*s", (int)digits, line.p + before);
        const bool has_data = o->open || before > n + 1;
        o->open = false;
        return has_data;
    }
    o->open = true;
    return true;
}

static int feed_take(void *arg, struct slice piece)
{
    struct feed_output *o = arg;
    o->received = true;
    buf_add_slice(&o->rest, piece);
    const char *from = o->rest.p;
    const char *end = buf_ok(&o->rest) ? from + o->rest.len : from;
    const char *line;
    while ((line = memchr(from, '\n', (size_t)(end - from))) != NULL) {
        const struct slice one = slice_of(from, (size_t)(line - from));
        if (feed_note(o, one) && !cli_write_lines(slice_of(one.p, one.len + 1))) {
            exit(0); /* the reader has exited, as in `feed | head` */
        }
        from = line + 1;
    }
    if (fflush(stdout) != 0) {
        exit(0);
    }
    if (!buf_ok(&o->rest)) {
        return E_TOOBIG;
    }
    o->rest.len = (size_t)(end - from);
    memmove(o->rest.p, from, o->rest.len);
    return 0;
}

/* The feed may be idle for any time. */
static void feed_idle(void *arg)
{
    (void)arg;
}

static int feed_read(struct cli_call *call, struct feed_output *o, struct errmsg *e)
{
    const struct feed_values *v = call->values;
    const size_t mark = cli_mark(call);
    struct cli_request *q = cli_request(call, "GET", "/v1/x/feed");
    cli_param(q, "as", "lines");
    cli_param(q, "service", cli_arg(call, 0));
    cli_param(q, "key", v->key);
    cli_param(q, "from", o->index[0] != '\0' ? o->index : NULL);
    q->transfer = &(struct http_transfer){.take = feed_take, .idle = feed_idle, .arg = o};
    buf_reset(&o->rest);
    o->received = o->open = false;
    (void)cli_perform(q, e);
    const int rc = q->response.status == 429 || q->response.status >= 500 ? E_BUSY : q->rc;
    cli_release(call, mark);
    return rc;
}

static int feed_run(struct cli_call *call)
{
    struct feed_output o = {.rest = {.max = FEED_LINE_MAX}};
    struct errmsg e = {""};
    /* A refusal (E_INVAL) is final, and so is any error before the first change. */
    int rc = feed_read(call, &o, &e);
    for (int tries = 0; o.index[0] != '\0' && rc != E_INVAL && rc != E_TOOBIG && rc != E_NOMEM &&
                        tries < FEED_RETRIES;
         tries++) {
        tries = o.received ? 0 : tries;
        (void)sleep(FEED_RETRY_S);
        rc = feed_read(call, &o, &e);
    }
    buf_fini(&o.rest);
    return cli_error("Error reading the change feed: %s",
                     e.text[0] != '\0' ? e.text : err_text(rc));
}

const struct cli_command cli_feed = {
    .name = "feed",
    .args = "[options] [SERVICE]",
    .max_args = 1,
    .args_error = "Too many arguments (expected 0 or 1, got %d)",
    .synopsis = "Stream the catalog and its changes",
    .help =
        "Prints all instances and nodes as JSON lines, then prints each change until it is "
        "interrupted. With SERVICE, the output is limited to that service. If the server fails, "
        "the command continues on another server.",
    .example = "rollcall feed web",
    .flags = feed_flags,
    .values_size = sizeof(struct feed_values),
    .api = CLI_AGENT_API,
    .long_running = true,
    .run = feed_run,
};
