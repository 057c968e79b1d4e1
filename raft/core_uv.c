/* The core's loop: what wakes it, and what it does then. Everything that may have become possible
 * is tried after each event, in core_step(). */
#include "raft/core.h"

#include <assert.h>
#include <inttypes.h>
#include <string.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "base/log/metrics.h"

enum {
    RETIRE_MS = 1000,       /* time for a new leader to show itself */
    OLD_AFTER_ELECTIONS = 6 /* timeouts without a leader */
};

/* ---- small questions ---- */

uint64_t core_now_ms(const struct repl *repl)
{
    (void)repl;
    return clock_mono_ms();
}

void core_wake(void *arg)
{
    struct repl *repl = arg;
    mailbox_wake_in_batch(&repl->wake);
}

bool core_leads(const struct repl *repl)
{
    return repl->running && repl->guard.ready && repl->admission.overruled_since_ms == 0;
}

uint64_t core_leader(const struct repl *repl)
{
    raft_id id = 0;
    const char *address;
    /* The library's readers take no const. */
    struct raft *raft = (struct raft *)(uintptr_t)&repl->raft;
    if (!repl->running || repl->peers == NULL || repl->closed || raft_state(raft) == RAFT_LEADER) {
        return 0;
    }
    raft_leader(raft, &id, &address);
    const struct peer *peer = id == 0 ? NULL : peers_find(repl->peers, id);
    return peer != NULL && peer->connected ? id : 0;
}

unsigned core_voters(const struct repl *repl, uint64_t out[FOLLOWERS_MAX])
{
    const struct raft_configuration *conf = &repl->raft.configuration;
    unsigned n = 0;
    for (unsigned i = 0; repl->running && i < conf->n && n < FOLLOWERS_MAX; i++) {
        if (conf->servers[i].role == RAFT_VOTER) {
            out[n++] = conf->servers[i].id;
        }
    }
    return n;
}

bool core_sole_voter(const struct repl *repl)
{
    uint64_t voters[FOLLOWERS_MAX];
    return core_voters(repl, voters) == 1 && voters[0] == repl->options.id;
}

bool core_retired(struct repl *repl)
{
    return atomic_load(&repl->members.handover) == HANDOVER_DONE && core_leader(repl) == 0 &&
           core_now_ms(repl) > repl->members.handed_ms + RETIRE_MS;
}

static void core_tell_started(struct repl *repl, int start_error)
{
    pthread_mutex_lock(&repl->lock);
    repl->state = start_error == 0 ? REPL_RUNNING : REPL_FAILED;
    repl->start_error = start_error;
    pthread_cond_broadcast(&repl->changed);
    pthread_mutex_unlock(&repl->lock);
}

/* ---- each step ---- */

static void core_track_leadership(struct repl *repl)
{
    if (core_leads(repl) != repl->led) {
        repl->led = core_leads(repl);
        repl->members.leading_since_ms = core_now_ms(repl);
        metrics_count(repl->led ? repl->metrics.leader : repl->metrics.follower, 1);
        log_info("raft", "%s: term=%" PRIu64, repl->led ? "Leadership acquired" : "Leadership lost",
                 (uint64_t)repl->raft.current_term);
        if (repl->options.on_leader != NULL) {
            repl->options.on_leader(repl->options.on_leader_arg, repl->led);
        }
    }
}

/* repl_start() waits for this. It comes last of all in a step, so that repl_info() and the view
 * hold by then what repl_start() promises. */
static void core_track_start(struct repl *repl)
{
    if (repl->state == REPL_STARTING && (repl->led || !repl->running || !core_sole_voter(repl))) {
        view_rebuild(repl);
        core_tell_started(repl, 0);
    }
}

static uint64_t core_term_of(void *arg, uint64_t index)
{
    const struct repl *repl = arg;
    return entrymap_term(&repl->io.entries, index);
}

void core_close_handles(void *arg)
{
    struct repl *repl = arg;
    repl->peers = NULL;
    mailbox_close(&repl->wake, NULL);
    uv_close((uv_handle_t *)&repl->beat, NULL);
    uv_close((uv_handle_t *)&repl->check, NULL);
    uv_close((uv_handle_t *)&repl->prepare, NULL);
}

static void on_raft_closed(struct raft *raft)
{
    struct repl *repl = raft->data;
    if (repl->peers != NULL) {
        peers_close(repl->peers, core_close_handles, repl);
    } else {
        core_close_handles(repl);
    }
}

