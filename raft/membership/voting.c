/* Applies the rules of raft/admission/election.h to this server's votes. */
#include <inttypes.h>
#include <stdio.h>

#include "base/log/log.h"
#include "raft/admission/election.h"
#include "raft/admission/files.h"
#include "raft/core.h"
#include "registry/disk/disk.h"
#include "registry/feature.h"

enum { LOG_INTERVAL_MS = 60000 };

/* Returns true if the server @id has not described its history, and a vote must wait for that. A
 * copy may lack writes that only a stopped server has, so it also waits for such a server. */
static bool voting_is_unheard(const struct repl *repl, uint64_t id)
{
    const struct peer *peer = peers_find(repl->peers, id);
    const bool is_exempt = peer != NULL && peer->refuses && !repl->admission.is_copy;
    return id != repl->options.id && !is_exempt && admission_report(repl, peer) == NULL;
}

/* Returns true if the voter @id is unheard. An @id of 0 stands for any voter. */
static bool voting_has_unheard_voter(const struct repl *repl, uint64_t id)
{
    uint64_t voters[FOLLOWERS_MAX];
    const unsigned n = core_voters(repl, voters);
    for (unsigned i = 0; i < n; i++) {
        if ((id == 0 || id == voters[i]) && voting_is_unheard(repl, voters[i])) {
            return true;
        }
    }
    return false;
}

/* Stores in @newest the server that has the entries which @candidate lacks, or NULL. */
static enum election_obstacle voting_judge(const struct repl *repl,
                                           struct election_candidate candidate,
                                           const struct peer **newest)
{
    const struct admission *admission = &repl->admission;
    const struct peer_report *reports[PEERS_MAX];
    const struct peer *peer;
    unsigned n = 0;
    for (unsigned i = 0; (peer = peers_at(repl->peers, i)) != NULL; i++) {
        reports[n] = admission_report(repl, peer);
        n += reports[n] != NULL ? 1 : 0;
    }
    const uint64_t starting_ms = (uint64_t)ELECTION_STARTING_TIMEOUTS * repl->options.election_ms;
    const struct election_view view = {
        .own = &admission->own,
        .others = reports,
        .n = n,
        .is_starting = admission->is_copy ||
                       (admission->quorum_ms == 0 && admission->running_ms < starting_ms),
        .has_unheard_voter = voting_has_unheard_voter(repl, 0)};
    const struct election_verdict verdict = election_judge(&view, candidate);
    *newest = NULL;
    for (unsigned i = 0; verdict.newest != NULL && (peer = peers_at(repl->peers, i)) != NULL; i++) {
        *newest = admission_report(repl, peer) == verdict.newest ? peer : *newest;
    }
    return verdict.obstacle;
}

/* Returns the server with the most committed entries that this server lacks, or NULL. */
static const struct peer *voting_find_newer(const struct repl *repl)
{
    const struct peer *newest;
    const struct election_candidate own = {.last = election_last_entry(&repl->admission.own)};
    return voting_judge(repl, own, &newest) == ELECTION_LACKS_COMMITTED ? newest : NULL;
}

void voting_init(struct repl *repl)
{
    const struct entrymap_term last = lineage_last_term(&repl->admission.own.lineage);
    const bool is_recovered = last.id == TERM_ID_CONFIGURATION && lineage_epoch(last.term) > 0;
    repl->admission.is_copy =
        !repl->options.alone && !is_recovered &&
        (reg_is_copy(repl->options.store) || original_file_shows_copy(repl->dir));
    original_file_store(repl->dir, repl->admission.is_copy);
}

void voting_step(struct repl *repl)
{
    struct admission *admission = &repl->admission;
    if (admission->is_copy && admission->quorum_ms != 0 && voting_find_newer(repl) == NULL) {
        admission->is_copy = false;
        original_file_store(repl->dir, false);
        log_info("raft", "This server's copied files are up to date");
    }
}

bool voting_copy_awaits(const struct repl *repl, uint64_t id)
{
    const struct peer *newest;
    const struct election_candidate own = {.last = election_last_entry(&repl->admission.own)};
    if (!repl->admission.is_copy || !repl->running || id == 0) {
        return false;
    }
    return voting_has_unheard_voter(repl, id) ||
           (voting_judge(repl, own, &newest) == ELECTION_SHORTER_LOG && newest->raft_id == id);
}

static void voting_log_wait(struct repl *repl)
{
    struct admission *admission = &repl->admission;
    const struct peer *newest = voting_find_newer(repl);
    if (newest != NULL && core_now_ms(repl) >= admission->vote_log_ms) {
        admission->vote_log_ms = core_now_ms(repl) + LOG_INTERVAL_MS;
        log_info("raft",
                 "Not becoming leader, because another server has newer committed data: name=%s "
                 "committed_index=%" PRIu64 " own_last_index=%" PRIu64,
                 newest->hello.name, admission_report(repl, newest)->commit,
                 admission->own.lineage.last);
    }
}

bool voting_accepts(struct repl *repl, struct raft_message *message)
{
    const struct peer *newest;
    struct election_candidate candidate;
    if (message->type == RAFT_IO_REQUEST_VOTE_RESULT) {
        voting_log_wait(repl);
    }
    return !election_candidate_of(message, &repl->raft, &repl->admission.own, &candidate) ||
           voting_judge(repl, candidate, &newest) == ELECTION_ALLOWED || election_withhold(message);
}

bool voting_expects_newer_leader(const struct repl *repl)
{
    const struct peer_report *own = &repl->admission.own;
    const struct peer_report *reports[FOLLOWERS_MAX];
    struct election_view view = {.own = own, .others = reports};
    uint64_t voters[FOLLOWERS_MAX];
    const unsigned n_voters = repl->peers != NULL ? core_voters(repl, voters) : 0;
    for (unsigned i = 0; i < n_voters; i++) {
        const struct peer *peer = peers_find(repl->peers, voters[i]);
        const struct peer_report *report = admission_report(repl, peer);
        if (report != NULL && peer->state == PEER_ALIVE && !peer->refuses) {
            reports[view.n++] = report;
        }
    }
    const struct election_verdict verdict =
        election_judge(&view, (struct election_candidate){.last = election_last_entry(own)});
    return 2 * (view.n + 1) > n_voters && verdict.obstacle == ELECTION_LACKS_COMMITTED &&
           verdict.newest != own;
}

const struct peer *admission_describe_wait(const struct repl *repl, char *text, size_t size)
{
    const struct peer *newest =
        repl->peers != NULL && repl->running ? voting_find_newer(repl) : NULL;
    if (newest == NULL) {
        return NULL;
    }
    (void)snprintf(text, size,
                   "%s has newer committed data (index %" PRIu64
                   ") than this server (index %" PRIu64 "); keep its data directory",
                   newest->hello.name, admission_report(repl, newest)->commit,
                   repl->admission.own.lineage.last);
    return newest;
}
