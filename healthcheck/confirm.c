/* A check has a confirmation from its first doubtful or overdue probe until its own probe succeeds.
 *
 *     failure ──► queue ──► round ──► reached: publish that result, and move the instance
 *                   ▲         ├─────► failed: publish the held failure, or deregister
 *                   │         └─────► unknown
 *                   └──── timer ◄────────┘
 *
 * An overdue probe starts a speculative round, whose results count only if that probe fails.
 *
 * The check keeps its own schedule meanwhile. The timer also publishes a held failure that cannot
 * be confirmed; see may_publish_unconfirmed(). */
#include "healthcheck/confirm.h"

#include <stdlib.h>
#include <sys/param.h>

#include "base/log/log.h"
#include "base/log/metrics.h"
#include "healthcheck/round.h"
#include "registry/catalog/move.h"

#define MS ((uint64_t)1000000)
/* How long a rejected connection is held at most. It is nearly always the target's fault. */
#define REJECTED_HOLD_NS (250 * MS)
/* How long any other failure is held, beyond one probe, if the servers give no result. */
#define UNREACHED_HOLD_NS (15000 * MS)
#define RETRY_HELD_NS (200 * MS)
#define RETRY_SPECULATIVE_NS (500 * MS)
#define RETRY_REAP_NS (1000 * MS)
/* The shortest time between two confirmations of a check that stays critical. */
#define ROUTINE_UNREACHED_NS (1000 * MS)
#define ROUTINE_REJECTED_NS (10000 * MS)
/* While requests reach a critical target, other servers repeat only one in this many. */
enum { ROUTINE_REQUESTS = 5 };
#define DISTRUST_NS (10000 * MS)
#define MOVE_RETRY_NS (5000 * MS)
#define WARN_EVERY_NS (30000 * MS)

/* A confirmation starts only while fewer than this number are active. All limits are below the
 * number of probe calls that raft/ allows to one server. The second leaves room for lost_host.c. */
static const unsigned active_max[HC_PRIORITIES] = {480, 384, 128};

struct hc_confirmation {
    struct hc_check *check;
    struct list link;       /* in a queue of the confirmer */
    struct hc_round *round; /* NULL: none is running */
    struct hc_timer timer;  /* set while a probe, a failure or a deregistration waits */
    uint64_t round_ends_ns; /* when the probes of the round time out */
    unsigned timeout_ms;    /* of the check */
    enum hc_cause cause;    /* of the newest failure */
    unsigned n_held;        /* failures that the thresholds have not counted yet */
    struct buf output;      /* of the newest held failure */
    uint64_t held_ns;       /* since when they are held in this term */
    uint64_t term;
    uint64_t move_after_ns;
    bool is_speculative; /* the round starts, or has started, for a probe that is still running */
    bool reaping;        /* a deregistration waits */
    bool may_move;       /* a success is no coincidence with the target's recovery */
    bool delegated;      /* the status comes from another server's probe */
    bool busy;           /* the last round failed because a server was at its limit */
};

static uint64_t current_term(const struct hc *hc)
{
    return reg_proposer_status(hc->options.proposer).term;
}

/* Returns true if other servers can probe @check now, and then sets the timeout of their probes. */
static bool check_is_confirmable(const struct hc_check *check, unsigned *timeout_ms)
{
    struct hc *hc = check->hc;
    struct reg_check def;
    struct reg_service service;
    if (!hc_probe_goes_out(check->kind) || reg_check_decode(buf_slice(&check->def), &def) != 0) {
        return false;
    }
    reg_read_begin(hc->reader);
    const bool confirmable = hc_round_is_possible(hc) && hc_remote_is_possible(hc, &def.probe) &&
                             (check->external || (check->service_id.len > 0 &&
                                                  reg_service_find(hc->reader, check->node,
                                                                   check->service_id, &service) &&
                                                  service.origin == REG_ORIGIN_CLUSTER));
    reg_read_end(hc->reader);
    *timeout_ms = hc_remote_timeout_ms(&def.probe);
    return confirmable;
}

bool hc_confirm_is_possible(const struct hc_check *check)
{
    unsigned timeout_ms;
    return check_is_confirmable(check, &timeout_ms);
}

/* ---- one confirmation ---- */

/* Returns the timeout of the other servers' probes. If a status waits for them, they end with this
 * server's probe, provided that the target gets enough time for its usual response. This server
 * does not know that time while the status comes from other servers. */
