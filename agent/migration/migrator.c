/* The thread reads the state, performs the step of its phase, and sleeps until the state changes or
 * the step is due again. */
#include <stdlib.h>
#include <time.h>

#include "agent/migration/migrator_private.h"
#include "agent/reconciler/propose.h"
#include "base/clock.h"
#include "base/log/log.h"
#include "registry/acl/acl_mode.h"
#include "registry/acl/acl_replica.h"
#include "registry/operator/migration_timing.h"
#include "registry/query/members.h"

enum {
    POLL_MS = 100, /* while another server leads, or a command runs */
    MIRROR_MS = 500,
    FENCE_TEST_MS = 5000,
    REPORT_MS = 900, /* while a step fails; each complete comparison is reported */
    DRAIN_MS = 100,
    INDEX_RAISE_MS = 100,      /* of each pass */
    THROTTLED_MS = 10000,      /* after a rejected write, the index is not raised for this time */
    COMMAND_MARGIN_MS = 5000,  /* the command line ends its command before the leader decides */
    CLOCK_SHIFT_MIN_MS = 2000, /* a smaller difference is the delay of a report */
    IDLE_MS = 1000 /* without a migration, the reader still has to discard its announcements */
};

/* ---- commands ---- */

int migrator_propose(struct migrator *m, struct buf *command, struct errmsg *e)
{
    struct leader_proposer leader;
    leader_proposer_init(&leader, m->options.proposer, m->term);
    const int rc = propose_and_wait(&leader.proposer, command, NULL, e);
    buf_fini(command);
    return rc;
}

int migrator_confirm_leadership(struct migrator *m, struct errmsg *e)
{
    struct reg_migration_op op = {.verb = MIGRATION_REPORT, .report = m->report};
    struct buf command = BUF_INIT;
    op.report.error = slice_str(m->error.text);
    op.report.topology = buf_slice(&m->topology);
    op.report.omitted = slice_str(m->omitted.text);
    reg_command_migration(&command, &op);
    m->reported_ms = clock_mono_ms();
    return migrator_propose(m, &command, e);
}

static int migrator_store(struct migrator *m, const struct reg_migration *state)
{
    struct buf command = BUF_INIT;
    struct errmsg e = {""};
    reg_command_migration(&command,
                          &(struct reg_migration_op){.verb = MIGRATION_SET, .state = *state});
    const int rc = migrator_propose(m, &command, &e);
    if (rc != 0 && rc != E_BUSY) {
        log_warn(MIGRATION_LOG, "Cannot store the state of the migration, retrying: error=\"%s\"",
                 e.text);
    }
    return rc;
}

void migrator_enter(struct migrator *m, enum migration_phase phase, const char *failure)
{
    struct reg_migration next = m->state;
    const char *name = migration_rules_of((uint8_t)phase)->name;
    if (worker_is_stopping(&m->worker)) {
        return; /* the next leader repeats the step */
    }
    next.phase = (uint8_t)phase;
    next.failure = slice_str(failure);
    if (phase == MIGRATION_OFF) {
        next.consul = (struct migration_consul){.addresses = {NULL, 0}};
        next.moving = slice_of(NULL, 0);
    }
    if (migrator_store(m, &next) != 0) {
        return;
    }
    if (failure[0] != '\0') {
        log_error(MIGRATION_LOG, "A step of the migration failed: step=%s phase=%s error=\"%s\"",
                  migration_rules_of(m->state.phase)->name, name, failure);
    } else {
        log_info(MIGRATION_LOG, "The migration entered a new phase: phase=%s", name);
    }
}

bool migrator_command_is_over(const struct migrator *m)
{
    const int64_t limit_ms = (int64_t)m->state.command_timeout_s * 1000 + COMMAND_MARGIN_MS;
    return m->state.command_timeout_s == 0 || migration_phase_age_ms(&m->state) >= limit_ms;
}

bool migrator_is_replica(const struct migrator *m)
{
    if (m->options.primary_datacenter == NULL || m->options.acl == NULL) {
        return false;
    }
    reg_read_begin(m->reader);
    const bool is_replica =
        acl_mode(m->reader, m->options.acl).on && acl_origin(m->reader) != ACL_ORIGIN_OWN;
    reg_read_end(m->reader);
    return is_replica;
}

/* ---- the report ---- */

