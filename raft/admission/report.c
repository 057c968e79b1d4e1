/* The encoding has the fields of struct peer_report in their order, with both booleans in one byte.
 */
#include "raft/admission/report.h"

#include <sys/param.h>

enum { FLAG_LEADS = 1, FLAG_SOLE_VOTER = 2 };

static uint64_t report_commit_term(const struct peer_report *report)
{
    return lineage_term_at(&report->lineage, report->commit);
}

bool report_update(struct peer_report *report,
                   const struct lineage *base,
                   const struct entrymap *log,
                   uint64_t term,
                   uint64_t commit)
{
    const uint64_t old_term = report->term;
    const uint64_t old_commit_term = report_commit_term(report);
    const bool has_changed = lineage_update(&report->lineage, base, log);
    report->term = MAX(term, lineage_last_term(&report->lineage).term);
    report->commit = MAX(report->commit, MAX(commit, base->last));
    report->commit = MIN(report->commit, report->lineage.last);
    return has_changed || report->term != old_term || report_commit_term(report) != old_commit_term;
}

void peer_report_encode(struct buf *out, const struct peer_report *report)
{
    buf_put_u64(out, report->term);
    buf_put_u64(out, report->commit);
    buf_put_u64(out, report->serving_ms);
    buf_put_u64(out, report->ignored_epoch);
    buf_put_u8(out, (uint8_t)((report->leads ? FLAG_LEADS : 0) |
                              (report->is_sole_voter ? FLAG_SOLE_VOTER : 0)));
    buf_put_u8(out, report->required_version);
    buf_put_u8(out, report->hash_version);
    buf_put_u8(out, report->n_marks);
    for (unsigned i = 0; i < report->n_marks; i++) {
        buf_put_u64(out, report->marks[i].raft_index);
        buf_put_u64(out, report->marks[i].hash);
    }
    lineage_encode(out, &report->lineage);
}

int peer_report_decode(struct slice payload, struct peer_report *report)
{
    struct rd in = rd_of(payload);
    report->term = rd_u64(&in);
    report->commit = rd_u64(&in);
    report->serving_ms = rd_u64(&in);
    report->ignored_epoch = rd_u64(&in);
    const uint8_t flags = rd_u8(&in);
    report->leads = (flags & FLAG_LEADS) != 0;
    report->is_sole_voter = (flags & FLAG_SOLE_VOTER) != 0;
    report->required_version = rd_u8(&in);
    report->hash_version = rd_u8(&in);
    report->n_marks = rd_u8(&in);
    if (report->n_marks > REPORT_MARKS_MAX) {
        return E_PROTO;
    }
    for (unsigned i = 0; i < report->n_marks; i++) {
        report->marks[i].raft_index = rd_u64(&in);
        report->marks[i].hash = rd_u64(&in);
    }
    const bool is_valid = lineage_decode(&in, &report->lineage);
    return is_valid && report->commit <= report->lineage.last ? 0 : E_PROTO;
}

/* ---- Two servers ---- */

static uint64_t report_log_epoch(const struct peer_report *report)
{
    return lineage_epoch(lineage_last_term(&report->lineage).term);
}

/* Returns true if @a contradicts what @b has committed. Uncommitted entries of @a normally do not
 * matter, because a leader replaces them. They do if they come from a leader that @b would follow,
 * because such a leader must have all committed entries (Raft thesis 3.6). */
static bool report_contradicts(const struct peer_report *a, const struct peer_report *b)
{
    const struct entrymap_term last = lineage_last_term(&a->lineage);
    const bool is_current =
        last.term > b->term || (last.term == b->term && last.id != TERM_ID_CONFIGURATION);
    return lineage_excludes(&a->lineage, is_current ? a->lineage.last : a->commit, b->commit,
                            report_commit_term(b));
}

