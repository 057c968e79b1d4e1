/* Starting and stopping: the directory, the log, the threads, and what other threads may call.
 *
 * Life:  STARTING ──► RUNNING ──► STOPPING ──► (loop ends)
 *            └── the library refused to start: the loop ends at once, repl_start() reports it. */
#include "raft/core.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/durable.h"
#include "base/log/log.h"
#include "base/thread.h"
#include "base/version.h"
#include "raft/admission/files.h"
#include "raft/installing.h"
#include "raft/membership/identity.h"
#include "registry/disk/disk.h"
#include "registry/machine/commands.h"

enum {
    ELECTION_MS = 500,
    HEARTBEAT_MS = 100,
    HOLD_MS = 7000,
    DEAD_MS = 60000,
    INSTALL_MS = 5000, /* a snapshot message without an answer is sent again after this */
    SNAPSHOT_BYTES = 16 * 1024 * 1024,
    TRAILING_BYTES = 4 * 1024 * 1024,
    QUEUE_MAX = 65536,
    CATCH_UP_ROUNDS = 100,
    CATCH_UP_ROUND_MS = 50000,
    LEAVE_RETRY_MS = 100
};

/* On the snapshot's helper thread. */
static int repl_checkpoint(void *arg, const struct snapshot_token *token, struct errmsg *e)
{
    struct repl *repl = arg;
    return machine_checkpoint(&repl->machine, token, e);
}

static void repl_on_agent(void *arg, int fd)
{
    struct repl *repl = arg;
    pthread_mutex_lock(&repl->lock);
    if (repl->adopt_agent != NULL && keyring_sync_admits_agents(repl)) {
        repl->adopt_agent(repl->adopt_agent_arg, fd);
    } else {
        close(fd);
    }
    pthread_mutex_unlock(&repl->lock);
}

void repl_pass_agents(struct repl *repl, void (*adopt)(void *arg, int fd), void *arg)
{
    pthread_mutex_lock(&repl->lock);
    repl->adopt_agent = adopt;
    repl->adopt_agent_arg = arg;
    pthread_mutex_unlock(&repl->lock);
}

static int repl_start_peers(struct repl *repl, struct errmsg *e)
{
    const struct repl_options *options = &repl->options;
    uint64_t seed;
    if (options->alone) {
        return 0;
    }
    rand_bytes(&seed, sizeof seed);
    const struct peers_options po = {
        .loop = &repl->loop,
        .bind = options->bind,
        .port = options->port,
        .default_port = options->port,
        .serf_port = options->serf_port,
        .side_port = options->side_port,
        .wan_port = options->wan_port,
        .self = repl->self,
        .join = (const char *const *)repl->join,
        .n_join = options->n_join,
        .seed = seed,
        .trust = options->trust,
        .on = {.message = core_on_message,
               .call = calls_receive,
               .changed = core_on_peers_changed,
               .died = core_on_peer_died,
               .stream = core_on_stream,
               .agent = repl_on_agent,
               .put_report = admission_put_report,
               .report = admission_on_report},
        .arg = repl,
    };
    int rc = peers_start(&repl->peers, &po, e);
    if (rc == 0) {
        repl->io.transport = &repl->admission.transport;
    }
    return rc;
}

/* ---- start ---- */