static uint64_t confirmation_timeout_ns(const struct hc_confirmation *c, uint64_t now_ns)
{
    const struct hc_pool_entry *entry = &c->check->pool_entry;
    const uint64_t whole_ns = c->timeout_ms * MS;
    if (c->delegated || (c->n_held == 0 && !c->is_speculative)) {
        return whole_ns;
    }
    const uint64_t left_ns = entry->deadline_ns - MIN(entry->deadline_ns, now_ns);
    return MIN(whole_ns, MAX(left_ns, hc_response_times_confirmation_ns(&entry->times, whole_ns)));
}

static void confirmation_leave_round(struct hc_confirmation *c)
{
    c->is_speculative = false;
    list_remove(&c->link);
    if (c->round != NULL) {
        hc_round_abandon(c->round);
        c->round = NULL;
        c->check->hc->confirmer.n_active--;
    }
}

/* Queues @c, unless it has a round. Without a leader no result could be written. */
static void confirmation_enqueue(struct hc_confirmation *c, enum hc_priority priority)
{
    struct hc *hc = c->check->hc;
    if (c->round == NULL && current_term(hc) != 0) {
        list_remove(&c->link);
        list_push(&hc->confirmer.queues[priority], &c->link);
    }
}

static void confirmation_wake_in(struct hc_confirmation *c, uint64_t delay_ns)
{
    hc_schedule_set(&c->check->hc->loop.schedule, &c->timer, hc_loop_now() + delay_ns);
}

static void held_discard(struct hc_confirmation *c)
{
    c->n_held = 0;
    buf_fini(&c->output);
}

static void held_publish(struct hc_confirmation *c)
{
    /* Further failures cannot change the status of a critical check. */
    for (unsigned i = 0; i < c->n_held && (i == 0 || c->check->state.status != REG_CRITICAL); i++) {
        hc_check_result(c->check, REG_CRITICAL, buf_slice(&c->output));
    }
    held_discard(c);
    c->delegated = false;
}

/* Applies a confirmed failure. */
static void confirmation_fail(struct hc_confirmation *c)
{
    struct hc_confirmer *confirmer = &c->check->hc->confirmer;
    metrics_count(confirmer->outcome_metrics[HC_OUTCOME_FAILED], 1);
    confirmer->confirmed_ns = hc_loop_now();
    c->may_move = false;
    c->delegated = false;
    held_publish(c);
    if (c->reaping) {
        c->reaping = false;
        confirmer->on_reap_confirmed(c->check);
    }
}

static void warn_refuted(const struct hc_check *check, struct slice server)
{
    struct hc_confirmer *confirmer = &check->hc->confirmer;
    confirmer->n_unreported++;
    if (hc_loop_now() < confirmer->warn_after_ns) {
        return;
    }
    log_warn("agent",
             "A health check fails on this server but succeeds on another server: check=%.*s "
             "other_server=%.*s failures=%u hint=\"check the routes, firewall, DNS resolver and "
             "file descriptor limit of this server\"",
             (int)check->id.len, check->id.p, (int)server.len, server.p, confirmer->n_unreported);
    confirmer->n_unreported = 0;
    confirmer->warn_after_ns = hc_loop_now() + WARN_EVERY_NS;
}

static void propose_move(struct hc_confirmation *c, struct slice server)
{
    const struct hc_check *check = c->check;
    struct hc *hc = check->hc;
    const struct reg_move move = {
        .from = check->node, .to = server, .service_id = check->service_id};
    struct hc_decision decision = {.term = current_term(hc), .metric = hc->confirmer.moves_metric};
    reg_command_move(&decision.command, &move);
    log_debug("agent", "Moving an instance to a server that can reach it: service=%.*s to=%.*s",
              (int)move.service_id.len, move.service_id.p, (int)server.len, server.p);
    if (hc_proposals_decide(&hc->proposals, &decision)) {
        c->move_after_ns = hc_loop_now() + MOVE_RETRY_NS;
    }
}

/* Applies the success of another server. If the instance cannot move, the next failure is held and
 * confirmed again, so the status keeps following the other servers' probes. */
static void confirmation_refute(struct hc_confirmation *c, const struct hc_verdict *verdict)
{
    struct hc_check *check = c->check;
    struct hc *hc = check->hc;
    metrics_count(hc->confirmer.outcome_metrics[HC_OUTCOME_REACHED], 1);
    hc->confirmer.distrust_until_ns = hc_loop_now() + DISTRUST_NS;
    warn_refuted(check, verdict->server);
    held_discard(c);
    c->reaping = false;
    c->delegated = true;
    hc_check_reached(check, verdict->result.status, verdict->result.output);
    hc_publisher_flush(hc); /* a changed status must be written before the move */
    if (c->may_move && verdict->result.can_own && !check->external &&
        hc_loop_now() >= c->move_after_ns) {
        propose_move(c, verdict->server);
    }
}

