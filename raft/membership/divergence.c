/* Decides whether this server or another one has diverged, and tells the operator.
 *
 * Different histories are found through the lineage. Equal histories can still give different
 * states, through a damaged disk or a bug. A majority of the voters then decides by state hash. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/log/log.h"
#include "base/log/metrics.h"
#include "raft/admission/files.h"
#include "raft/core.h"

enum { SILENT_MS = 1000, RESEND_MS = 250 };

static bool divergence_is_reachable(const struct repl *repl, const struct peer *peer)
{
    return peer != NULL && peer->state == PEER_ALIVE && !peer->indirect && !peer->refuses &&
           core_now_ms(repl) < peer->heard_ms + SILENT_MS;
}

/* A graceful shutdown would serve further requests. Status 1 tells the supervisor that a restart
 * does not help. */
void divergence_exit(struct repl *repl, const char *cause, const char *other_server)
{
    struct errmsg details;
    (void)err_set(&details, 0, "cause=\"%s\" other_server=%s applied_index=%" PRIu64, cause,
                  other_server, fsm_committed(&repl->machine.fsm));
    log_error("raft",
              "This server's data has diverged from the cluster, exiting. It may have newer data "
              "than the cluster, so back up the data directory. To rejoin, empty it and start "
              "again. To keep this data instead, stop, back up and empty the other servers, and "
              "run `rollcall operator recover` here: %s",
              details.text);
    diverged_file_store(repl->dir, details.text);
    _exit(1);
}

/* Logs @message once a minute for each server. */
static void divergence_log(struct repl *repl, const struct peer *peer, const char *message)
{
    if (peers_may_log_divergence(repl->peers, peer)) {
        metrics_count(repl->admission.metric, 1);
        log_error("raft", "%s: name=%s address=%s", message, peer->hello.name, peer->address);
    }
}

/* ---- Histories ---- */

static void divergence_note_conflict(struct repl *repl, const struct peer *peer)
{
    struct admission *admission = &repl->admission;
    const bool has_leader = peer->has_status && peer->status.leader != 0;
    const struct peer_report *report = admission_report(repl, peer);
    const bool prevails = admission->own.serving_ms > 0 && !has_leader && !report->is_sole_voter &&
                          report->serving_ms == 0 &&
                          report_has_precedence(&admission->own, report, 0);
    admission->has_conflict = true;
    if (admission->own.serving_ms > 0 && has_leader) {
        admission->dispute_id = peer->raft_id;
    }
    if (core_now_ms(repl) >= admission->resend_ms) { /* it may need the current commit index */
        admission->resend_ms = core_now_ms(repl) + RESEND_MS;
        admission->is_outdated = true;
    }
    if (admission->overruled_since_ms != 0) {
        return;
    }
    divergence_log(
        repl, peer,
        prevails ? "Another server has a different history and is not admitted. It may have the "
                   "newer data, so back up its data directory. To rejoin it, empty that directory. "
                   "To keep its data instead, stop, back up and empty the other servers, and run "
                   "`rollcall operator recover` on it"
                 : "Another server has a different history. Choose the servers whose data you "
                   "keep; either side may have the newer data. Stop the others, then back up and "
                   "empty their data directories. If the chosen servers have exited or lack a "
                   "quorum, run `rollcall operator recover` on one of them");
}

static void divergence_check_histories(struct repl *repl)
{
    struct admission *admission = &repl->admission;
    const struct peer_report *reports[PEERS_MAX];
    const struct peer *peer;
    unsigned n = 0;
    for (unsigned i = 0; (peer = peers_at(repl->peers, i)) != NULL; i++) {
        reports[n] = divergence_is_reachable(repl, peer) ? admission_report(repl, peer) : NULL;
        n += reports[n] != NULL ? 1 : 0;
    }
    const struct report_verdict verdict = reports_judge(&admission->own, reports, n);
    const uint64_t now_ms = core_now_ms(repl);
    const uint64_t grace_ms = (uint64_t)REPORT_EXIT_TIMEOUTS * repl->options.election_ms;
    if (verdict.winner == NULL) {
        admission->overruled_since_ms = 0;
    } else if (admission->overruled_since_ms == 0) {
        admission->overruled_since_ms = now_ms;
    }
    admission->is_outdated |= verdict.ignored_epoch != admission->own.ignored_epoch;
    admission->own.ignored_epoch = verdict.ignored_epoch;
    admission->abstains = verdict.abstains;
    admission->has_conflict = false;
    for (unsigned i = 0; (peer = peers_at(repl->peers, i)) != NULL; i++) {
        const struct peer_report *report = admission_report(repl, peer);
        if (report != NULL && report == verdict.winner &&
            now_ms >= admission->overruled_since_ms + grace_ms) {
            divergence_exit(repl,
                            "the leader has a different history, as after a forced recovery or a "
                            "restored disk",
                            peer->hello.name);
        }
        if (divergence_is_reachable(repl, peer) && report != NULL &&
            reports_conflict(&admission->own, report)) {
            divergence_note_conflict(repl, peer);
        }
    }
}