/* Close the library when nothing is on its way any more (closed earlier, it crashes: C1). */
static void core_stop_when_quiet(struct repl *repl)
{
    bool quiet = !repl->propose.flight.busy && !repl->guard.barrier_busy && repl->io.puts == 0 &&
                 repl->guard.follower_appends == 0 && !repl->install.placing &&
                 !repl->install.keeping && !repl->members.changing && !repl->erasure.job_busy;
    if (repl->closed || !quiet) {
        return; /* a leader without a majority steps down soon, which ends its entry */
    }
    repl->closed = true;
    guard_close(&repl->guard);
    raft_close(&repl->raft, on_raft_closed);
}

static void core_step_stopping(struct repl *repl)
{
    (void)reg_replies_run(&repl->propose.remote); /* how many does not matter */
    propose_refuse(repl, E_CANCELED);
    reads_refuse(repl, E_CANCELED);
    erasure_release_waiters(repl);
    upgrade_release_waiter(repl);
    leader_calls_publish(repl);
    calls_step(repl);
    install_step(repl);
    core_stop_when_quiet(repl);
}

/* The parts may call each other's callbacks, which call this again: the outer call is enough. */
void core_step(struct repl *repl)
{
    assert(owner_is_here(&repl->owner));
    if (repl->stepping || repl->closed) {
        return;
    }
    repl->stepping = true;
    status_step(repl);
    server_key_step(repl);
    own_keys_step(repl); /* who is told that it leads writes what is sealed */
    repl_metrics_count_elections(repl);
    core_track_leadership(repl);
    if (atomic_load(&repl->stopping)) {
        core_step_stopping(repl);
    } else {
        install_step(repl);
        upgrade_step(repl);
        admission_step(repl);
        propose_step(repl);
        view_step(repl); /* a request may read the view directly after its barrier */
        reads_step(repl);
        ping_step(repl);
        clock_offset_step(repl);
        problem_exchange_step(repl);
        keyring_sync_step(repl);
        relay_step(repl);
        leader_calls_publish(repl);
        calls_step(repl);
        members_step(repl);
        erasure_step(repl);
        trim_step(repl);
        if (core_leads(repl) && repl->peers != NULL && !repl->propose.flight.busy) {
            guard_tell_commit(&repl->guard, core_term_of, repl);
        }
    }
    repl->stepping = false;
    atomic_store(&repl->log_bytes, repl->io.entries.bytes);
    if (!repl->closed) {
        view_publish(repl);
        core_track_start(repl);
    }
}

void core_on_stepped(void *arg)
{
    core_step(arg);
}

void core_on_refused(void *arg, uint64_t from, const char *why)
{
    vetting_refuse(arg, from, why);
}

void core_on_wake(uv_async_t *handle)
{
    struct repl *repl = container_of(handle, struct repl, wake.handle);
    io_run(&repl->io);
    core_step(repl);
}

static void on_beat(uv_timer_t *timer)
{
    struct repl *repl = container_of(timer, struct repl, beat);
    if (repl->closed) {
        return;
    }
    if (repl->running) {
        guard_step(&repl->guard); /* and core_step() */
    } else {
        core_step(repl);
    }
    if (!repl->closed) {
        view_rebuild(repl);
        view_tell_waiting(repl);
        repl_metrics_sample(repl);
    }
}

/* How long the loop is busy in one turn. Everything else in the core waits for that long. */
static void on_turn_begins(uv_check_t *handle)
{
    struct repl *repl = container_of(handle, struct repl, check);
    repl->turn_ns = clock_mono_ns();
}

static void on_turn_ends(uv_prepare_t *handle)
{
    struct repl *repl = container_of(handle, struct repl, prepare);
    if (repl->turn_ns != 0) {
        metrics_observe_ns(repl->metrics.turn, clock_mono_ns() - repl->turn_ns);
        repl->turn_ns = 0;
    }
}

/* ---- the other servers ---- */

void core_on_message(void *arg, struct raft_message *message)
{
    struct repl *repl = arg;
    assert(owner_is_here(&repl->owner));
    bool leads =
        message->type == RAFT_IO_APPEND_ENTRIES || message->type == RAFT_IO_INSTALL_SNAPSHOT;
    if (leads && !repl->closed) {
        begin_adopt_cluster(repl, message->server_id);
    }
    if (!repl->running || repl->closed || atomic_load(&repl->stopping) ||
        !admission_accepts(repl, message) || !vetting_message(repl, message) ||
        !upgrade_admits(repl, message)) {
        wire_message_free(message);
    } else if (message->type == RAFT_IO_INSTALL_SNAPSHOT) {
        install_message(repl, message);
    } else {
        io_deliver(&repl->io, message);
    }
}

