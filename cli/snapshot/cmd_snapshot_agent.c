/* snapshot agent: saves snapshots periodically on its own machine, like the command of Consul
 * Enterprise. Servers have their own schedule (agent/backups.h). */
#include <inttypes.h>
#include <stdlib.h>
#include <sys/param.h>
#include <time.h>

#include "base/clock.h"
#include "base/duration.h"
#include "base/log/log.h"
#include "cli/snapshot/snapshot.h"
#include "cli/snapshot/status_report.h"
#include "cli/wait.h"
#include "registry/snapshot/snapshot_file.h"
#include "registry/snapshot/snapshot_schedule.h"

enum { RETAIN = 30, RETRY_MAX_MS = 5 * 60 * 1000, MS_NS = 1000000 };

struct agent_values {
    const char *interval;
    const char *expected;
    const char *retain;
    const char *path;
    bool history;
};

static const struct flag agent_flags[] = {
    {"interval", FLAG_STRING, offsetof(struct agent_values, interval), "duration",
     "Time between snapshots. The default is 1h; 0 saves one snapshot and exits."},
    {"expected-interval", FLAG_STRING, offsetof(struct agent_values, expected), "duration",
     "With -interval=0: the longest time between two runs, such as those of a cron job. The "
     "servers then report a failed or missing run."},
    {"retain", FLAG_STRING, offsetof(struct agent_values, retain), "number",
     "Number of snapshots to keep; older ones are deleted. The default is 30; 0 keeps all."},
    {"local-path", FLAG_STRING, offsetof(struct agent_values, path), "path",
     "Directory for the snapshots. The default is the current directory."},
    {"history", FLAG_BOOL, offsetof(struct agent_values, history), NULL, CLI_HISTORY_HELP},
    {NULL, FLAG_BOOL, 0, NULL, NULL},
};

struct schedule {
    struct cli_call *call;
    const char *dir;
    uint64_t interval_ms;
    unsigned retain;
    struct snapshot_options options;
    struct status_report report;
};

/* Returns false after it has printed an error. */
static bool schedule_parse(struct schedule *s, const struct agent_values *v)
{
    int64_t ns = (int64_t)3600 * 1000 * MS_NS;
    char *end = NULL;
    unsigned long retain = v->retain == NULL ? RETAIN : strtoul(v->retain, &end, 10);
    if (v->interval != NULL && (duration_parse(slice_str(v->interval), &ns) != 0 || ns < 0)) {
        (void)cli_error("-interval must be a duration such as 30m, not \"%s\"", v->interval);
        return false;
    }
    if (retain > SNAPSHOT_RETAIN_MAX || (end != NULL && (*end != '\0' || end == v->retain))) {
        (void)cli_error("-retain must be a number from 0 to %d, not \"%s\"",
                        (int)SNAPSHOT_RETAIN_MAX, v->retain);
        return false;
    }
    int64_t expected_ns = ns;
    if (v->expected != NULL && ns >= MS_NS) {
        (void)cli_error("-expected-interval needs -interval=0");
        return false;
    }
    if (v->expected != NULL &&
        !cli_wait_parse(s->call, "-expected-interval", v->expected, &expected_ns)) {
        return false;
    }
    s->dir = v->path == NULL || v->path[0] == '\0' ? "." : v->path;
    s->interval_ms = (uint64_t)(ns / MS_NS);
    s->retain = (unsigned)retain;
    s->options = (struct snapshot_options){.history = v->history, .quiet = true};
    status_report_init(&s->report, s->call, s->dir, (uint64_t)(expected_ns / MS_NS));
    return true;
}

static int schedule_save(struct schedule *s, struct errmsg *e)
{
    const size_t mark = cli_mark(s->call);
    const int64_t previous_ns = snapshot_schedule_newest(s->dir, INT64_MAX - 1);
    struct scheduled_snapshot file = {
        .dir = s->dir, .date_ns = clock_wall_ns(), .retain = s->retain};
    struct archive_meta meta = {0};
    int rc = snapshot_schedule_begin(&file, e);
    rc = rc == 0 ? cli_snapshot_fetch(s->call, file.path, &s->options, &meta, e) : rc;
    rc = rc == 0 ? snapshot_schedule_finish(&file, &meta, e) : rc;
    const int64_t saved_ns = rc == 0 ? file.date_ns : 0;
    if (rc == 0) {
        log_info("snapshot", "Saved snapshot: path=%s index=%" PRIu64 " mb=%" PRIu64, file.path,
                 meta.index, meta.size >> 20);
    }
    status_report_set(&s->report, previous_ns, saved_ns, rc != 0 ? e : &(struct errmsg){""});
    cli_release(s->call, mark);
    return rc;
}

/* Waits until @until_ms, and sends the report until the servers have it. */
static void schedule_wait(struct schedule *s, uint64_t until_ms)
{
    do {
        const uint64_t retry_ms = status_report_send(&s->report);
        const uint64_t now_ms = clock_mono_ms();
        const uint64_t wait_ms = MAX(MIN(retry_ms, until_ms), now_ms) - now_ms;
        const struct timespec rest = {.tv_sec = (time_t)(wait_ms / 1000),
                                      .tv_nsec = (long)(wait_ms % 1000) * MS_NS};
        (void)nanosleep(&rest, NULL); /* only a fatal signal interrupts it */
    } while (clock_mono_ms() < until_ms);
}

static int agent_run(struct cli_call *call)
{
    struct schedule s = {.call = call};
    if (!schedule_parse(&s, call->values)) {
        return 1;
    }
    (void)status_report_send(&s.report); /* the first snapshot may already hang */
    for (;;) {
        struct errmsg e = {""};
        uint64_t began_ms = clock_mono_ms();
        int rc = schedule_save(&s, &e);
        if (rc == E_CONN || rc == E_EOF) {
            rc = schedule_save(&s, &e); /* a broken download starts again at another server */
        }
        if (s.interval_ms == 0) {
            (void)status_report_send(&s.report); /* the next run reports again */
            return rc == 0 ? 0 : cli_error("%s", e.text);
        }
        uint64_t wait_ms = s.interval_ms;
        if (rc != 0) {
            log_error("snapshot", "Failed to save a snapshot: error=\"%s\"", e.text);
            wait_ms = wait_ms < RETRY_MAX_MS ? wait_ms : RETRY_MAX_MS;
        }
        schedule_wait(&s, began_ms + wait_ms);
    }
}

const struct cli_command cli_snapshot_agent = {
    .name = "snapshot agent",
    .synopsis = "Save snapshots at regular intervals",
    .help =
        "Saves a snapshot named `consul-<time>.snap` at each interval until it is interrupted. Run "
        "it on any machine that can reach the HTTP API to keep backups away from the servers. "
        "Servers can also save snapshots themselves; see the setting `snapshot_agent`.\n\n"
        "The command reports each result to the servers, so `rollcall status` lists a failed or "
        "overdue snapshot. With -interval=0, that needs -expected-interval.",
    .example = "rollcall snapshot agent -interval=1h -retain=24 -local-path=backups",
    .flags = agent_flags,
    .values_size = sizeof(struct agent_values),
    .api = CLI_QUERY_API,
    .long_running = true,
    .run = agent_run,
};
