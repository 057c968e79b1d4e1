/* feed: everything there is, then each change, as lines of JSON.
 *
 * The stream breaks when a server stops; then it goes on at whichever answers, behind the last line
 * that was complete. What was printed of a change that was not is told again: a reader of the
 * output takes a change to be over with its Index, as docs/reference/feed.md says. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cli/command.h"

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
    struct buf rest; /* of a line that is not complete */
    char index[24];  /* of the last complete change; "": of none */
    bool came;       /* something, since the last connection */
    bool open;       /* a line of a change that is not complete */
};

/* A line ends with its Index, if it has one. False: it is a mere sign of life. */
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
        const bool tells = o->open || before > n + 1;
        o->open = false;
        return tells;
    }
    o->open = true;
    return true;
}

static int feed_take(void *arg, struct slice piece)
{
    struct feed_output *o = arg;
    o->came = true;
    buf_add_slice(&o->rest, piece);
    const char *from = o->rest.p;
    const char *end = buf_ok(&o->rest) ? from + o->rest.len : from;
    const char *line;
    while ((line = memchr(from, '\n', (size_t)(end - from))) != NULL) {
        const struct slice one = slice_of(from, (size_t)(line - from));
        if (feed_note(o, one) && !cli_write_lines(slice_of(one.p, one.len + 1))) {
            exit(0); /* nobody reads on: `feed | head` is done */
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

/* Changes come when they come. */
static void feed_idle(void *arg)
{
    (void)arg;
}

static int feed_ask(struct cli_call *call, struct feed_output *o, struct errmsg *e)
{
    const struct feed_values *v = call->values;
    struct buf path = BUF_INIT;
    struct http_answer a = {.status = 0};
    const struct http_transfer lines = {.take = feed_take, .idle = feed_idle, .arg = o};
    buf_add_str(&path, "/v1/x/feed?as=lines");
    if (call->n_args > 0) {
        buf_add_str(&path, "&service=");
        http_escape_query(&path, slice_str(call->args[0]));
    }
    if (v->key != NULL) {
        buf_add_str(&path, "&key=");
        http_escape_query(&path, slice_str(v->key));
    }
    buf_add_str(&path, o->index[0] != '\0' ? "&from=" : "");
    buf_add_str(&path, o->index);
    buf_add_char(&path, '\0');
    buf_reset(&o->rest);
    o->came = o->open = false;
    const int rc =
        buf_ok(&path) ? http_transfer(&call->client, "GET", path.p, &lines, &a, e) : E_NOMEM;
    buf_fini(&path);
    buf_fini(&a.body);
    return a.status == 429 || a.status >= 500 ? E_BUSY : rc;
}

static int feed_run(struct cli_call *call)
{
    struct feed_output o = {.rest = {.max = FEED_LINE_MAX}};
    struct errmsg e = {""};
    if (call->n_args > 1) {
        return cli_usage_error(call, "Too many arguments (expected 0 or 1, got %d)", call->n_args);
    }
    /* A refusal (E_INVAL) is final, and so is a server that was never there. */
    int rc = feed_ask(call, &o, &e);
    for (int tries = 0; o.index[0] != '\0' && rc != E_INVAL && rc != E_TOOBIG && rc != E_NOMEM &&
                        tries < FEED_RETRIES;
         tries++) {
        tries = o.came ? 0 : tries;
        (void)sleep(FEED_RETRY_S);
        rc = feed_ask(call, &o, &e);
    }
    buf_fini(&o.rest);
    return cli_error("Error reading the change feed: %s",
                     e.text[0] != '\0' ? e.text : err_text(rc));
}

const struct cli_command cli_feed = {
    .name = "feed",
    .args = "[options] [SERVICE]",
    .synopsis = "Stream the catalog and its changes",
    .help =
        "Prints all instances and nodes as JSON lines, then prints each change until it is "
        "interrupted. With SERVICE, the output is limited to that service. If the server fails, "
        "the command continues on another server.",
    .example = "rollcall feed web",
    .flags = feed_flags,
    .values_size = sizeof(struct feed_values),
    .http = true,
    .long_running = true,
    .run = feed_run,
};
