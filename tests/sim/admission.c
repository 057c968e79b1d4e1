/* Admission as raft/membership/admission.c does it, with the real lineage and rules. Each packet
 * refers to the report that its sender last published. */
#include <stdlib.h>

#include "tests/sim/sim.h"

enum { SILENT_MS = 1000 };

static bool admission_is_on(void)
{
    return (w.without & ~(1U << RULE_ELECTION)) == 0;
}

/* A fetched state counts as installed, because the server can still switch to it. */
const struct kv *newest_state(const struct disk *d)
{
    return d->fetched.applied > d->live.applied ? &d->fetched : &d->live;
}

void admit_load(struct server *s)
{
    const struct disk *d = &s->disk;
    const struct kv *state = newest_state(d);
    s->base = d->lineage;
    lineage_resume(&s->base, &s->entries,
                   (struct log_position){d->snapshot.index, d->snapshot.term},
                   (struct log_position){state->applied, state->term});
    s->report.commit = state->applied;
}

static void admit_update(struct server *s)
{
    if (report_update(&s->report, &s->base, &s->entries, s->raft.current_term,
                      s->raft.commit_index)) {
        s->published = NULL;
    }
}

static void admit_exit(struct server *s)
{
    if (!w.forked) {
        violated("it exits as diverged, although all servers have kept their disks");
    }
    s->diverged = true;
    w.diverged++;
    server_end("it has diverged");
}

void admit_check_leader(struct server *s)
{
    if (admission_is_on() && s->raft.state == RAFT_LEADER &&
        !lineage_is_in_log(&s->base, &s->entries)) {
        rare_state_reached(RARE_LEADER_DURING_TRANSFER);
        admit_exit(s);
    }
}

const struct peer_report *admit_publish(struct server *s)
{
    admit_check_leader(s);
    admit_update(s);
    if (s->published == NULL) { /* it lives as long as the process of this seed */
        struct buf payload = BUF_INIT;
        s->published = must(malloc(sizeof *s->published));
        peer_report_encode(&payload, &s->report);
        if (peer_report_decode(buf_slice(&payload), s->published) != 0 && w.without == 0) {
            violated("the report cannot be decoded");
        }
        buf_fini(&payload);
    }
    return s->published;
}

static bool commits_conflict(const struct peer_report *a, const struct peer_report *b)
{
    return lineage_excludes(&a->lineage, a->commit, b->commit,
                            lineage_term_at(&b->lineage, b->commit));
}

static enum rare_state refusal_state(const struct peer_report *a, const struct peer_report *b)
{
    if (lineage_reuses_term(&a->lineage, &b->lineage)) {
        return RARE_REUSED_TERM;
    }
    if (commits_conflict(a, b) || commits_conflict(b, a)) {
        return RARE_COMMITTED_CONFLICT;
    }
    return reports_conflict(a, b) ? RARE_LEADER_CONFLICT : RARE_RECOVERY_REFUSED;
}

bool admit_packet(struct server *s, unsigned from, const struct peer_report *report)
{
    s->reports[from] = report;
    s->reported_ms[from] = server_ms(s);
    admit_update(s);
    if (!admission_is_on() || reports_admit(&s->report, report)) {
        return true;
    }
    if (!w.forked) {
        violated("s%u is not admitted, although all servers have kept their disks", from + 1);
    }
    rare_state_reached(refusal_state(&s->report, report));
    return false;
}

/* As raft/membership/voting.c. The host of a server that is down refuses connections. */
static bool admit_candidate(const struct server *s, struct election_candidate candidate)
{
    static const enum rare_state states[] = {[ELECTION_LACKS_COMMITTED] = RARE_LACKS_COMMITTED,
                                             [ELECTION_USED_TERM] = RARE_USED_TERM,
                                             [ELECTION_SHORTER_LOG] = RARE_SHORTER_LOG,
                                             [ELECTION_UNHEARD_VOTER] = RARE_UNHEARD_VOTER};
    const struct peer_report *reports[SERVERS_MAX];
    const uint64_t starting_ms = (uint64_t)ELECTION_STARTING_TIMEOUTS * ELECTION_MS;
    struct election_view view = {.own = &s->report,
                                 .others = reports,
                                 .is_starting = s->quorum_ms == 0 && s->guard.last_leader_ms == 0 &&
                                                server_ms(s) < s->started_ms + starting_ms};
    for (unsigned i = 0; i < w.n_servers; i++) {
        const struct raft_server *member = member_of(s, i + 1);
        if (s->reports[i] != NULL) {
            reports[view.n++] = s->reports[i];
        } else if (w.servers[i] != s && member != NULL && member->role == RAFT_VOTER) {
            view.has_unheard_voter |= w.servers[i]->up || net_is_cut(i, server_place(s));
        }
    }
    const enum election_obstacle obstacle = election_judge(&view, candidate).obstacle;
    if (obstacle == ELECTION_LACKS_COMMITTED) {
        check_lacks_committed(candidate.last);
    }
    if (obstacle != ELECTION_ALLOWED) {
        rare_state_reached(states[obstacle]);
    }
    return obstacle == ELECTION_ALLOWED;
}