/* Publishes the report if @is_due, if @error is new, or if the last one is old. */
static void migrator_report(struct migrator *m, const char *error, bool is_due)
{
    if (strcmp(m->error.text, error) != 0) {
        if (error[0] != '\0') {
            log_error(MIGRATION_LOG, "The migration needs attention: error=\"%s\"", error);
        } else {
            log_info(MIGRATION_LOG, "The migration has recovered");
        }
        (void)err_set(&m->error, 0, "%s", error);
        is_due = true;
    }
    if (is_due || clock_mono_ms() - m->reported_ms >= REPORT_MS) {
        (void)migrator_confirm_leadership(m, NULL); /* the next report replaces it */
        m->report.lag_ms = 0;
        migration_timing_observe(m->reader);
    }
}

/* ---- following ---- */

static uint64_t migrator_catalog_index(const struct migrator *m)
{
    const struct slice all = {NULL, 0};
    reg_read_begin(m->reader);
    const uint64_t nodes = reg_index(m->reader, REG_W_NODES, all);
    const uint64_t instances = reg_index(m->reader, REG_W_INSTANCES, all);
    const uint64_t checks = reg_index(m->reader, REG_W_CHECKS, all);
    reg_read_end(m->reader);
    return MAX(nodes, MAX(instances, checks));
}

/* A client that returns to Consul with a higher index would miss changes until its query times out.
 */
static void migrator_raise_consul_index(struct migrator *m)
{
    const uint64_t index = migrator_catalog_index(m);
    const uint64_t until_ms = clock_mono_ms() + INDEX_RAISE_MS;
    struct errmsg ignored;
    const bool is_throttled =
        m->throttled_ms != 0 && clock_mono_ms() < m->throttled_ms + THROTTLED_MS;
    while (m->consul_index < index && !is_throttled && clock_mono_ms() < until_ms &&
           consul_api_write_test_key(m, CONSUL_ANY_SERVER, &ignored) == 0) {
    }
    m->report.consul_index_ahead = m->consul_index >= index;
}

/* Dates the report. If this clock differs from that of the previous report, because the leader has
 * changed, the clock was set or the mirror has failed, the deadlines of the moving hosts must shift
 * with it. */
static void migrator_date_report(struct migrator *m)
{
    const int64_t now_ms = clock_wall_ns() / 1000000;
    struct reg_migration_report previous = m->report;
    previous.error = slice_str(m->error.text);
    const int64_t shift_ms = now_ms - migration_leader_time_ms(&previous);
    if (llabs(shift_ms) >= CLOCK_SHIFT_MIN_MS) {
        m->moves_shift_ms += shift_ms;
    }
    m->report.synced_ms = now_ms;
}

/* Ends the move of each host that an agent has claimed, or whose time is over. */
static void migrator_end_moves(struct migrator *m)
{
    struct reg_migration next = m->state;
    struct buf moving = BUF_INIT;
    struct migration_host host;
    for (struct rd all = rd_of(m->state.moving); migration_moving_next(&all, &host);) {
        reg_read_begin(m->reader);
        const bool is_claimed = migration_is_member(m->reader, host.node);
        reg_read_end(m->reader);
        host.until_ms += m->moves_shift_ms;
        if (is_claimed) {
            log_info(MIGRATION_LOG, "A host has moved to Rollcall: node=%.*s",
                     SLICE_ARGS(host.node));
        } else if (host.until_ms <= m->report.synced_ms) {
            log_warn(MIGRATION_LOG,
                     "No Rollcall agent has claimed a host in time, so it is mirrored "
                     "again: node=%.*s",
                     SLICE_ARGS(host.node));
        } else {
            migration_moving_add(&moving, &host);
        }
    }
    next.moving = buf_slice(&moving);
    if (buf_ok(&moving) &&
        (slice_eq(next.moving, m->state.moving) || migrator_store(m, &next) == 0)) {
        m->moves_shift_ms = 0; /* otherwise the next pass tries again */
    }
    buf_fini(&moving);
}

