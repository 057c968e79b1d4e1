/* Maintains this server's report, stores the reports of the others, and filters their messages. */
#include "raft/membership/admission.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/log/metrics.h"
#include "raft/admission/files.h"
#include "raft/core.h"
#include "registry/disk/disk.h"
#include "registry/feature.h"
#include "registry/machine/machine.h"

/* ---- This server's report ---- */

static void admission_update(struct repl *repl)
{
    struct admission *admission = &repl->admission;
    admission->is_outdated |= report_update(&admission->own, &admission->base, &repl->io.entries,
                                            repl->raft.current_term, repl->raft.commit_index);
}

static void admission_update_role(struct repl *repl, uint64_t now_ms)
{
    struct admission *admission = &repl->admission;
    struct peer_report *own = &admission->own;
    const bool leads = core_leads(repl);
    const bool is_sole_voter = core_sole_voter(repl);
    const uint64_t grace_ms = (uint64_t)REPORT_SERVING_TIMEOUTS * repl->options.election_ms;
    admission->quorum_ms = leads ? now_ms : MAX(admission->quorum_ms, repl->guard.last_leader_ms);
    const bool serves = admission->quorum_ms != 0 && now_ms < admission->quorum_ms + grace_ms;
    admission->is_outdated |= leads != own->leads || is_sole_voter != own->is_sole_voter ||
                              serves != (own->serving_ms > 0) ||
                              repl->upgrade.recorded != own->required_version;
    const uint64_t passed_ms = own->serving_ms == 0 ? 1 : now_ms - admission->serving_at_ms;
    admission->serving_at_ms = now_ms;
    own->serving_ms = serves ? own->serving_ms + passed_ms : 0;
    own->leads = leads;
    own->is_sole_voter = is_sole_voter;
    own->required_version = repl->upgrade.recorded;
}

static void admission_publish(struct repl *repl)
{
    struct admission *admission = &repl->admission;
    /* A restored server can receive an old configuration in which it needs no votes. */
    if (repl->running && raft_state(&repl->raft) == RAFT_LEADER &&
        !lineage_is_in_log(&admission->base, &repl->io.entries)) {
        divergence_exit(repl, "it elected itself during a state transfer", "none");
    }
    admission_update(repl);
    if (admission->is_outdated) {
        admission->is_outdated = false;
        peers_resend_report(repl->peers);
    }
}

void admission_put_report(void *arg, struct buf *out)
{
    const struct repl *repl = arg;
    peer_report_encode(out, &repl->admission.own);
}

/* libraft appends and sends entries in one call, so admission_step() would come too late. */
static void admission_send(struct repl_transport *self,
                           const struct raft_message *message,
                           void (*done)(void *arg, int status),
                           void *arg)
{
    struct repl *repl = container_of(self, struct repl, admission.transport);
    struct repl_transport *peers = peers_transport(repl->peers);
    const struct raft_message dropped = {.server_id = 0}; /* fails like a missing connection */
    admission_publish(repl);
    /* A copy of a disputed state would count as a second vote for it. */
    const bool is_dropped =
        (message->type == RAFT_IO_INSTALL_SNAPSHOT && repl->admission.has_state_dispute) ||
        admission_excludes(repl, message->server_id);
    peers->send(peers, is_dropped ? &dropped : message, done, arg);
}

/* ---- The lineage of entries that leave the log ---- */

/* The file is written once for each term, because the snapshot records where its last term ends. */
static void admission_store_base(struct repl *repl)
{
    struct admission *admission = &repl->admission;
    const struct entrymap_term last = lineage_last_term(&admission->base);
    if (memcmp(&last, &admission->saved, sizeof last) != 0 &&
        lineage_file_store(repl->dir, &admission->base)) {
        admission->saved = last;
    }
}

static void admission_set_base(struct repl *repl,
                               const struct lineage *source,
                               uint64_t index,
                               uint64_t term)
{
    struct admission *admission = &repl->admission;
    if (index <= admission->base.last) {
        return;
    }
    admission->base = *source;
    lineage_end_at(&admission->base, index, term);
    admission_store_base(repl);
}

void admission_on_snapshot(void *arg)
{
    struct repl *repl = arg;
    const uint64_t index = raft_last_applied(&repl->raft);
    admission_update(repl);
    admission_set_base(repl, &repl->admission.own.lineage, index,
                       raft_compat_term(&repl->raft, index));
}

void admission_on_transfer(struct repl *repl, uint64_t from, uint64_t index, uint64_t term)
{
    const struct peer_report *sender = admission_report(repl, peers_find(repl->peers, from));
    if (sender != NULL) { /* a new server has not seen an entry with the feature version yet */
        (void)upgrade_record(repl, MIN(sender->required_version, FEATURE_VERSION), NULL);
    }
    admission_set_base(repl, sender != NULL ? &sender->lineage : &repl->admission.own.lineage,
                       index, term);
}

