/* A restore returns an earlier report, and an agent may not report again for a day. A report from
 * before the last restore therefore has no error, and its interval begins at that restore. */
#include "api/snapshot/agent_report.h"

#include <sys/param.h>

#include "base/clock.h"
#include "base/date.h"
#include "base/log/problems.h"
#include "base/text/json_emit.h"
#include "registry/core/age.h"
#include "registry/routes/route_check.h"
#include "registry/routes/route_json.h"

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

static uint64_t report_read_number(struct slice object,
                                   const char *member,
                                   uint64_t max,
                                   uint64_t fallback)
{
    struct rj_value value;
    return rj_member(object, member, &value) ? slice_to_u64_or(value.raw, max, fallback) : fallback;
}

bool snapshot_agent_report_read(struct reg_reader *reader,
                                const struct reg_kv *entry,
                                struct snapshot_agent_report *out)
{
    const uint64_t index = entry->modify_index;
    const uint64_t restored_index = reg_restored_index(reader);
    const uint64_t since_index = report_read_number(entry->value, "SinceIndex", index, index);
    *out = (struct snapshot_agent_report){
        .key = entry->key,
        .name = slice_from(entry->key, strlen(SNAPSHOT_AGENT_PREFIX)),
        .modify_index = index,
        .interval_ms = (int64_t)report_read_number(entry->value, "IntervalMs", INTERVAL_MAX_MS, 0),
        .since_index = MAX(since_index, restored_index)};
    char since[SNAPSHOT_AGENT_TEXT_SIZE];
    report_read_text(entry->value, "Since", since);
    report_read_text(entry->value, "Host", out->host);
    report_read_text(entry->value, "Path", out->path);
    report_read_text(entry->value, "File", out->file);
    if (index > restored_index) {
        report_read_text(entry->value, "Error", out->error);
    }
    return snapshot_agent_name_check(out->name, NULL) == 0 && out->interval_ms > 0 &&
           date_parse(slice_str(since), &out->since_ns) == 0;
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
    struct reg_iter it;
    struct reg_kv entry;
    struct snapshot_agent_report report;
    reg_kvs(reader, &it, SLICE_LIT(SNAPSHOT_AGENT_PREFIX), slice_of(NULL, 0));
    for (unsigned seen = 0; seen < 2 * SNAPSHOT_AGENTS_MAX && reg_kvs_next(&it, &entry); seen++) {
        if (snapshot_agent_report_read(reader, &entry, &report)) {
            each(arg, &report);
        }
    }
    reg_iter_end(&it);
}

bool snapshot_agent_is_overdue(struct reg_reader *reader,
                               const struct snapshot_agent_report *report)
{
    const int64_t late_ms = MIN(MAX(report->interval_ms, LATE_MIN_MS), LATE_MAX_MS);
    return reg_age(reader, report->since_index, report->since_ns, clock_wall_ns()).min_ms >
           report->interval_ms + late_ms;
}

int snapshot_agent_name_check(struct slice name, struct errmsg *e)
{
    return route_check_name(name, "the agent's name", SNAPSHOT_AGENT_NAME_MAX, e);
}