static void migrator_follow(struct migrator *m)
{
    const uint64_t began_ms = clock_mono_ms();
    struct mirror_pass pass;
    struct errmsg e = {""};
    int rc = preconditions_check_consul(m, &e);
    rc = rc == 0 ? mirror_run(m, MIRROR_BOTH_WAYS, &pass, &e) : rc;
    if (rc != 0) {
        if (rc == E_DENIED) {
            mirror_revoke_own_token(m);
        }
        migrator_report(m, e.text, false);
        return;
    }
    const uint64_t lag_ms = clock_mono_ms() - (m->last_pass_ms != 0 ? m->last_pass_ms : began_ms);
    topology_update(m);
    /* A failed take-over may have left the fence, and a rejected write may have met it. */
    if (m->consul_is_fenced ||
        (m->throttled_ms >= began_ms && began_ms >= m->fence_tested_ms + FENCE_TEST_MS) ||
        (m->report.synced_version != m->state.version && m->state.failure.len > 0)) {
        (void)consul_fence_test(m, &e); /* it sets consul_is_fenced */
    }
    if (pass.differences == 0 || m->last_pass_ms == 0) {
        m->last_pass_ms = began_ms;
    }
    migrator_date_report(m);
    m->report.synced_version = m->state.version;
    m->report.lag_ms = (uint32_t)MIN(MAX(m->report.lag_ms, lag_ms), UINT32_MAX);
    m->report.differences = pass.differences;
    migrator_raise_consul_index(m);
    migrator_report(m,
                    m->consul_is_fenced
                        ? "Consul rejects writes. Remove the write fence from every "
                          "Consul server, or run `rollcall follow take-over`"
                        : pass.error.text,
                    true); /* requests wait for it: api/http/forward/mirror_barrier.h */
    migrator_end_moves(m);
}

static void migrator_begin(struct migrator *m)
{
    struct errmsg e = {""};
    if (preconditions_check_start(m, &e) == 0) {
        if (m->state.own_acl_index == 0) { /* later, older objects may be from the mirror */
            m->state.own_acl_index = reg_published_index(m->options.store);
        }
        migrator_enter(m, MIGRATION_FOLLOWING, "");
    } else {
        migrator_enter(m, MIGRATION_OFF, e.text);
    }
}

/* An unreachable Consul must not prevent the end of the migration. */
static void migrator_end(struct migrator *m)
{
    struct mirror_pass pass;
    struct errmsg e = {""};
    struct errmsg ignored;
    (void)consul_api_connect(m, &ignored); /* the pass reports a missing connection */
    if (mirror_run(m, MIRROR_REMOVE, &pass, &e) != 0) {
        migrator_report(m, e.text, false);
        return;
    }
    if (pass.differences > 0) {
        (void)err_set(&e, 0,
                      "deregister the nodes whose names end in " MIGRATION_NODE_SUFFIX
                      " from Consul, because Rollcall could not: %s",
                      pass.error.text);
    } else {
        (void)consul_api_delete_test_key(m, &ignored); /* a remaining key does no harm */
    }
    migrator_enter(m, MIGRATION_OFF, pass.differences > 0 ? e.text : "");
}

static void migrator_watch_fence(struct migrator *m)
{
    struct errmsg e = {""};
    const enum consul_fence fence = consul_fence_test(m, &e);
    mirror_fini(&m->mirror);
    m->last_pass_ms = 0;
    m->report = (struct reg_migration_report){.synced_ms = 0};
    m->omitted.text[0] = '\0';
    if (fence == FENCE_OPEN) {
        err_prefix(&e,
                   "Consul accepts writes, which Rollcall does not see. Enable the write fence "
                   "on every Consul server");
    }
    migrator_report(m, fence == FENCE_COMPLETE ? "" : e.text, false);
}

static void migrator_drain(struct migrator *m)
{
    (void)nanosleep(&(struct timespec){.tv_nsec = DRAIN_MS * 1000000L},
                    NULL); /* less does no harm */
    migrator_enter(m, MIGRATION_HAND_BACK_COPY, "");
}

/* ---- the thread ---- */

static const struct {
    void (*run)(struct migrator *m);
    uint64_t interval_ms;
} STEPS[MIGRATION_PHASES] = {
    [MIGRATION_STARTING] = {migrator_begin, POLL_MS},
    [MIGRATION_FOLLOWING] = {migrator_follow, MIRROR_MS},
    [MIGRATION_STOPPING] = {migrator_end, MIRROR_MS},
    [MIGRATION_TAKE_OVER_CHECK] = {take_over_check, POLL_MS},
    [MIGRATION_TAKE_OVER_FENCE] = {take_over_await_fence, POLL_MS},
    [MIGRATION_TAKE_OVER_COPY] = {take_over_copy, POLL_MS},
    [MIGRATION_TAKEN_OVER] = {migrator_watch_fence, FENCE_TEST_MS},
    [MIGRATION_HAND_BACK_CHECK] = {hand_back_check, POLL_MS},
    [MIGRATION_HAND_BACK_DRAIN] = {migrator_drain, POLL_MS},
    [MIGRATION_HAND_BACK_COPY] = {hand_back_copy, POLL_MS},
    [MIGRATION_HAND_BACK_UNFENCE] = {hand_back_await_unfence, POLL_MS},
};