bool reports_conflict(const struct peer_report *a, const struct peer_report *b)
{
    return report_contradicts(a, b) || report_contradicts(b, a) ||
           lineage_reuses_term(&a->lineage, &b->lineage);
}

/* Returns true if @a was recovered although @b still has a quorum. The higher term of @a would
 * depose the leader of @b, and could remove its latest writes. */
static bool report_would_depose(const struct peer_report *a, const struct peer_report *b)
{
    return b->serving_ms > 0 && report_log_epoch(a) > lineage_epoch(b->term);
}

bool reports_admit(const struct peer_report *a, const struct peer_report *b)
{
    return !report_would_depose(a, b) && !report_would_depose(b, a) && !reports_conflict(a, b);
}

/* ---- Two groups of servers ---- */

struct report_group {
    uint64_t serving_ms;
    uint64_t ignored_epoch;
};

/* Returns the highest values among the servers with the history of @member. */
static struct report_group reports_group(const struct peer_report *member,
                                         const struct peer_report *const others[],
                                         unsigned n)
{
    struct report_group group = {member->serving_ms, member->ignored_epoch};
    for (unsigned i = 0; i < n; i++) {
        if (report_log_epoch(others[i]) == report_log_epoch(member) &&
            !reports_conflict(others[i], member)) {
            group.serving_ms = MAX(group.serving_ms, others[i]->serving_ms);
            group.ignored_epoch = MAX(group.ignored_epoch, others[i]->ignored_epoch);
        }
    }
    return group;
}

/* Returns true if a server was recovered alone, and has not been restarted since. */
static bool report_is_newly_recovered(const struct peer_report *report)
{
    const struct lineage *lineage = &report->lineage;
    return report->is_sole_voter && report_log_epoch(report) > 0 && lineage->n >= 2 &&
           lineage->terms[lineage->n - 2].id == TERM_ID_CONFIGURATION;
}

bool report_has_precedence(const struct peer_report *leader,
                           const struct peer_report *other,
                           uint64_t other_ms)
{
    const uint64_t leader_epoch = lineage_epoch(report_commit_term(leader));
    const uint64_t other_epoch = lineage_epoch(report_commit_term(other));
    const bool is_starting = other_ms < REPORT_STARTING_MS;
    if (report_is_newly_recovered(other)) {
        return !leader->is_sole_voter || leader_epoch >= other_epoch;
    }
    if (leader_epoch > other_epoch) {
        return is_starting || !leader->is_sole_voter;
    }
    return leader_epoch == other_epoch && is_starting && !leader->is_sole_voter;
}

struct report_verdict reports_judge(const struct peer_report *own,
                                    const struct peer_report *const others[],
                                    unsigned n)
{
    const struct report_group group = reports_group(own, others, n);
    const uint64_t own_ms = group.serving_ms;
    struct report_verdict verdict = {.ignored_epoch = group.ignored_epoch};
    for (unsigned i = 0; i < n; i++) {
        const struct peer_report *leader = others[i];
        const uint64_t epoch = report_log_epoch(leader);
        const bool is_recovered_alone = leader->is_sole_voter && epoch > report_log_epoch(own);
        if (!leader->leads) {
            continue;
        }
        if (reports_conflict(own, leader)) {
            const uint64_t leader_ms = reports_group(leader, others, n).serving_ms;
            if (is_recovered_alone && epoch <= group.ignored_epoch) {
                continue;
            }
            if (report_has_precedence(leader, own, own_ms) &&
                (own_ms == 0 || leader_ms > own_ms + REPORT_MARGIN_MS)) {
                return (struct report_verdict){leader, true, group.ignored_epoch};
            }
            if (is_recovered_alone && own->leads) {
                verdict.ignored_epoch = MAX(verdict.ignored_epoch, epoch);
            }
        }
        /* Lost servers that return together must not elect a leader before they catch up. */
        verdict.abstains |= own_ms == 0 && epoch > report_log_epoch(own);
    }
    return verdict;
}