static void on_round_done(void *arg, const struct hc_verdict *verdict)
{
    struct hc_confirmation *c = arg;
    struct hc *hc = c->check->hc;
    c->round = NULL;
    c->busy = verdict->busy;
    hc->confirmer.n_active--;
    if (verdict->outcome == HC_OUTCOME_REACHED) {
        confirmation_refute(c, verdict);
    } else if (verdict->outcome == HC_OUTCOME_FAILED) {
        confirmation_fail(c);
    } else {
        metrics_count(hc->confirmer.outcome_metrics[HC_OUTCOME_UNKNOWN], 1);
        confirmation_wake_in(c, c->n_held > 0 ? RETRY_HELD_NS : RETRY_REAP_NS);
    }
}

/* Returns true if the held failure must be published without a confirmation. That never happens
 * while another server has recently refuted a failure of this server. */
static bool may_publish_unconfirmed(const struct hc_confirmation *c, uint64_t now_ns)
{
    const struct hc_confirmer *confirmer = &c->check->hc->confirmer;
    const uint64_t held_ns = now_ns - c->held_ns;
    const uint64_t probe_ns = c->timeout_ms * MS;
    if (c->term == 0 || now_ns < confirmer->distrust_until_ns) {
        return false;
    }
    if (c->cause != HC_CAUSE_UNREACHED) {
        return held_ns >= REJECTED_HOLD_NS;
    }
    /* In a mass failure, the confirmed checks are a sample for the checks that had to wait. */
    const bool waited = c->round == NULL && (c->busy || !list_empty(&c->link));
    const bool sampled = waited && confirmer->confirmed_ns > c->held_ns;
    return held_ns >=
           (sampled ? hc_response_times_confirmation_ns(&c->check->pool_entry.times, probe_ns)
                    : probe_ns + UNREACHED_HOLD_NS);
}

static void held_review(struct hc_confirmation *c, uint64_t now_ns)
{
    struct hc *hc = c->check->hc;
    const uint64_t term = current_term(hc);
    if (term != c->term) {
        c->term = term;
        c->held_ns = now_ns;
    }
    if (c->round != NULL && hc_round_is_confirmed(c->round)) {
        confirmation_leave_round(c);
        confirmation_fail(c);
    } else if (may_publish_unconfirmed(c, now_ns)) {
        metrics_count(hc->confirmer.unconfirmed_metric, 1);
        list_remove(&c->link);
        held_publish(c);
    }
}

/* Replaces a speculative round that an election or a busy server has made useless. */
static void speculation_review(struct hc_confirmation *c)
{
    if (c->round != NULL && hc_round_is_futile(c->round)) {
        confirmation_leave_round(c);
    }
    c->is_speculative = true;
    if (list_empty(&c->link)) {
        confirmation_enqueue(c, HC_PRIORITY_NORMAL);
    }
    confirmation_wake_in(c, RETRY_SPECULATIVE_NS);
}

static void on_timer(struct hc_timer *timer, uint64_t now_ns)
{
    struct hc_confirmation *c = container_of(timer, struct hc_confirmation, timer);
    struct hc *hc = c->check->hc;
    if (c->is_speculative) {
        speculation_review(c);
    } else if (c->n_held > 0) {
        held_review(c, now_ns);
    }
    const bool holds = c->n_held > 0;
    if (holds || c->reaping) {
        if (list_empty(&c->link)) {
            confirmation_enqueue(c, holds ? HC_PRIORITY_HELD : HC_PRIORITY_NORMAL);
        }
        confirmation_wake_in(c, holds ? RETRY_HELD_NS : RETRY_REAP_NS);
    }
    hc_confirm_next(hc);
    hc_publisher_flush(hc);
}