/* Continues the report of the previous leader. The command also brings the store up to date, so the
 * next step cannot act on an old phase. */
static void migrator_take_office(struct migrator *m, uint64_t term)
{
    consul_api_disconnect(m);
    m->term = term;
    m->moves_shift_ms = 0;
    m->last_pass_ms = 0;
    reg_read_begin(m->reader);
    reg_migration_get_report(m->reader, &m->report);
    (void)err_set(&m->error, 0, "%.*s", SLICE_ARGS(m->report.error));
    (void)err_set(&m->omitted, 0, "%.*s", SLICE_ARGS(m->report.omitted));
    buf_reset(&m->topology);
    buf_add_slice(&m->topology, m->report.topology);
    reg_read_end(m->reader);
    if (migrator_confirm_leadership(m, NULL) != 0) {
        m->term = 0;
    }
}

/* Returns the time from the start of this step to the next. */
static uint64_t migrator_step(struct migrator *m)
{
    if (reg_migration_copy(m->reader, &m->storage, &m->state) != 0) {
        return POLL_MS;
    }
    migration_timing_observe(m->reader);
    consul_monitor_update(m);
    const struct reg_proposer_status status = reg_proposer_status(m->options.proposer);
    if (m->state.phase == MIGRATION_OFF || !status.leads) {
        consul_api_disconnect(m);
        m->term = 0;
        return m->state.phase == MIGRATION_OFF ? IDLE_MS : POLL_MS;
    }
    if (status.term != m->term) {
        migrator_take_office(m, status.term);
        return m->term == 0 ? POLL_MS : 0;
    }
    STEPS[m->state.phase].run(m);
    return STEPS[m->state.phase].interval_ms;
}

static void on_migrator_woken(void *arg)
{
    worker_wake(arg);
}

static void on_migrator_touched(struct reg_sub *sub)
{
    container_of(sub, struct migrator, sub)->due_ms = 0;
}

/* The reader may wake the thread for changes that do not concern it. */
static uint64_t migrator_step_if_due(struct worker *worker)
{
    struct migrator *m = container_of(worker, struct migrator, worker);
    const uint64_t now_ms = clock_mono_ms();
    reg_reader_sync(m->reader);
    if (now_ms >= m->due_ms) {
        m->due_ms = UINT64_MAX;
        const uint64_t next_ms = now_ms + migrator_step(m); /* the step may reset due_ms */
        m->due_ms = MIN(m->due_ms, next_ms);
    }
    return m->due_ms;
}

int migrator_start(struct migrator **out, const struct migrator_options *options, struct errmsg *e)
{
    struct migrator *m = calloc(1, sizeof *m);
    if (m == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    m->options = *options;
    m->sub.touched = on_migrator_touched;
    list_init(&m->sub.link);
    worker_init(&m->worker, migrator_step_if_due);
    int rc = reg_reader_open(options->store, on_migrator_woken, &m->worker, &m->reader);
    if (rc == 0) {
        rc = reg_watch_add(reg_reader_watch(m->reader), &m->sub, REG_W_AGENT,
                           SLICE_LIT(MIGRATION_WATCH_NAME));
    }
    rc = rc == 0 ? worker_start(&m->worker, "migrator") : rc;
    if (rc != 0) {
        migrator_stop(m);
        return err_set(e, rc, "cannot start the migration thread: %s", err_text(rc));
    }
    *out = m;
    return 0;
}

void migrator_stop(struct migrator *migrator)
{
    if (migrator == NULL) {
        return;
    }
    worker_stop(&migrator->worker);
    consul_monitor_stop(&migrator->monitor);
    consul_api_disconnect(migrator);
    if (migrator->reader != NULL) {
        reg_watch_remove(reg_reader_watch(migrator->reader), &migrator->sub);
        reg_reader_close(migrator->reader);
    }
    buf_fini(&migrator->storage);
    buf_fini(&migrator->topology);
    free(migrator);
}
