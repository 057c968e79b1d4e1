/* Consul's metrics of elections, of the contact with followers, and of the load of the Raft
 * threads. They are derived from the state of the core. Core thread only. */
#include "base/clock.h"
#include "base/log/metrics.h"
#include "raft/core.h"

enum { SATURATION_INTERVAL_NS = 1000000000, NS_PER_MS = 1000000 };

static unsigned repl_metrics_declare(enum metric_kind kind, const char *name, const char *help)
{
    return metrics_declare(&(struct metric_spec){.kind = kind, .name = name, .help = help});
}

void repl_metrics_init(struct repl *repl)
{
    struct repl_metrics *m = &repl->metrics;
    m->apply = repl_metrics_declare(METRIC_COUNTER, "consul.raft.apply", "Log entries proposed.");
    m->commands = repl_metrics_declare(METRIC_COUNTER, "rollcall.raft.commands",
                                       "Commands in the proposed log entries.");
    m->commit_time =
        repl_metrics_declare(METRIC_SUMMARY, "consul.raft.commitTime",
                             "Time from proposing a log entry to committing it, in milliseconds.");
    m->forwarded = repl_metrics_declare(METRIC_COUNTER, "rollcall.raft.forwarded",
                                        "Commands forwarded to the leader.");
    m->turn =
        repl_metrics_declare(METRIC_SUMMARY, "rollcall.raft.turn",
                             "Busy time of one iteration of the Raft event loop, in milliseconds.");
    m->leader = repl_metrics_declare(METRIC_COUNTER, "consul.raft.state.leader",
                                     "Number of times this server became leader.");
    m->follower = repl_metrics_declare(METRIC_COUNTER, "consul.raft.state.follower",
                                       "Number of times this server lost leadership.");
    m->candidate = repl_metrics_declare(METRIC_COUNTER, "consul.raft.state.candidate",
                                        "Number of elections that this server started.");
    m->last_contact = repl_metrics_declare(
        METRIC_SUMMARY, "consul.raft.leader.lastContact",
        "Time since the leader last heard from each other voter, in milliseconds.");
    m->install =
        repl_metrics_declare(METRIC_SUMMARY, "consul.raft.rpc.installSnapshot",
                             "Time to receive and install the leader's state, in milliseconds.");
    m->core_saturation.id =
        repl_metrics_declare(METRIC_SUMMARY, "consul.raft.thread.main.saturation",
                             "Share of time in which the Raft thread is busy, from 0 to 1.");
    m->fsm_saturation.id = repl_metrics_declare(
        METRIC_SUMMARY, "consul.raft.thread.fsm.saturation",
        "Share of time in which the state machine's thread is busy, from 0 to 1.");
    (void)uv_loop_configure(&repl->loop, UV_METRICS_IDLE_TIME); /* all supported versions have it */
}

/* A pre-vote and the vote that follows it are one election. A sole voter wins within one step. */
void repl_metrics_count_elections(struct repl *repl)
{
    struct repl_metrics *m = &repl->metrics;
    const bool is_candidate = repl->running && repl->raft.state == RAFT_CANDIDATE;
    const bool in_pre_vote = is_candidate && repl->raft.candidate_state.in_pre_vote;
    const bool tries_again =
        m->election_ms != repl->raft.election_timer_start && (in_pre_vote || !m->was_in_pre_vote);
    const bool has_won = core_leads(repl) && !repl->led;
    if (m->was_candidate ? is_candidate && tries_again : is_candidate || has_won) {
        metrics_count(m->candidate, 1);
    }
    m->was_candidate = is_candidate;
    m->was_in_pre_vote = in_pre_vote;
    m->election_ms = repl->raft.election_timer_start;
}

static void repl_metrics_sample_contact(struct repl *repl)
{
    const uint64_t now_ms = core_now_ms(repl);
    uint64_t voters[FOLLOWERS_MAX];
    const unsigned count = core_voters(repl, voters);
    for (unsigned i = 0; i < count; i++) {
        if (voters[i] != repl->options.id) {
            const struct follower *follower =
                followers_find(&repl->guard.followers, repl->raft.current_term, voters[i]);
            const uint64_t heard_ms =
                follower != NULL ? follower->heard_ms : repl->members.leading_since_ms;
            metrics_observe_ns(repl->metrics.last_contact,
                               (now_ms - MIN(heard_ms, now_ms)) * NS_PER_MS);
        }
    }
}

/* Records the busy share since the previous sample. @idle_ns is the thread's total idle time. */
static void repl_metrics_sample_saturation(struct saturation *s, uint64_t now_ns, uint64_t idle_ns)
{
    if (s->sampled_ns != 0) {
        const uint64_t elapsed_ns = now_ns - s->sampled_ns;
        const uint64_t busy_ns = elapsed_ns - MIN(idle_ns - s->idle_ns, elapsed_ns);
        /* Summaries are exported in milliseconds, so one millisecond stands for a share of 1. */
        metrics_observe_ns(s->id, busy_ns / (elapsed_ns / NS_PER_MS));
    }
    s->sampled_ns = now_ns;
    s->idle_ns = idle_ns;
}

void repl_metrics_sample(struct repl *repl)
{
    struct repl_metrics *m = &repl->metrics;
    if (repl->led) {
        repl_metrics_sample_contact(repl);
    }
    const uint64_t now_ns = clock_mono_ns();
    if (now_ns - m->core_saturation.sampled_ns >= SATURATION_INTERVAL_NS) {
        repl_metrics_sample_saturation(&m->core_saturation, now_ns,
                                       uv_metrics_idle_time(&repl->loop));
        repl_metrics_sample_saturation(&m->fsm_saturation, now_ns, fsm_idle_ns(&repl->machine.fsm));
    }
}