static int repl_open_dir(struct repl *repl, struct errmsg *e)
{
    if (durable_mkdir(repl->dir, 0700) != 0) {
        return err_set(e, err_from_errno(errno), "cannot create %s: %s", repl->dir,
                       strerror(errno));
    }
    repl->lock_fd = open(repl->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (repl->lock_fd < 0) {
        return err_set(e, err_from_errno(errno), "cannot open %s: %s", repl->dir, strerror(errno));
    }
    if (flock(repl->lock_fd, LOCK_EX | LOCK_NB) != 0) {
        return err_set(e, E_BUSY, "%s is in use by another process", repl->dir);
    }
    return 0;
}

/* The log must begin no later than where the store ends, and reach as far as the store has applied,
 * also before it went back to its checkpoint: a log that lost its tail would give its indexes to
 * other entries. After a state transfer that was cut short the log is behind, and goes on from the
 * store's state. */
static int repl_check_log_fits_store(struct repl *repl, uint64_t applied, struct errmsg *e)
{
    uint64_t last = repl->io.state.next - 1;
    uint64_t shown = reg_shown_index(repl->options.store);
    uint64_t reached = shown > applied ? shown : applied;
    struct snapshot_token token;
    (void)io_token(&repl->io, &token); /* zeros without a snapshot, which fit always */
    if (last < reached && repl->install.noted == 0) {
        return err_set(e, E_CORRUPT,
                       "the Raft log in %s ends at entry %" PRIu64
                       ", but the state store has applied entry %" PRIu64
                       ": acknowledged entries are missing from the log. In a cluster, empty the "
                       "data directory so that this server rejoins. On a single server, restore "
                       "the data directory from a backup",
                       repl->dir, last, reached);
    }
    if (token.index > applied) {
        return err_set(e, E_CORRUPT,
                       "the Raft log in %s was compacted up to entry %" PRIu64
                       ", but the state store has only applied entry %" PRIu64
                       ". In a cluster, empty the data directory so that this server rejoins. On a "
                       "single server, restore the data directory from a backup",
                       repl->dir, token.index, applied);
    }
    return 0;
}

static int repl_init_raft(struct repl *repl, struct errmsg *e)
{
    const struct machine_options mo = {
        .store = repl->options.store,
        .raft = &repl->raft,
        .guard = &repl->guard,
        .io = &repl->io,
        .snapshot_bytes = repl->options.snapshot_bytes,
        .snapshot_entries = repl->options.snapshot_entries,
        .trailing_bytes = repl->options.trailing_bytes,
        .claim = propose_claim,
        .sending = install_sending,
        .on_snapshot = admission_on_snapshot,
        .arg = repl,
    };
    machine_init(&repl->machine, &mo);
    guard_init(&repl->guard, &repl->raft, &repl->io.raft, core_on_stepped, repl);
    repl->guard.refused = core_on_refused;
    int rc = raft_init(&repl->raft, &repl->guard.io, &repl->machine.raft_fsm, repl->options.id,
                       repl->address);
    if (rc != 0) {
        return err_set(e, rc == RAFT_NOMEM ? E_NOMEM : E_INVAL, "cannot start Raft: %s",
                       raft_errmsg(&repl->raft));
    }
    repl->raft.data = repl;
    raft_set_election_timeout(&repl->raft, repl->options.election_ms);
    raft_set_heartbeat_timeout(&repl->raft, repl->options.heartbeat_ms);
    machine_steer_snapshots(&repl->machine);
    raft_set_pre_vote(&repl->raft, true);
    raft_set_install_snapshot_timeout(&repl->raft, INSTALL_MS);
    raft_set_max_catch_up_rounds(&repl->raft, CATCH_UP_ROUNDS);
    raft_set_max_catch_up_round_duration(&repl->raft, CATCH_UP_ROUND_MS);
    return 0;
}

static void repl_set_options(struct repl *repl, const struct repl_options *options)
{
    repl->options = *options;
    repl->options.election_ms = options->election_ms != 0 ? options->election_ms : ELECTION_MS;
    repl->options.heartbeat_ms = options->heartbeat_ms != 0 ? options->heartbeat_ms : HEARTBEAT_MS;
    repl->options.snapshot_bytes =
        options->snapshot_bytes != 0 ? options->snapshot_bytes : SNAPSHOT_BYTES;
    repl->options.snapshot_entries =
        options->snapshot_entries != 0 ? options->snapshot_entries : UINT64_MAX;
    repl->options.trailing_bytes =
        options->trailing_bytes != 0 ? options->trailing_bytes : TRAILING_BYTES;
    repl->options.queue_max = options->queue_max != 0 ? options->queue_max : QUEUE_MAX;
    repl->options.hold_ms = options->hold_ms != 0 ? options->hold_ms : HOLD_MS;
    repl->options.dead_ms = options->dead_ms != 0 ? options->dead_ms : DEAD_MS;
}

/* A list of our own of the addresses to join. */
static int repl_copy_join(struct repl *repl, const struct repl_options *options)
{
    repl->join = calloc(options->n_join + 1, sizeof *repl->join);
    for (unsigned i = 0; repl->join != NULL && i < options->n_join; i++) {
        repl->join[i] = strdup(options->join[i]);
        if (repl->join[i] == NULL) {
            return E_NOMEM;
        }
    }
    return repl->join == NULL ? E_NOMEM : 0;
}

static void repl_free_texts(struct repl *repl)
{
    for (unsigned i = 0; repl->join != NULL && repl->join[i] != NULL; i++) {
        free(repl->join[i]);
    }
    free(repl->join);
    free(repl->dir);
    free(repl->address);
}

static void repl_copy_text(char *to, size_t size, const char *from)
{
    (void)snprintf(to, size, "%s", from == NULL ? "" : from); /* names are checked before */
}

static void repl_fill_hello(struct repl *repl)
{
    const struct repl_options *options = &repl->options;
    struct wire_hello *hello = &repl->self;
    hello->raft_id = options->id;
    hello->port = options->port;
    hello->serf_port = options->serf_port;
    hello->http_port = options->http_port;
    hello->expect = options->expect;
    hello->non_voter = options->non_voter;
    hello->rules = FEATURE_VERSION;
    hello->sole = options->sole;
    repl_copy_text(hello->node_id, sizeof hello->node_id, options->node_id);
    repl_copy_text(hello->name, sizeof hello->name, options->node_name);
    repl_copy_text(hello->datacenter, sizeof hello->datacenter, options->datacenter);
    repl_copy_text(hello->host, sizeof hello->host, options->host);
    repl_copy_text(hello->version, sizeof hello->version, options->version);
    repl_copy_text(hello->release, sizeof hello->release, ROLLCALL_VERSION);
    repl_copy_text(hello->shared, sizeof hello->shared, options->shared);
}

static void repl_init_loop(struct repl *repl)
{
    uint64_t seed;
    rand_bytes(&seed, sizeof seed);
    rng_seed(&repl->rng, seed);
    /* A fresh loop has the descriptors for the first; the others cannot fail. */
    mailbox_open(&repl->wake, &repl->loop, core_on_wake);
    (void)uv_timer_init(&repl->loop, &repl->beat);
    (void)uv_check_init(&repl->loop, &repl->check);
    (void)uv_prepare_init(&repl->loop, &repl->prepare);
}

static struct repl *repl_new(const struct repl_options *options)
{
    struct repl *repl = calloc(1, sizeof *repl);
    if (repl == NULL) {
        return NULL;
    }
    repl_set_options(repl, options);
    repl->dir = strdup(options->dir);
    repl->address = strdup(options->address);
    if (repl_copy_join(repl, options) != 0 || repl->dir == NULL || repl->address == NULL ||
        uv_loop_init(&repl->loop) != 0) {
        repl_free_texts(repl);
        free(repl);
        return NULL;
    }
    repl_init_loop(repl);
    repl_fill_hello(repl);
    repl_metrics_init(repl);
    repl->lock_fd = -1;
    repl->proposer = (struct reg_proposer){.propose = propose_push, .backlog = propose_backlog};
    repl->read_barrier = (struct reg_read_barrier){
        .open = reads_open,
        .filled = reads_filled,
        .submit = reads_submit,
        .freshness = freshness_read,
    };
    repl->cluster = (struct reg_cluster){
        .view = view_cluster, .submit = admin_submit, .merge_lookups = lookup_merge_submit};
    repl->prober.submit = renew_submit;
    propose_init(repl);
    reads_init(repl);
    calls_init(repl);
    members_init(repl);
    install_init(repl);
    atomic_init(&repl->stopping, false);
    (void)pthread_mutex_init(&repl->lock, NULL); /* fail only for attributes */
    (void)thread_cond_init(&repl->changed);
    return repl;
}

/* The loop has no handles, or those of repl_init_loop() when the core never ran. */
static void repl_free(struct repl *repl)
{
    if (!uv_is_closing((uv_handle_t *)&repl->wake.handle)) {
        core_close_handles(repl);
        (void)uv_run(&repl->loop, UV_RUN_DEFAULT); /* runs the close callbacks */
    }
    int rc = uv_loop_close(&repl->loop);
    assert(rc == 0);
    (void)rc;
    propose_fini(repl);
    reg_decoded_free(repl->vetting.room);
    reads_fini(repl);
    calls_fini(repl);
    members_fini(repl);
    admission_fini(repl);
    pthread_mutex_destroy(&repl->lock);
    pthread_cond_destroy(&repl->changed);
    if (repl->lock_fd >= 0) {
        (void)close(repl->lock_fd); /* gives up the lock */
    }
    repl_free_texts(repl);
    free(repl);
}

static void repl_wait_started(struct repl *repl)
{
    pthread_mutex_lock(&repl->lock);
    while (repl->state == REPL_STARTING) {
        pthread_cond_wait(&repl->changed, &repl->lock);
    }
    pthread_mutex_unlock(&repl->lock);
}

static void on_peers_unused(void *arg)
{
    struct repl *repl = arg;
    repl->peers = NULL;
}

/* The threads, in the order of the flow: state machine, writer, core. */
static int repl_start_threads(struct repl *repl, uint64_t applied, struct errmsg *e)
{
    int rc = fsm_start(&repl->machine.fsm, repl->options.store, applied, core_wake, repl);
    if (rc != 0) {
        return err_set(e, rc, "cannot start a thread");
    }
    rc = io_start(&repl->io, &repl->loop);
    if (rc != 0) {
        (void)err_set(e, rc, "cannot start a thread");
        goto err_after_fsm;
    }
    rc = repl_start_peers(repl, e);
    if (rc != 0) {
        goto err_after_fsm;
    }
    upgrade_init(repl);
    if (!thread_start(&repl->core, "raft-core", core_thread, repl)) {
        rc = err_set(e, E_NOMEM, "cannot start a thread");
        goto err_after_fsm;
    }
    return 0;
err_after_fsm:
    uv_close((uv_handle_t *)&repl->io.timer, NULL); /* repl_free() runs the loop */
    if (repl->peers != NULL) {
        peers_close(repl->peers, on_peers_unused, repl);
    }
    fsm_stop(&repl->machine.fsm);
    return rc;
}

/* Wait for the core to end, then end the rest. */
static void repl_join(struct repl *repl)
{
    (void)pthread_join(repl->core, NULL); /* fails only for a thread that does not exist */
    install_stop(repl);
    fsm_stop(&repl->machine.fsm);
    io_close(&repl->io);
    repl_free(repl);
}

static int repl_start_code(int raft_error)
{
    switch (raft_error) {
        case RAFT_NOMEM:
            return E_NOMEM;
        case RAFT_NOSPACE:
            return E_NOSPACE;
        case RAFT_IOERR:
            return E_IO;
        default:
            return E_CORRUPT;
    }
}

/* Read the directory. The store has applied up to @applied. */
static int repl_open_files(struct repl *repl, uint64_t applied, struct errmsg *e)
{
    const struct io_options io = {
        .dir = repl->dir,
        .server_id = repl->options.id,
        .sync = repl->options.sync,
        .ops = &file_ops_posix,
        .wake = core_wake,
        .checkpoint = repl_checkpoint,
        .arg = repl,
    };
    bool behind = false;
    int rc = repl_open_dir(repl, e);
    rc = rc != 0 ? rc : diverged_file_check(repl->dir, e);
    if (rc != 0) {
        return rc;
    }
    rc = installing_finish(io.ops, repl->dir, io.server_id, applied, &behind, e);
    if (rc != 0) {
        return rc;
    }
    repl->install.noted = behind ? applied : 0;
    rc = identity_load(io.ops, repl->dir, repl->self.cluster, e);
    if (rc != 0) {
        return rc;
    }
    return io_open(&repl->io, &io, e);
}

/* What this server knew when it ended. *@applied: up to which entry that goes. */
static int repl_replay(struct repl *repl, uint64_t *applied, struct errmsg *e)
{
    const struct repl_options *options = &repl->options;
    uint64_t term;
    int rc = repl_check_log_fits_store(repl, *applied, e);
    if (rc != 0) {
        return rc;
    }
    replay_shown(repl);
    admission_init(repl);
    reg_applied(options->store, applied, &term);
    return options->on_replayed == NULL ? 0 : options->on_replayed(options->on_replayed_arg, e);
}

int repl_start(struct repl **out, const struct repl_options *options, struct errmsg *e)
{
    assert(options->id != 0);
    struct repl *repl = repl_new(options);
    if (repl == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    uint64_t applied;
    uint64_t applied_term;
    reg_applied(options->store, &applied, &applied_term);
    int rc = repl_open_files(repl, applied, e);
    if (rc != 0) {
        goto err_after_new;
    }
    if ((rc = repl_replay(repl, &applied, e)) != 0 || (rc = repl_init_raft(repl, e)) != 0 ||
        (rc = repl_start_threads(repl, applied, e)) != 0) {
        goto err_after_io;
    }
    repl_wait_started(repl);
    if (repl->state == REPL_FAILED) {
        const char *why =
            repl->io.why.text[0] != '\0' ? repl->io.why.text : raft_strerror(repl->start_error);
        rc = err_set(e, repl_start_code(repl->start_error),
                     "cannot start Raft from the log in %s: %s", repl->dir, why);
        repl_join(repl);
        return rc;
    }
    fsm_drain(&repl->machine.fsm);
    *out = repl;
    return 0;
err_after_io:
    io_close(&repl->io);
err_after_new:
    repl_free(repl);
    return rc;
}

/* Sleep until @done says so; false after @ms. Called with the lock held. */
static bool repl_wait_until(struct repl *repl, unsigned ms, bool (*done)(const struct repl *repl))
{
    const uint64_t until_ms = clock_mono_ms() + ms;
    while (!done(repl)) {
        if (!thread_wait(&repl->changed, &repl->lock, until_ms)) {
            return done(repl);
        }
    }
    return true;
}

static bool repl_handed_over(const struct repl *repl)
{
    return atomic_load(&((struct repl *)(uintptr_t)repl)->members.handover) == HANDOVER_DONE;
}

void repl_retire(struct repl *repl)
{
    atomic_store(&repl->members.stopping, true);
    core_wake(repl);
}

static bool repl_is_spare(const struct repl *repl)
{
    return atomic_load(&((struct repl *)(uintptr_t)repl)->members.spare);
}

bool repl_await_spare(struct repl *repl, unsigned ms)
{
    assert(!owner_is_here(&repl->owner)); /* it would wait for itself */
    pthread_mutex_lock(&repl->lock);
    bool spare = repl_wait_until(repl, ms, repl_is_spare);
    pthread_mutex_unlock(&repl->lock);
    return spare;
}

bool repl_handover(struct repl *repl, unsigned ms)
{
    assert(!owner_is_here(&repl->owner)); /* it would wait for itself */
    int none = HANDOVER_NONE;
    (void)atomic_compare_exchange_strong(&repl->members.handover, &none, HANDOVER_WANTED);
    core_wake(repl);
    pthread_mutex_lock(&repl->lock);
    bool done = repl_wait_until(repl, ms, repl_handed_over);
    pthread_mutex_unlock(&repl->lock);
    return done;
}

static void on_left(struct reg_reply *reply)
{
    (void)reply; /* the request is on the stack of repl_ask_removal(), which waits */
}

/* Ask for our own removal, once. */
static int repl_ask_removal(struct repl *repl, struct errmsg *e)
{
    struct queue replies;
    struct list got;
    struct reg_cluster_req request = {
        .reply = {.to = &replies, .done = on_left},
        .op = REG_CLUSTER_REMOVE_ID,
        .target = slice_str(repl->self.node_id),
    };
    list_init(&request.reply.link);
    list_init(&got);
    queue_init(&replies, 1, NULL, NULL);
    int rc = admin_submit(&repl->cluster, &request);
    if (rc == 0) {
        (void)queue_wait(&replies, &got); /* exactly one comes */
        (void)list_pop(&got);
        rc = request.code;
    }
    queue_fini(&replies);
    return rc == 0 || rc == E_NOTFOUND ? 0 : err_set(e, rc, "%s", request.why.text);
}

int repl_leave(struct repl *repl, unsigned ms, struct errmsg *e)
{
    uint64_t until = clock_mono_ms() + ms;
    struct repl_info info;
    (void)repl_handover(repl, ms);
    repl_info(repl, &info);
    if (info.peers <= 1) {
        return 0; /* no other server is left */
    }
    atomic_store(&repl->members.leaving, true);
    int rc;
    while ((rc = repl_ask_removal(repl, e)) != 0 && clock_mono_ms() < until) {
        (void)usleep(LEAVE_RETRY_MS * 1000); /* no leader yet, or another change is under way */
    }
    return rc;
}

void repl_stop(struct repl *repl)
{
    assert(!owner_is_here(&repl->owner));
    queue_close(&repl->propose.in);
    queue_close(&repl->reads.in);
    calls_close(repl);
    atomic_store(&repl->stopping, true);
    core_wake(repl);
    repl_join(repl);
}

struct reg_proposer *repl_proposer(struct repl *repl)
{
    return &repl->proposer;
}

struct reg_read_barrier *repl_read_barrier(struct repl *repl)
{
    return &repl->read_barrier;
}

struct reg_cluster *repl_cluster(struct repl *repl)
{
    return &repl->cluster;
}

struct reg_prober *repl_prober(struct repl *repl, struct reg_prober *local)
{
    repl->local_prober = local;
    return &repl->prober;
}