static void confirmation_start_round(struct hc_confirmation *c)
{
    struct hc *hc = c->check->hc;
    if (!check_is_confirmable(c->check, &c->timeout_ms)) { /* the other servers have left */
        if (!c->is_speculative) {
            confirmation_fail(c);
        }
        return;
    }
    const uint64_t now_ns = hc_loop_now();
    const unsigned timeout_ms = (unsigned)((confirmation_timeout_ns(c, now_ns) + MS - 1) / MS);
    c->round_ends_ns = now_ns + timeout_ms * MS;
    buf_reset(&hc->scratch);
    hc_remote_check_query(&hc->scratch, c->check, timeout_ms, c->n_held > 0 || c->is_speculative);
    const struct hc_round_options options = {.query = buf_slice(&hc->scratch),
                                             .timeout_ms = timeout_ms,
                                             .is_speculative = c->is_speculative,
                                             .cause = c->cause,
                                             .done = on_round_done,
                                             .arg = c};
    /* Without memory there is no round, and the timer tries again. */
    c->round = buf_ok(&hc->scratch) ? hc_round_start(hc, &options) : NULL;
    hc->confirmer.n_active += c->round != NULL ? 1 : 0;
}

/* Returns the confirmation of @check, which it creates if necessary. Returns NULL if the check
 * cannot be confirmed, or without memory. */
static struct hc_confirmation *confirmation_of(struct hc_check *check)
{
    unsigned timeout_ms;
    if (check->confirmation != NULL || !check_is_confirmable(check, &timeout_ms)) {
        return check->confirmation;
    }
    struct hc_confirmation *c = calloc(1, sizeof *c);
    if (c != NULL) {
        c->check = check;
        c->timeout_ms = timeout_ms;
        list_init(&c->link);
        hc_timer_init(&c->timer, on_timer);
        check->confirmation = c;
    }
    return c;
}

/* ---- results of this server's probes ---- */

/* Starts the confirmation of the first held failure, or continues its speculative round. A reset or
 * an error is newer than the results of that round. */
static void held_begin(struct hc_confirmation *c)
{
    if (c->is_speculative && c->cause != HC_CAUSE_UNREACHED) {
        confirmation_leave_round(c);
    }
    const uint64_t now_ns = hc_loop_now();
    const bool resumes = c->is_speculative && c->round != NULL;
    const uint64_t expected_ns = c->round != NULL ? c->round_ends_ns - MIN(c->round_ends_ns, now_ns)
                                                  : confirmation_timeout_ns(c, now_ns);
    c->is_speculative = false;
    c->held_ns = now_ns;
    c->term = current_term(c->check->hc);
    c->busy = false;
    confirmation_wake_in(
        c, (c->cause == HC_CAUSE_UNREACHED ? expected_ns : 0) + HC_ROUND_STRAGGLER_NS);
    if (resumes) {
        hc_round_resume(c->round);
    } else {
        confirmation_enqueue(c, HC_PRIORITY_HELD);
    }
}

/* Holds a failure until other servers have probed the target. Returns false if they cannot. */
static bool failure_hold(struct hc_check *check, const struct hc_probe *probe)
{
    struct hc_confirmation *c = confirmation_of(check);
    if (c == NULL) {
        return false;
    }
    const size_t len = probe->output.len;
    c->cause = probe->cause;
    c->may_move = true;
    buf_reset(&c->output);
    buf_add(&c->output, probe->output.p, len < HC_REMOTE_OUTPUT_MAX ? len : HC_REMOTE_OUTPUT_MAX);
    check->n_recheck_skips = ROUTINE_REQUESTS - 1;
    if (c->n_held++ == 0) {
        held_begin(c);
    }
    return true;
}

/* Lets other servers probe a critical check from time to time: the target may be new, or it may
 * have recovered while this server cannot reach it. */
static void failure_recheck(struct hc_check *check, const struct hc_probe *probe)
{
    const uint64_t now_ns = hc_loop_now();
    const enum hc_cause cause = probe->cause;
    const bool first = check->confirmation == NULL;
    if (probe->n_requests > 0 && check->n_recheck_skips > 0) {
        check->n_recheck_skips--;
        return;
    }
    if (now_ns < check->confirm_after_ns) {
        return;
    }
    check->n_recheck_skips = ROUTINE_REQUESTS - 1;
    check->confirm_after_ns =
        now_ns + (cause == HC_CAUSE_UNREACHED ? ROUTINE_UNREACHED_NS : ROUTINE_REJECTED_NS);
    struct hc_confirmation *c = confirmation_of(check);
    if (c != NULL && list_empty(&c->link)) {
        c->cause = cause;
        confirmation_enqueue(c, first ? HC_PRIORITY_NORMAL : HC_PRIORITY_ROUTINE);
    }
}

