/* Sends PUT /v1/x/snapshot-agents/NAME. A report is repeated until the servers accept it, because a
 * lost success would raise an alert. */
#include "cli/snapshot/status_report.h"

#include <ctype.h>
#include <inttypes.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/hash.h"
#include "base/log/log.h"
#include "base/text/json_emit.h"

enum { RETRY_MAX_S = 300, TIMEOUT_MS = 10000, NS_PER_MS = 1000000 };

void status_report_init(struct status_report *report,
                        struct cli_call *call,
                        const char *dir,
                        uint64_t interval_ms)
{
    *report = (struct status_report){
        .call = call, .interval_ms = interval_ms, .path = dir, .is_pending = true};
    (void)gethostname(report->host, sizeof report->host - 1); /* a failure leaves it empty */
    char current[PATH_MAX];
    if (dir[0] != '/' && getcwd(current, sizeof current) != NULL) {
        report->path = strcmp(dir, ".") == 0 ? cli_sprintf(call, "%s", current)
                                             : cli_sprintf(call, "%s/%s", current, dir);
    }
    struct buf *name = cli_buf(call);
    for (const char *c = report->host; *c != '\0'; c++) {
        buf_add_char(name, (char)(isalnum((unsigned char)*c) || *c == '.' ? *c : '-'));
    }
    buf_printf(name, "-%08" PRIx32, crc32c(0, report->path, strlen(report->path)));
    report->name = cli_string(name);
}

void status_report_set(struct status_report *report,
                       int64_t previous_ns,
                       int64_t saved_ns,
                       const struct errmsg *error)
{
    report->previous_ns = previous_ns;
    report->saved_ns = saved_ns;
    report->error = *error;
    report->is_pending = true;
}

static const char *report_file_name(struct cli_call *call, int64_t date_ns)
{
    return date_ns != 0 ? cli_sprintf(call, "consul-%" PRId64 ".snap", date_ns) : "";
}

static int status_report_upload(const struct status_report *report, struct errmsg *e)
{
    struct cli_call *call = report->call;
    struct buf *body = cli_buf(call);
    struct json j = json_to(body);
    json_emit(&j, "{Host:?,Path:?,Interval:?,Previous:?,File:?,Error:?}", J(report->host),
              J(report->path), J_DURATION((int64_t)report->interval_ms * NS_PER_MS),
              J(report_file_name(call, report->previous_ns)),
              J(report_file_name(call, report->saved_ns)), J(report->error.text));
    struct cli_request *q = cli_request(call, "PUT", "/v1/x/snapshot-agents/%s", report->name);
    q->body = slice_str(cli_string(body));
    q->client.stale = false;
    q->client.deadline_ms = clock_mono_ms() + TIMEOUT_MS;
    return cli_perform(q, e);
}

uint64_t status_report_send(struct status_report *report)
{
    if (report->interval_ms == 0 || !report->is_pending) {
        return UINT64_MAX;
    }
    struct errmsg e = {""};
    const size_t mark = cli_mark(report->call);
    report->is_pending = status_report_upload(report, &e) != 0;
    cli_release(report->call, mark);
    if (!report->is_pending) {
        report->retry_s = 0;
        return UINT64_MAX;
    }
    if (report->retry_s == 0) {
        log_warn("snapshot", "Cannot report to the servers for `rollcall status`: error=\"%s\"",
                 e.text);
    }
    report->retry_s = MIN(MAX(2 * report->retry_s, 1U), (unsigned)RETRY_MAX_S);
    return clock_mono_ms() + (report->retry_s * 1000ULL);
}