void admission_init(struct repl *repl)
{
    struct admission *admission = &repl->admission;
    const struct logstore_state *log = &repl->io.state;
    const struct log_position snapshot = {repl->io.snapshot_index,
                                          log->has_snapshot ? log->snapshot.term : 0};
    struct log_position applied;
    reg_applied(repl->options.store, &applied.index, &applied.term);
    lineage_file_load(repl->dir, &admission->base);
    diverged_servers_load(&admission->diverged, repl->dir);
    admission->saved = lineage_last_term(&admission->base);
    lineage_resume(&admission->base, &repl->io.entries, snapshot, applied);
    admission->own.commit = applied.index;
    (void)report_update(&admission->own, &admission->base, &repl->io.entries, 0, 0);
    admission->is_outdated = true;
    voting_init(repl);
    admission->transport.send = admission_send;
    admission->metric = metrics_declare(&(struct metric_spec){
        .kind = METRIC_COUNTER,
        .name = "rollcall.raft.divergences_total",
        .help = "Times that another server was found to have a different history or state."});
}

/* ---- The reports of other servers ---- */

/* Returns the slot of the server @id, or PEERS_MAX. An @id of 0 finds a free slot. */
static unsigned admission_slot(const struct admission *admission, uint64_t id)
{
    unsigned i = 0;
    while (i < PEERS_MAX && admission->peers[i].raft_id != id) {
        i++;
    }
    return i;
}

int admission_on_report(void *arg, uint64_t from, struct slice payload)
{
    struct repl *repl = arg;
    struct admission *admission = &repl->admission;
    unsigned slot = admission_slot(admission, from);
    slot = slot < PEERS_MAX ? slot : admission_slot(admission, 0);
    struct peer_report *report = slot < PEERS_MAX ? malloc(sizeof *report) : NULL;
    const int rc = report == NULL ? E_FULL : peer_report_decode(payload, report);
    if (rc != 0) {
        free(report);
        return rc;
    }
    free(admission->peers[slot].report);
    admission->peers[slot] = (struct admission_peer){from, report, core_now_ms(repl)};
    admission->step_ms = 0;
    core_step(repl);
    return 0;
}

const struct peer_report *admission_report(const struct repl *repl, const struct peer *peer)
{
    if (peer == NULL) {
        return NULL;
    }
    const unsigned slot = admission_slot(&repl->admission, peer->raft_id);
    return slot < PEERS_MAX ? repl->admission.peers[slot].report : NULL;
}

bool admission_excludes(const struct repl *repl, uint64_t id)
{
    const struct peer *peer = repl->peers == NULL ? NULL : peers_find(repl->peers, id);
    const struct peer_report *report = admission_report(repl, peer);
    return report != NULL && !reports_admit(&repl->admission.own, report);
}

bool admission_accepts(struct repl *repl, struct raft_message *message)
{
    const bool is_vote =
        message->type == RAFT_IO_REQUEST_VOTE || message->type == RAFT_IO_REQUEST_VOTE_RESULT;
    if (message->type == RAFT_IO_REQUEST_VOTE_RESULT && message->request_vote_result.vote_granted &&
        !lineage_is_in_log(&repl->admission.base, &repl->io.entries)) {
        return false; /* as leader, it would reuse indexes that its store has applied */
    }
    admission_update(repl);
    return !(is_vote && repl->admission.abstains) &&
           !admission_excludes(repl, message->server_id) && voting_accepts(repl, message);
}

/* Servers of one term share the longest serving time, so a rolling restart does not reset it. */
static void admission_inherit_time(struct admission *admission, const struct peer_report *other)
{
    struct peer_report *own = &admission->own;
    if (own->serving_ms > 0 && other->serving_ms > own->serving_ms + REPORT_MARGIN_MS &&
        other->term == own->term && reports_admit(own, other)) {
        own->serving_ms = other->serving_ms;
        admission->is_outdated = true;
    }
}

/* Frees the reports of removed servers, and advances the serving times of the others. */
static void admission_age_reports(struct repl *repl, uint64_t now_ms)
{
    for (unsigned i = 0; i < PEERS_MAX; i++) {
        struct admission_peer *peer = &repl->admission.peers[i];
        if (peers_find(repl->peers, peer->raft_id) == NULL) {
            free(peer->report);
            *peer = (struct admission_peer){0};
        } else if (peer->report->serving_ms > 0) {
            peer->report->serving_ms += now_ms - peer->serving_at_ms;
            peer->serving_at_ms = now_ms;
            admission_inherit_time(&repl->admission, peer->report);
        }
    }
}

void admission_step(struct repl *repl)
{
    if (repl->peers == NULL) {
        return;
    }
    const uint64_t now_ms = core_now_ms(repl);
    admission_update_role(repl, now_ms);
    admission_publish(repl);
    if (now_ms >= repl->admission.step_ms) {
        repl->admission.step_ms = now_ms + CORE_BEAT_MS;
        repl->admission.running_ms += repl->running ? CORE_BEAT_MS : 0;
        admission_age_reports(repl, now_ms);
        voting_step(repl);
        divergence_check(repl);
    }
}

void admission_fini(struct repl *repl)
{
    for (unsigned i = 0; i < PEERS_MAX; i++) {
        free(repl->admission.peers[i].report);
    }
}
