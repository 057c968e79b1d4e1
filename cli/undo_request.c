/* The server applies all steps of an undo within one request. While that request is idle, a second
 * request polls its progress. */
#include "cli/undo_request.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/clock.h"
#include "cli/interrupt.h"

enum { PROGRESS_TIMEOUT_S = 2, LINE_INTERVAL_S = 10 };

struct transfer {
    struct cli_call *call;
    const char *id;
    const char *unit;
    struct slice unsent;
    unsigned n_polls;
    bool is_terminal;
};

static int next_body_part(void *arg, char *to, size_t size)
{
    struct transfer *t = arg;
    const size_t n = MIN(size, t->unsent.len);
    memcpy(to, t->unsent.p, n);
    t->unsent = slice_from(t->unsent, n);
    return (int)n;
}

/* Runs once a second. A terminal gets one line that is overwritten. A log gets one every 10 s. */
static void show_progress(void *arg)
{
    struct transfer *t = arg;
    const size_t mark = cli_mark(t->call);
    struct cli_request *q = cli_get(t->call, "/v1/x/progress/%s", t->id);
    /* The running request still uses the client's list of addresses. */
    struct http_addresses addresses = *q->client.to;
    q->client.to = &addresses;
    q->client.warn = NULL;
    q->client.progress_s = PROGRESS_TIMEOUT_S;
    const bool is_due = t->is_terminal || t->n_polls % LINE_INTERVAL_S == 0;
    t->n_polls++;
    if (is_due && cli_try(q)) {
        (void)fprintf(stderr, "Applied %lld of %lld %s%s", object_int(q->json, "Applied"),
                      object_int(q->json, "Total"), t->unit, t->is_terminal ? "\r" : "\n");
    }
    cli_release(t->call, mark);
}

static void report_failure(bool dry_run, const char *refusal, int status, const char *text)
{
    const bool is_refusal = (status >= 400 && status < 500) || status == 507 ||
                            strstr(text, status == 0 ? ": dial " : "(No cluster leader)") != NULL;
    if (strstr(text, "(Partially applied: ") != NULL) {
        (void)cli_error("Error! The undo is incomplete: %s", text);
    } else if (dry_run || is_refusal) {
        (void)cli_error("Error! %s: %s", refusal, text);
    } else {
        (void)cli_error(
            "Error! The undo was not confirmed: %s\nCheck `rollcall history` before you repeat it.",
            text);
    }
}

json_t *undo_request_send(struct cli_request *q,
                          bool dry_run,
                          const char *unit,
                          const char *refusal)
{
    struct transfer t = {.call = q->call,
                         .id = cli_sprintf(q->call, "%d-%" PRId64, (int)getpid(), clock_wall_ns()),
                         .unit = unit,
                         .unsent = q->body,
                         .is_terminal = isatty(STDERR_FILENO) == 1};
    q->transfer = &(struct http_transfer){.next = q->body.len > 0 ? next_body_part : NULL,
                                          .size = q->body.len,
                                          .idle = show_progress,
                                          .arg = &t};
    cli_param_if(q, dry_run, "dry-run");
    cli_param(q, "progress", t.id);
    if (!dry_run) {
        cli_interrupt(NULL, "Interrupted. A server that has started the undo continues it.\n");
    }
    const bool succeeded = cli_try(q);
    cli_interrupt(NULL, NULL);
    q->transfer = NULL;
    if (t.is_terminal && t.n_polls > 0) {
        (void)fputs("\033[K", stderr);
    }
    if (!json_is_object(cli_json(q)) && !json_is_array(q->json)) {
        report_failure(dry_run, refusal, q->response.status,
                       succeeded ? "the response is not valid JSON" : q->error.text);
        return NULL;
    }
    return q->json;
}

bool undo_request_is_filtered(const struct cli_request *q)
{
    return strcmp(q->response.rights.filtered, "true") == 0;
}
