/* The server applies all steps of an undo within one request. While that request is idle, a second
 * request asks for its progress. */
#include "cli/undo_request.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/clock.h"
#include "cli/request.h"
#include "cli/command.h"
#include "cli/interrupt.h"

enum { PROGRESS_TIMEOUT_S = 2, LINE_INTERVAL_S = 10, ID_SIZE = 40 };

struct transfer {
    const struct undo_request *request;
    struct slice unsent;
    char id[ID_SIZE];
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

/* Runs once a second. A terminal gets one line that is overwritten; a log gets a line every 10 s.
 */
static void show_progress(void *arg)
{
    struct transfer *t = arg;
    char path[sizeof "/v1/x/progress/" + ID_SIZE];
    json_t *root = NULL;
    /* The running request still uses the client's list of addresses. */
    struct http_addresses addresses = *t->request->client->to;
    struct http_client client = *t->request->client;
    client.to = &addresses;
    client.warn = NULL;
    client.progress_s = PROGRESS_TIMEOUT_S;
    (void)snprintf(path, sizeof path, "/v1/x/progress/%s", t->id);
    const bool is_due = t->is_terminal || t->n_polls % LINE_INTERVAL_S == 0;
    t->n_polls++;
    if (is_due && answer_get(&client, path, &root, NULL) == 0) {
        (void)fprintf(stderr, "Applied %lld of %lld %s%s", object_int(root, "Applied"),
                      object_int(root, "Total"), t->request->unit, t->is_terminal ? "\r" : "\n");
        json_decref(root);
    }
}

static void report_failure(const struct undo_request *request, int status, const char *text)
{
    const bool is_refusal = (status >= 400 && status < 500) || status == 507 ||
                            strstr(text, status == 0 ? ": dial " : "(No cluster leader)") != NULL;
    if (strstr(text, "(Partially applied: ") != NULL) {
        (void)cli_error("Error! The undo is incomplete: %s", text);
    } else if (request->dry_run || is_refusal) {
        (void)cli_error("Error! %s: %s", request->refusal_prefix, text);
    } else {
        (void)cli_error(
            "Error! The undo was not confirmed: %s\nCheck `rollcall history` before you repeat it.",
            text);
    }
}

json_t *undo_request_send(struct undo_request *request)
{
    struct transfer t = {
        .request = request, .unsent = request->body, .is_terminal = isatty(STDERR_FILENO) == 1};
    const struct http_transfer transfer = {.next = request->body.len > 0 ? next_body_part : NULL,
                                           .size = request->body.len,
                                           .idle = show_progress,
                                           .arg = &t};
    struct buf path = BUF_INIT;
    struct http_answer answer = {.status = 0};
    struct errmsg e = {"out of memory"};
    (void)snprintf(t.id, sizeof t.id, "%d-%" PRId64, (int)getpid(), clock_wall_ns());
    buf_add_slice(&path, request->path);
    buf_printf(&path, "%sprogress=%s%c", request->dry_run ? "dry-run&" : "", t.id, '\0');
    if (!request->dry_run) {
        cli_interrupt(NULL, "Interrupted. A server that has started the undo continues it.\n");
    }
    const bool succeeded =
        buf_ok(&path) && http_transfer(request->client, "PUT", path.p, &transfer, &answer, &e) == 0;
    cli_interrupt(NULL, NULL);
    buf_fini(&path);
    if (t.is_terminal && t.n_polls > 0) {
        (void)fputs("\033[K", stderr);
    }
    request->filtered = strcmp(answer.rights.filtered, "true") == 0;
    if (!succeeded) {
        report_failure(request, answer.status, e.text);
        return NULL;
    }
    json_t *root = json_loadb(answer.body.p, answer.body.len, JSON_ALLOW_NUL, NULL);
    buf_fini(&answer.body);
    if (root == NULL) {
        report_failure(request, answer.status, "the response is not valid JSON");
    }
    return root;
}
