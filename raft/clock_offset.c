/* Compares this server's wall clock with those of the other servers, and reports a difference.
 *
 * Each round requests the time of every connected server. The result is the median difference by
 * size, so one wrong server of three reports itself, even if it is the leader. The times in the log
 * would not do: an idle cluster has none, and an entry can be applied long after it was written. */
#include <math.h>

#include "base/clock.h"
#include "base/log/metrics.h"
#include "base/log/problems.h"
#include "raft/core.h"

enum {
    CLOCK_ROUND_MS = 5000,
    CLOCK_OFFSET_MAX_S = 30 /* as in the alert RollcallClockOffset */
};

int clock_offset_serve(struct repl *repl, struct incoming_call *call)
{
    (void)repl;
    buf_put_u64(&call->response, (uint64_t)clock_wall_ns());
    return 0;
}

static void clock_offset_report(struct clock_offset *state, bool is_alone)
{
    const double offset_s =
        state->n_samples == 0 ? 0 : state->samples_s[(state->n_samples - 1) / 2];
    const bool is_wrong = fabs(offset_s) > (double)CLOCK_OFFSET_MAX_S;
    metrics_gauge_set(state->metric, offset_s);
    if (is_wrong) {
        problem_report(FROM_COMPONENT, CONDITION_CLOCK_OFFSET, SLICE_LIT(""),
                       "The clock of this server differs from the other servers by %+.0f s, so "
                       "tokens and certificates expire at the wrong time",
                       offset_s);
    } else if (state->n_samples > 0 || is_alone) {
        problem_clear(CONDITION_CLOCK_OFFSET, SLICE_LIT(""));
    }
}

/* The tag of @call is the time at which it was sent. */
static void on_clock(const struct outgoing_call *call, int status, struct slice body)
{
    struct clock_offset *state = &call->repl->clock_offset;
    const uint64_t now_ms = clock_mono_ms();
    const uint64_t round_trip_ms = now_ms - call->tag;
    struct rd in = rd_of(body);
    const double theirs_ns = (double)rd_u64(&in) + (double)round_trip_ms * 1e6 / 2;
    /* A response that has waited through a stall is outdated. */
    if (status == 0 && rd_ok(&in) && round_trip_ms <= CORE_ASK_MS) {
        const double offset_s = ((double)clock_wall_ns() - theirs_ns) / 1e9;
        unsigned i = state->n_samples++;
        for (; i > 0 && fabs(state->samples_s[i - 1]) > fabs(offset_s); i--) {
            state->samples_s[i] = state->samples_s[i - 1];
        }
        state->samples_s[i] = offset_s;
    }
    if (--state->n_pending == 0) {
        clock_offset_report(state, false);
    }
}

void clock_offset_init(struct repl *repl)
{
    repl->clock_offset.metric = metrics_declare(&(struct metric_spec){
        .kind = METRIC_GAUGE,
        .name = "rollcall.clock.offset_seconds",
        .help = "Seconds by which this server's clock is ahead of the other servers."});
}

void clock_offset_step(struct repl *repl)
{
    struct clock_offset *state = &repl->clock_offset;
    if (repl->peers == NULL || state->n_pending > 0 || core_now_ms(repl) < state->round_ms) {
        return;
    }
    const uint64_t now_ms = clock_mono_ms();
    state->round_ms = core_now_ms(repl) + CLOCK_ROUND_MS;
    state->n_samples = 0;
    const struct peer *peer;
    for (unsigned i = 0; i < PEERS_MAX && (peer = peers_at(repl->peers, i)) != NULL; i++) {
        const struct outgoing_call call = {
            .kind = CALL_CLOCK, .to = peer->raft_id, .done = on_clock, .tag = now_ms};
        if (peer->connected) {
            state->n_pending++;
            call_send(repl, call, slice_of(NULL, 0));
        }
    }
    if (state->n_pending == 0) {
        clock_offset_report(state, repl->view.n <= 1);
    }
}
