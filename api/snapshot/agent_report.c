/* A restore returns an earlier report, and an agent may not report again for a day. A report from
 * before the last restore therefore has no error, and its interval begins at that restore. */
#include "api/snapshot/agent_report.h"

#include <sys/param.h>

#include "base/clock.h"
#include "base/log/problems.h"
#include "base/text/json_emit.h"
#include "base/text/json_reader.h"
#include "registry/routes/route_check.h"

/* A snapshot may be one interval late, within these limits. The upper one covers a slow download,
 * and the hour by which daylight saving time moves a cron job. */
enum { LATE_MIN_MS = 10 * 1000, LATE_MAX_MS = 2 * 3600 * 1000 };

#define INTERVAL_MAX_MS (INT64_MAX / 1000000) /* the longest duration */

static void report_read_text(struct slice object,
                             const char *member,
                             char out[SNAPSHOT_AGENT_TEXT_SIZE])
{
    struct rj_value value;
    struct buf text = BUF_INIT;
    if (rj_member(object, member, &value) && value.type == RJ_STRING) {
        rj_text(&value, &text);
    }
    problem_copy_text(out, SNAPSHOT_AGENT_TEXT_SIZE, buf_slice(&text));
    buf_fini(&text);
}

static int64_t snapshot_agent_interval_ms(const struct job_report *report)
{
    return (int64_t)job_report_number(report->value, "IntervalMs", INTERVAL_MAX_MS, 0);
}

static bool snapshot_agent_is_valid(const struct job_report *report)
{
    return snapshot_agent_name_check(report->name, NULL) == 0 &&
           snapshot_agent_interval_ms(report) > 0;
}

const struct job_kind snapshot_agent_jobs = {.prefix = SNAPSHOT_AGENT_PREFIX,
                                             .max_reports = SNAPSHOT_AGENTS_MAX,
                                             .date_member = "Since",
                                             .index_member = "SinceIndex",
                                             .restarts_at_restore = true,
                                             .is_valid = snapshot_agent_is_valid};

void snapshot_agent_report_decode(struct reg_reader *reader,
                                  const struct job_report *stored,
                                  struct snapshot_agent_report *out)
{
    *out = (struct snapshot_agent_report){.key = stored->key,
                                          .name = stored->name,
                                          .interval_ms = snapshot_agent_interval_ms(stored),
                                          .since_ns = stored->date_ns,
                                          .since_index = stored->date_index,
                                          .age_ms = stored->age_ms};
    report_read_text(stored->value, "Host", out->host);
    report_read_text(stored->value, "Path", out->path);
    report_read_text(stored->value, "File", out->file);
    if (stored->modify_index > reg_restored_index(reader)) {
        report_read_text(stored->value, "Error", out->error);
    }
}

void snapshot_agent_report_encode(struct buf *out, const struct snapshot_agent_report *report)
{
    struct json j = json_to(out);
    json_emit(&j, "{Host:?,Path:?,IntervalMs:?,File:?,Error:?,Since:?", J(report->host),
              J(report->path), J(report->interval_ms), J(report->file), J(report->error),
              J_DATE(report->since_ns));
    if (report->since_index != 0) {
        json_emit(&j, "SinceIndex:?", J(report->since_index));
    }
    json_obj_end(&j);
}

void snapshot_agent_reports_each(struct reg_reader *reader,
                                 void (*each)(void *arg,
                                              const struct snapshot_agent_report *report),
                                 void *arg)
{
    struct job_reports reports;
    struct job_report stored;
    job_reports_begin(&reports, reader, &snapshot_agent_jobs, clock_wall_ns());
    while (job_reports_next(&reports, &stored)) {
        struct snapshot_agent_report report;
        snapshot_agent_report_decode(reader, &stored, &report);
        each(arg, &report);
    }
    job_reports_end(&reports);
}

bool snapshot_agent_is_overdue(const struct snapshot_agent_report *report)
{
    const int64_t late_ms = MIN(MAX(report->interval_ms, LATE_MIN_MS), LATE_MAX_MS);
    return report->age_ms > report->interval_ms + late_ms;
}

int snapshot_agent_name_check(struct slice name, struct errmsg *e)
{
    return route_check_name(name, "the agent's name", SNAPSHOT_AGENT_NAME_MAX, e);
}