/* ---- States ---- */

/* Adds new hashes to the report. A disputed hash stays, until a further server can decide. */
static void divergence_add_marks(struct admission *admission, const struct reg_state_marks *store)
{
    struct peer_report *own = &admission->own;
    own->hash_version = store->version;
    for (unsigned i = 0; i < REG_HASH_MARKS; i++) {
        const struct state_mark *mark = &store->marks[i];
        if (mark->hash == 0 ||
            (own->n_marks > 0 && mark->raft_index <= own->marks[own->n_marks - 1].raft_index)) {
            continue;
        }
        if (own->n_marks == REPORT_MARKS_MAX) {
            const unsigned oldest = own->marks[0].raft_index == admission->disputed_index ? 1 : 0;
            own->n_marks--;
            memmove(&own->marks[oldest], &own->marks[oldest + 1],
                    (own->n_marks - oldest) * sizeof *mark);
        }
        own->marks[own->n_marks++] = *mark;
        admission->is_outdated = true;
    }
}

/* Returns the state hash of @peer at @index, or 0. */
static uint64_t divergence_hash_of(const struct repl *repl,
                                   const struct reg_state_marks *store,
                                   const struct peer *peer,
                                   uint64_t index)
{
    if (!divergence_is_reachable(repl, peer)) {
        return 0;
    }
    const struct peer_report *report = admission_report(repl, peer);
    for (unsigned i = 0; report != NULL && i < report->n_marks; i++) {
        if (report->marks[i].raft_index == index && report->hash_version == store->version) {
            return report->marks[i].hash;
        }
    }
    return 0;
}

static bool divergence_has_majority(const struct repl *repl,
                                    const struct reg_state_marks *store,
                                    struct state_mark mark)
{
    uint64_t voters[FOLLOWERS_MAX];
    const unsigned n = core_voters(repl, voters);
    unsigned votes = 0;
    for (unsigned i = 0; i < n; i++) {
        const struct peer *peer = peers_find(repl->peers, voters[i]);
        votes += divergence_hash_of(repl, store, peer, mark.raft_index) == mark.hash ? 1 : 0;
    }
    return 2 * votes > n;
}

static void divergence_check_state(struct repl *repl,
                                   const struct reg_state_marks *store,
                                   const struct peer *peer)
{
    struct admission *admission = &repl->admission;
    for (unsigned i = admission->own.n_marks; i-- > 0;) {
        const struct state_mark *own = &admission->own.marks[i];
        const uint64_t hash = divergence_hash_of(repl, store, peer, own->raft_index);
        if (hash == 0 || hash == own->hash || admission_excludes(repl, peer->raft_id)) {
            continue;
        }
        if (divergence_has_majority(repl, store, (struct state_mark){own->raft_index, hash})) {
            divergence_exit(repl, "a majority of the voters has a different state hash",
                            peer->hello.name);
        }
        admission->has_state_dispute = true;
        admission->disputed_index = own->raft_index;
        admission->dispute_id = peer->raft_id;
        divergence_log(repl, peer,
                       "Another server has a different state hash. The server that differs from "
                       "the majority exits. If neither does with all voters running, compare their "
                       "data, and back up and empty the wrong one's data directory");
    }
}

void divergence_check(struct repl *repl)
{
    struct reg_state_marks store;
    const struct peer *peer;
    repl->admission.dispute_id = 0;
    repl->admission.has_state_dispute = false;
    divergence_check_histories(repl);
    reg_state_marks(repl->options.store, &store);
    divergence_add_marks(&repl->admission, &store);
    for (unsigned i = 0; (peer = peers_at(repl->peers, i)) != NULL; i++) {
        divergence_check_state(repl, &store, peer);
    }
    diverged_servers_update(repl);
}

/* ---- The view ---- */

/* Returns the index of the last entry that both lineages have, or 0 if it is unknown. */
static uint64_t divergence_common_index(const struct lineage *a, const struct lineage *b)
{
    uint64_t common = 0;
    for (unsigned i = 0, k = 0; i < a->n && k < b->n;) {
        const struct entrymap_term *x = &a->terms[i];
        const struct entrymap_term *y = &b->terms[k];
        if (x->term == y->term && x->id == y->id) {
            common = MIN(i + 1 < a->n ? x[1].first - 1 : a->last,
                         k + 1 < b->n ? y[1].first - 1 : b->last);
        }
        i += x->term <= y->term;
        k += y->term <= x->term;
    }
    return common;
}

