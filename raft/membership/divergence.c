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
#include "registry/feature.h"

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
              "This server's data has diverged from the cluster, exiting. It may contain writes "
              "that the cluster lacks. To rejoin, back up the data directory, empty it and start "
              "again: %s",
              details.text);
    if (repl->upgrade.recorded >= FEATURE_ADMISSION) {
        diverged_file_store(repl->dir, details.text);
    }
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
    const bool prevails = admission->own.serving_ms > 0 && !has_leader &&
                          (report == NULL || (!report->is_sole_voter && report->serving_ms == 0 &&
                                              report_has_precedence(&admission->own, report, 0)));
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
        prevails ? "Another server has a different history and is not admitted. Stop it, "
                   "back up its data directory, empty it and start it again"
                 : "Another server has a different history. Choose the servers whose data "
                   "you keep. Stop the others, then back up and empty their data directories");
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
        if (divergence_is_reachable(repl, peer) && admission_excludes(repl, peer->raft_id) &&
            (report == NULL || reports_conflict(&admission->own, report))) {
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

/* Returns the state hash of @peer at @index, or 0. A server of an earlier release exits unless it
 * has the hash that the leader wrote to the log. */
static uint64_t divergence_hash_of(const struct repl *repl,
                                   const struct reg_state_marks *store,
                                   const struct peer *peer,
                                   uint64_t index)
{
    if (!divergence_is_reachable(repl, peer)) {
        return 0;
    }
    if (peer->hello.rules < FEATURE_ADMISSION) {
        const bool has_applied = peer->status.applied_index > store->mismatch_after;
        return has_applied && store->mismatch.raft_index == index ? store->mismatch.hash : 0;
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
                       "data, and empty the wrong one's data directory");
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
}

void divergence_judge(const struct repl *repl, struct reg_cluster_view *view)
{
    const struct admission *admission = &repl->admission;
    for (unsigned i = 0; i < view->n; i++) {
        if (view->servers[i].raft_id == admission->dispute_id) {
            reg_view_add_problem(view, CONDITION_DIVERGED, &view->servers[i],
                                 "Another server serves different data; see the log: %s",
                                 view->servers[i].name);
        }
    }
    if (admission->overruled_since_ms != 0) {
        (void)snprintf(view->not_ready, REG_WHY,
                       "This server's data has diverged from the cluster");
        reg_view_add_problem(view, CONDITION_DIVERGED, NULL, "%s", view->not_ready);
    }
}