bool admit_message(struct server *s, struct raft_message *m)
{
    if (m->type != RAFT_IO_REQUEST_VOTE && m->type != RAFT_IO_REQUEST_VOTE_RESULT) {
        return true;
    }
    if (s->abstains) {
        rare_state_reached(RARE_RECOVERY_AWAITED);
        return false;
    }
    struct election_candidate candidate;
    if (!admission_is_on() || !election_candidate_of(m, &s->raft, &s->report, &candidate)) {
        return true;
    }
    if (m->type == RAFT_IO_REQUEST_VOTE_RESULT && !lineage_is_in_log(&s->base, &s->entries)) {
        rare_state_reached(RARE_VOTE_DURING_TRANSFER);
        return false;
    }
    return without(RULE_ELECTION) || s->is_previous_release || admit_candidate(s, candidate) ||
           election_withhold(m);
}

void admit_set_base(struct server *s, const struct server *source, uint64_t index, uint64_t term)
{
    admit_update(s);
    if (index > s->base.last) {
        s->base = source == s ? s->report.lineage : s->reports[server_place(source)]->lineage;
        lineage_end_at(&s->base, index, term);
        s->disk.lineage = s->base;
    }
}

static void admit_update_role(struct server *s, uint64_t now_ms)
{
    struct peer_report *own = &s->report;
    own->leads = server_leads(s) && s->overruled_since_ms == 0;
    own->is_sole_voter = guard_sole_voter(&s->raft.configuration, s->id);
    s->quorum_ms = own->leads ? now_ms : MAX(s->quorum_ms, s->guard.last_leader_ms);
    const bool serves = s->quorum_ms != 0 &&
                        now_ms < s->quorum_ms + (uint64_t)REPORT_SERVING_TIMEOUTS * ELECTION_MS;
    own->serving_ms = serves ? own->serving_ms + HEARTBEAT_MS : 0;
    s->published = NULL;
}

static enum rare_state exit_state(const struct peer_report *own, const struct peer_report *winner)
{
    const uint64_t own_epoch = lineage_epoch(election_last_entry(own).term);
    const uint64_t epoch = lineage_epoch(election_last_entry(winner).term);
    if (epoch == own_epoch) {
        return RARE_EXIT_EQUAL_RECOVERIES;
    }
    return epoch > own_epoch ? RARE_EXIT_MORE_RECOVERIES : RARE_EXIT_FEWER_RECOVERIES;
}

void admit_tick(struct server *s)
{
    if (!w.forked || !admission_is_on()) {
        return;
    }
    const uint64_t now_ms = server_ms(s);
    const struct peer_report *reports[SERVERS_MAX];
    unsigned n = 0;
    admit_update(s);
    admit_update_role(s, now_ms);
    for (unsigned i = 0; i < w.n_servers; i++) {
        if (s->reports[i] != NULL && now_ms < s->reported_ms[i] + SILENT_MS) {
            reports[n++] = s->reports[i];
        }
    }
    const struct report_verdict verdict = reports_judge(&s->report, reports, n);
    s->report.ignored_epoch = verdict.ignored_epoch;
    s->abstains = verdict.abstains;
    if (verdict.ignored_epoch != 0) {
        rare_state_reached(RARE_RECOVERY_IGNORED);
    }
    if (verdict.winner == NULL) {
        s->overruled_since_ms = 0;
    } else if (s->overruled_since_ms == 0) {
        s->overruled_since_ms = now_ms;
    } else if (now_ms >= s->overruled_since_ms + (uint64_t)REPORT_EXIT_TIMEOUTS * ELECTION_MS) {
        rare_state_reached(exit_state(&s->report, verdict.winner));
        admit_exit(s);
    }
}