void core_on_peers_changed(void *arg)
{
    struct repl *repl = arg;
    if (!repl->closed) {
        core_step(repl);
        view_rebuild(repl);
    }
}

/* When it is the leader's process that is gone, there is no need to wait for the election timeout.
 * The servers that are left begin at different moments, so that votes are not split. If this is a
 * mistake, pre-vote keeps it harmless. */
void core_on_peer_died(void *arg, uint64_t id)
{
    struct repl *repl = arg;
    assert(owner_is_here(&repl->owner));
    raft_id leader = 0;
    const char *address;
    if (!repl->running || repl->closed || raft_state(&repl->raft) != RAFT_FOLLOWER) {
        return;
    }
    raft_leader(&repl->raft, &leader, &address);
    if (leader != id) {
        return;
    }
    uint64_t wait =
        rng_below(&repl->rng, repl->options.heartbeat_ms + repl->options.heartbeat_ms / 2);
    uint64_t now = core_now_ms(repl);
    unsigned timeout = repl->raft.follower_state.randomized_election_timeout;
    log_info("raft", "The leader's process has exited: id=%" PRIu64, id);
    repl->raft.election_timer_start = now + wait - (timeout < now + wait ? timeout : now + wait);
}

void core_on_stream(void *arg, int fd, struct tls *tls, const struct wire_hello *from)
{
    struct repl *repl = arg;
    assert(owner_is_here(&repl->owner));
    stream_send(&repl->install.senders, fd, tls, from);
}

/* ---- the loop ---- */

int core_run(struct repl *repl)
{
    assert(!repl->running);
    int rc = raft_start(&repl->raft);
    if (rc != 0) {
        return rc;
    }
    repl->running = true;
    begin_identify_cluster(repl);
    saved_addresses_start(repl);
    guard_step(&repl->guard);
    return 0;
}

static bool core_has_vote(const struct repl *repl)
{
    uint64_t voters[FOLLOWERS_MAX];
    unsigned n = core_voters(repl, voters);
    while (n > 0 && voters[n - 1] != repl->options.id) {
        n--;
    }
    return n > 0;
}

/* With a log, or with no other server to wait for, the library runs at once. */
static int core_start_raft(struct repl *repl)
{
    bool pristine = io_pristine(&repl->io);
    if (pristine && repl->options.expect == 1 &&
        (repl->options.founds || repl->options.n_join == 0 || repl->peers == NULL)) {
        return begin_alone(repl);
    }
    if (pristine) {
        static const char *const waits[] = {
            "Waiting to be added to a cluster",
            "Checking the join addresses for an existing cluster",
            "Waiting for the other servers to bootstrap the cluster",
        };
        unsigned expect = repl->options.expect;
        log_info("raft", "%s: expect=%u", waits[expect < 2 ? expect : 2], expect);
        return 0;
    }
    int rc = core_run(repl);
    if (rc == 0 && core_has_vote(repl)) { /* it had caught up before it got its vote */
        repl->reads.old_ms = core_now_ms(repl) + OLD_AFTER_ELECTIONS * repl->options.election_ms;
    }
    return rc;
}

/* What is "core thread only" in the headers. */
static void core_take_owners(struct repl *repl)
{
    owner_take(&repl->owner);
    owner_take(&repl->io.core);
    owner_take(&repl->machine.fsm.core);
    if (repl->peers != NULL) {
        owner_take(peers_owner(repl->peers));
    }
}

/* The peers are gone by now. */
static void core_leave_owners(struct repl *repl)
{
    owner_leave(&repl->owner);
    owner_leave(&repl->io.core);
    owner_leave(&repl->machine.fsm.core);
}

void *core_thread(void *arg)
{
    struct repl *repl = arg;
    core_take_owners(repl);
    (void)uv_timer_start(&repl->beat, on_beat, CORE_BEAT_MS, CORE_BEAT_MS); /* has a callback */
    (void)uv_check_start(&repl->check, on_turn_begins);
    (void)uv_prepare_start(&repl->prepare, on_turn_ends);
    int rc = core_start_raft(repl);
    if (rc != 0) {
        core_tell_started(repl, rc);
        repl->closed = true;
        guard_close(&repl->guard);
        raft_close(&repl->raft, on_raft_closed);
    } else {
        core_step(repl);
        view_rebuild(repl);
    }
    (void)uv_run(&repl->loop, UV_RUN_DEFAULT); /* until all handles are closed */
    core_leave_owners(repl);
    return NULL;
}
