/* PUT /v1/x/snapshot-agents/NAME. The endpoint needs only the permission to save a snapshot, so the
 * server writes the key on the agent's behalf.
 *
 * An agent's name follows from its host name and its directory. A container gets a new host name at
 * each start, so a report also deletes the reports that the same agent has left under other names.
 */
#include "api/endpoints/common.h"
#include "api/snapshot/agent_report.h"
#include "base/clock.h"
#include "base/log/problems.h"

enum { NS_PER_MS = 1000000 };

struct report_request {
    struct slice host, path;
    int64_t interval_ns;
    struct slice previous; /* the newest file before the attempt */
    /* The result of the attempt. Both are empty at the agent's start. */
    struct slice file, error;
};

static const struct decode_field request_fields[] = {
    DECODE_FIELD("Host", STR, struct report_request, host),
    DECODE_FIELD("Path", STR, struct report_request, path),
    DECODE_FIELD("Interval", DURATION, struct report_request, interval_ns),
    DECODE_FIELD("Previous", STR, struct report_request, previous),
    DECODE_FIELD("File", STR, struct report_request, file),
    DECODE_FIELD("Error", STR, struct report_request, error),
};
static const struct decode_object request_object = {
    .go_name = "SnapshotAgentReport",
    .size = sizeof(struct report_request),
    .fields = request_fields,
    .n_fields = sizeof request_fields / sizeof request_fields[0],
    .tolerant = true, /* a later agent may report more */
};

struct report_update {
    struct api_req *r;
    const struct report_request *in;
    struct snapshot_agent_report report; /* the new one */
    bool is_first_success;
};

/* Applies the request to the stored report of the agent, or to an empty one. */
static void update_own_report(struct report_update *update)
{
    const struct report_request *in = update->in;
    struct snapshot_agent_report *report = &update->report;
    struct reg_reader *reader = update->r->reader;
    struct job_report stored;
    if (job_report_find(reader, &snapshot_agent_jobs, update->r->tail, &stored)) {
        snapshot_agent_report_decode(reader, &stored, report);
    } else {
        *report = (struct snapshot_agent_report){.since_ns = clock_wall_ns()};
    }
    update->is_first_success = in->file.len > 0 && report->file[0] == '\0';
    report->interval_ms = in->interval_ns / NS_PER_MS;
    problem_copy_text(report->host, sizeof report->host, in->host);
    problem_copy_text(report->path, sizeof report->path, in->path);
    if (in->file.len > 0 || in->error.len > 0) {
        problem_copy_text(report->error, sizeof report->error, in->error);
    }
    if (in->file.len > 0) {
        problem_copy_text(report->file, sizeof report->file, in->file);
        report->since_ns = clock_wall_ns();
        report->since_index = 0;
    } else if (in->previous.len > 0) {
        problem_copy_text(report->file, sizeof report->file, in->previous);
    }
}

/* Returns true if the agent continues the directory of @stored. So it does if @stored never had a
 * file, and differs only in a host name or in a path that has since been corrected. */
static bool update_replaces(void *arg, const struct job_report *stored)
{
    const struct report_update *update = arg;
    struct snapshot_agent_report other;
    snapshot_agent_report_decode(update->r->reader, stored, &other);
    if (other.file[0] != '\0') {
        return slice_is(update->in->previous, other.file);
    }
    return update->is_first_success && (strcmp(other.host, update->report.host) == 0 ||
                                        strcmp(other.path, update->report.path) == 0);
}

/* The store is fresh. */
static void snapshot_agent_store(struct api_req *r)
{
    struct report_update update = {.r = r, .in = r->user};
    struct buf *value = api_buf(r);
    struct buf *command = api_buf(r);
    const struct job_write write = {&snapshot_agent_jobs, r->tail, value,
                                    .replaces = update_replaces, .arg = &update};
    reg_read_begin(r->reader);
    const struct acl *caller = reg_read_as(r->reader, NULL);
    update_own_report(&update);
    snapshot_agent_report_encode(value, &update.report);
    const bool fits = job_report_command(r, &write, command);
    (void)reg_read_as(r->reader, caller);
    reg_read_end(r->reader);
    if (!fits) {
        api_reply_error(r, 507,
                        "The limit of %d snapshot agents has been reached. Delete the keys of "
                        "retired agents below " SNAPSHOT_AGENT_PREFIX,
                        SNAPSHOT_AGENTS_MAX);
        return;
    }
    api_propose(r, command, handler_on_true);
}

void snapshot_agent_put(struct api_req *r)
{
    struct errmsg e;
    struct report_request *in = api_alloc(r, sizeof *in);
    if (snapshot_agent_name_check(r->tail, &e) != 0) {
        api_reply_error(r, 400, "Invalid report: %s", e.text);
        return;
    }
    if (!handler_decode(r, &request_object, in)) {
        return;
    }
    if (in->interval_ns < NS_PER_MS) {
        api_reply_error(r, 400, "Invalid report: Interval must be a duration of at least 1ms");
        return;
    }
    r->user = in;
    api_await_fresh(r, false, snapshot_agent_store);
}
