/* Admission as raft/membership/admission.c does it, with the real lineage and rules. Each packet
 * refers to the report that its sender last published. */
#include <stdlib.h>

#include "tests/sim/sim.h"

enum { SILENT_MS = 1000 };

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
    if (w.without == 0 && s->raft.state == RAFT_LEADER &&
        !lineage_is_in_log(&s->base, &s->entries)) {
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

bool admit_packet(struct server *s, unsigned from, const struct peer_report *report)
{
    s->reports[from] = report;
    s->reported_ms[from] = server_ms(s);
    admit_update(s);
    if (w.without != 0 || reports_admit(&s->report, report)) {
        return true;
    }
    if (!w.forked) {
        violated("s%u is not admitted, although all servers have kept their disks", from + 1);
    }
    return false;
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

void admit_tick(struct server *s)
{
    if (!w.forked || w.without != 0) {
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
    if (verdict.winner == NULL) {
        s->overruled_since_ms = 0;
    } else if (s->overruled_since_ms == 0) {
        s->overruled_since_ms = now_ms;
    } else if (now_ms >= s->overruled_since_ms + (uint64_t)REPORT_EXIT_TIMEOUTS * ELECTION_MS) {
        admit_exit(s);
    }
}