/* Returns true if the last report of @peer, which may be NULL, shows a different history. */
static bool divergence_has_other_history(const struct repl *repl, const struct peer *peer)
{
    const struct peer_report *report = admission_report(repl, peer);
    return report != NULL && reports_conflict(&repl->admission.own, report);
}

/* Returns true if the last report of @peer has another hash for an entry. */
static bool divergence_has_other_state(const struct repl *repl, const struct peer *peer)
{
    const struct peer_report *own = &repl->admission.own;
    const struct peer_report *report = admission_report(repl, peer);
    for (unsigned i = 0; report != NULL && i < report->n_marks; i++) {
        for (unsigned k = 0; report->hash_version == own->hash_version && k < own->n_marks; k++) {
            if (report->marks[i].raft_index == own->marks[k].raft_index &&
                report->marks[i].hash != own->marks[k].hash) {
                return true;
            }
        }
    }
    return false;
}

bool divergence_is_known(const struct repl *repl, const struct peer *peer)
{
    return divergence_has_other_history(repl, peer) || divergence_has_other_state(repl, peer);
}

/* Adds to @problem how the last known data of its server differs. The counts do not show which data
 * is newer, because a running cluster keeps committing entries. */
static void divergence_describe(const struct repl *repl, struct reg_view_problem *problem)
{
    const struct peer *peer = peers_find(repl->peers, problem->raft_id);
    if (divergence_has_other_history(repl, peer)) {
        const struct peer_report *own = &repl->admission.own;
        const struct peer_report *report = admission_report(repl, peer);
        const uint64_t theirs = MAX(report->commit, peer->status.commit_index);
        const uint64_t common = divergence_common_index(&own->lineage, &report->lineage);
        (void)snprintf(problem->detail, sizeof problem->detail,
                       "Its history has diverged, so it may have newer data. It has committed "
                       "%s%" PRIu64 " entries that this server lacks",
                       common == 0 ? "up to " : "", theirs - MIN(theirs, common)); /* it fits */
    } else if (divergence_has_other_state(repl, peer)) {
        (void)snprintf(problem->detail, sizeof problem->detail,
                       "Its state has diverged: it has another state hash for the same entries. "
                       "Neither side is newer, and the majority of the voters is right");
    } else if (diverged_servers_has(&repl->admission.diverged, problem->raft_id)) {
        (void)snprintf(problem->detail, sizeof problem->detail,
                       "It had diverged when it was last running, so it may have newer data");
    }
}

void divergence_judge(struct repl *repl, struct reg_cluster_view *view)
{
    const struct admission *admission = &repl->admission;
    for (unsigned i = 0; repl->peers != NULL && i < view->n; i++) {
        const struct reg_server *server = &view->servers[i];
        const struct peer *peer = peers_find(repl->peers, server->raft_id);
        if (server->raft_id == admission->dispute_id ||
            (admission->has_conflict && divergence_is_reachable(repl, peer) &&
             divergence_has_other_history(repl, peer))) {
            reg_view_add_problem(view, CONDITION_DIVERGED, server,
                                 "Another server has different data: %s (%s)", server->name,
                                 server->address);
        } else if (server->status == REG_SERVER_FAILED && divergence_is_known(repl, peer) &&
                   !divergence_is_reachable(repl, peer) && !reg_server_replaced(view, server)) {
            reg_view_add_problem(view, CONDITION_DIVERGED, server,
                                 "A stopped or unreachable server has different data: %s (%s)",
                                 server->name, server->address);
        }
    }
    diverged_servers_judge(repl, view);
    /* A diverged server exits, and is then also listed as unreachable. */
    for (unsigned i = 0; repl->peers != NULL && i < view->n_problems; i++) {
        const enum condition condition = view->problems[i].condition;
        if (condition == CONDITION_DIVERGED || condition == CONDITION_VOTER_UNHEALTHY ||
            condition == CONDITION_SERVER_FAILED) {
            divergence_describe(repl, &view->problems[i]);
        }
    }
    if (admission->overruled_since_ms != 0) {
        (void)snprintf(view->not_ready, REG_WHY,
                       "This server's data has diverged from the cluster");
        reg_view_add_problem(view, CONDITION_DIVERGED, NULL, "%s", view->not_ready);
    }
}