static void failure_handle(struct hc_check *check, const struct hc_probe *probe)
{
    const struct hc_confirmation *c = check->confirmation;
    const bool delegated = c != NULL && c->delegated;
    const bool doubtful = probe->cause != HC_CAUSE_TARGET;
    const bool holds = c != NULL && c->n_held > 0;
    if ((delegated || (doubtful && (holds || check_failure_changes_status(&check->state)))) &&
        failure_hold(check, probe)) {
        return;
    }
    if (holds) { /* the target itself now reports the failure */
        held_publish(check->confirmation);
        hc_confirm_cancel(check);
    }
    hc_check_result(check, REG_CRITICAL, buf_slice(&probe->output));
    if (doubtful && check->state.status == REG_CRITICAL) {
        failure_recheck(check, probe);
    }
}

void hc_confirm_overdue(struct hc_check *check)
{
    const bool delegated = check->confirmation != NULL && check->confirmation->delegated;
    struct hc_confirmation *c =
        delegated || check_failure_changes_status(&check->state) ? confirmation_of(check) : NULL;
    if (c != NULL && c->round == NULL && c->n_held == 0 && !c->reaping) {
        c->cause = HC_CAUSE_UNREACHED;
        list_remove(&c->link);
        speculation_review(c);
        hc_confirm_next(check->hc);
    }
}

void hc_confirm_probe_ended(struct hc_check *check)
{
    if (check->confirmation != NULL && check->confirmation->is_speculative) {
        confirmation_leave_round(check->confirmation);
        hc_confirm_next(check->hc);
    }
}

void hc_confirm_result(struct hc_check *check, const struct hc_probe *probe)
{
    if (probe->status == REG_CRITICAL) {
        failure_handle(check, probe);
    } else {
        hc_confirm_cancel(check);
        hc_check_result(check, probe->status, buf_slice(&probe->output));
    }
    hc_confirm_next(check->hc);
}

bool hc_confirm_reap(struct hc_check *check)
{
    if (!hc_confirm_is_possible(check)) {
        return false;
    }
    struct hc_confirmation *c = confirmation_of(check);
    if (c != NULL && !c->reaping && c->n_held == 0) { /* otherwise a later round of reaping tries */
        confirmation_leave_round(c); /* only probes that start after the deadline count */
        c->reaping = true;
        c->may_move = true;
        confirmation_enqueue(c, HC_PRIORITY_NORMAL);
        confirmation_wake_in(c, RETRY_REAP_NS);
    }
    return true;
}

void hc_confirm_cancel(struct hc_check *check)
{
    struct hc_confirmation *c = check->confirmation;
    check->confirm_after_ns = 0;
    check->n_recheck_skips = 0;
    if (c == NULL) {
        return;
    }
    confirmation_leave_round(c);
    hc_schedule_clear(&check->hc->loop.schedule, &c->timer);
    buf_fini(&c->output);
    free(c);
    check->confirmation = NULL;
}

void hc_confirm_next(struct hc *hc)
{
    struct hc_confirmer *confirmer = &hc->confirmer;
    for (unsigned priority = 0; priority < HC_PRIORITIES; priority++) {
        struct list *queue = &confirmer->queues[priority];
        while (!list_empty(queue) && confirmer->n_active < active_max[priority]) {
            confirmation_start_round(container_of(list_pop(queue), struct hc_confirmation, link));
        }
    }
}

void hc_confirmer_init(struct hc_confirmer *confirmer,
                       void (*on_reap_confirmed)(struct hc_check *check))
{
    static const char *const outcomes[HC_OUTCOMES] = {"reached", "failed", "unknown"};
    confirmer->on_reap_confirmed = on_reap_confirmed;
    for (unsigned i = 0; i < HC_PRIORITIES; i++) {
        list_init(&confirmer->queues[i]);
    }
    for (unsigned i = 0; i < HC_OUTCOMES; i++) {
        confirmer->outcome_metrics[i] = metrics_declare(
            &(struct metric_spec){.kind = METRIC_COUNTER,
                                  .name = "rollcall.check.confirmations",
                                  .help = "Failed probes of this server that another server "
                                          "repeated for confirmation, by result.",
                                  .labels = {{"result", outcomes[i]}}});
    }
    confirmer->unconfirmed_metric = metrics_declare(&(struct metric_spec){
        .kind = METRIC_COUNTER,
        .name = "rollcall.check.unconfirmed",
        .help = "Failures that were published because no confirmation arrived in time."});
    confirmer->moves_metric = metrics_declare(&(struct metric_spec){
        .kind = METRIC_COUNTER,
        .name = "rollcall.check.moves",
        .help = "Instances moved from this server to a server that can reach them."});
}
