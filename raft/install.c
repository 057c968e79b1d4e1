/* A snapshot message is only a token. Before the library sees it, the state that belongs to it is
 * fetched from its sender, noted, and put in place:
 *
 *     message held ─► fetched (a thread) ─► checked ─► note ─► in place (state machine) ─► library
 *
 * Meanwhile the guard lets no election begin here (L3): this server has no state to lead with. When
 * anything goes wrong the message is dropped, and its sender sends it again. */
#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "base/log/metrics.h"
#include "base/thread.h"
#include "raft/core.h"
#include "raft/installing.h"
#include "registry/disk/disk.h"

/* A state that has arrived has to be put in place, and then the log behind it is asked for. */
enum { CATCH_UP_MS = 60 * 1000 };

static void install_drop(struct repl *repl)
{
    wire_message_free(&repl->install.message);
    repl->install.busy = false;
    repl->guard.fetching = false;
}

/* On the fetching thread. */
static void on_fetched(void *arg)
{
    struct repl *repl = arg;
    atomic_store(&repl->install.fetched, true);
    core_wake(repl);
}

/* The state is here, or was already: the library may have the message. */
static void install_deliver(struct repl *repl)
{
    struct install *s = &repl->install;
    struct raft_message m = s->message;
    s->busy = false;
    repl->guard.fetching = false;
    m.server_address = s->address;
    metrics_observe_ns(repl->metrics.install, clock_mono_ns() - s->began_ns);
    admission_on_transfer(repl, m.server_id, m.install_snapshot.last_index,
                          m.install_snapshot.last_term);
    io_deliver(&repl->io, &m);
}

/* ---- a state that is here already ---- */

/* On a thread of its own. */
static void *install_keep_thread(void *arg)
{
    struct repl *repl = arg;
    struct install *s = &repl->install;
    s->keep_status = machine_checkpoint(&repl->machine, &s->token, &s->keep_why);
    atomic_store(&s->kept, true);
    core_wake(repl);
    return NULL;
}

/* The store has it. The library will let the log go, which is what makes the store durable: so
 * first there must be a checkpoint. */
static void install_keep_state(struct repl *repl)
{
    struct install *s = &repl->install;
    if (reg_durable_index(repl->options.store) >= s->token.index) {
        install_deliver(repl);
        return;
    }
    repl->guard.fetching = true; /* no election, and no snapshot of our own at the same time */
    atomic_store(&s->kept, false);
    s->keeping =
        repl->io.puts == 0 && thread_start(&s->keeper, NULL, install_keep_thread, repl);
    if (!s->keeping) {
        install_drop(repl); /* it comes again */
    }
}

static void install_end_keep(struct repl *repl)
{
    struct install *s = &repl->install;
    (void)pthread_join(s->keeper, NULL); /* it is done, but for returning */
    s->keeping = false;
    if (s->keep_status == 0) {
        install_deliver(repl);
    } else {
        log_warn("raft",
                 "Cannot write a checkpoint, the leader must resend the snapshot: error=\"%s\"",
                 s->keep_why.text);
        install_drop(repl);
    }
}

/* ---- a state that has to come ---- */

void install_message(struct repl *repl, struct raft_message *m)
{
    struct install *s = &repl->install;
    const struct raft_buffer *data = &m->install_snapshot.data;
    if (s->busy || snapshot_token_decode(slice_of(data->base, data->len), &s->token) != 0) {
        wire_message_free(m); /* it is at it, or this is no token of ours */
        return;
    }
    const struct peer *from = peers_find(repl->peers, m->server_id);
    s->busy = true;
    s->began_ns = clock_mono_ns();
    s->message = *m;
    (void)snprintf(s->address, sizeof s->address, "%s",
                   from == NULL ? "" : from->address); /* of the same size */
    if (fsm_committed(&repl->machine.fsm) >= s->token.index) {
        install_keep_state(repl);
        return;
    }
    struct wire_hello hello = repl->self;
    hello.purpose = WIRE_STREAM;
    hello.shared[0] = '\0'; /* compared elsewhere */
    hello.stream_index = s->token.index;
    repl->guard.fetching = true;
    atomic_store(&s->fetched, false);
    log_info("raft", "Starting a state transfer: from=%s index=%" PRIu64, s->address,
             s->token.index);
    if (stream_fetch_start(&s->fetch, repl->options.store, s->address, &hello, &repl->options.trust,
                           on_fetched, repl) != 0) {
        log_warn("raft", "Cannot start a thread for the state transfer, will retry");
        install_drop(repl);
        return;
    }
    s->fetching = true;
}

static void install_make_meta(const struct raft_install_snapshot *is,
                              struct snapshot_server servers[SNAPSHOT_SERVERS_MAX],
                              struct snapshot_meta *m)
{
    for (unsigned i = 0; i < is->conf.n; i++) {
        const struct raft_server *from = &is->conf.servers[i];
        servers[i] =
            (struct snapshot_server){from->id, (uint8_t)from->role, slice_str(from->address)};
    }
    *m = (struct snapshot_meta){
        .index = is->last_index,
        .term = is->last_term,
        .first = is->last_index + 1,
        .configuration_index = is->conf_index,
        .servers = servers,
        .n_servers = is->conf.n,
        .token = slice_of(is->data.base, is->data.len),
    };
}

/* The copy is good: from here on a crash finds the note and goes on. */
static void install_place(struct repl *repl)
{
    struct install *s = &repl->install;
    struct snapshot_server servers[SNAPSHOT_SERVERS_MAX];
    struct snapshot_meta meta;
    struct errmsg e;
    assert(s->message.install_snapshot.conf.n <= SNAPSHOT_SERVERS_MAX); /* by the decoder */
    install_make_meta(&s->message.install_snapshot, servers, &meta);
    admission_on_transfer(repl, s->message.server_id, s->fetch.raft_index, s->fetch.raft_term);
    admission_on_transfer(repl, s->message.server_id, meta.index, meta.term);
    if (installing_note(repl->io.ops, repl->dir, &meta, &e) != 0) {
        log_fatal("raft", "Cannot record the state transfer on disk, exiting: error=\"%s\"",
                  e.text);
    }
    s->noted = s->fetch.raft_index;
    fsm_install(&repl->machine.fsm, s->fetch.path);
    s->fetch.path = NULL;
    s->placing = true;
}

static void install_end_fetch(struct repl *repl)
{
    struct install *s = &repl->install;
    s->fetching = false;
    int status = s->fetch.status;
    if (status == 0 && admission_excludes(repl, s->message.server_id)) {
        status = err_set(&s->fetch.why, E_DENIED, "the sender has a different history");
    }
    if (status == 0) {
        install_place(repl);
    } else {
        log_warn("raft", "State transfer failed, will retry: from=%s error=\"%s\"", s->address,
                 s->fetch.why.text);
    }
    stream_fetch_stop(&s->fetch); /* the thread has ended */
    if (status != 0) {
        install_drop(repl);
    }
}

void install_step(struct repl *repl)
{
    struct install *s = &repl->install;
    struct errmsg why;
    int status;
    if (s->fetching && atomic_load(&s->fetched)) {
        install_end_fetch(repl);
    }
    if (s->keeping && atomic_load(&s->kept)) {
        install_end_keep(repl);
    }
    if (s->noted > 0 && !s->placing && repl->raft.last_stored >= s->noted) {
        installing_clear(repl->io.ops, repl->dir);
        s->noted = 0;
    }
    if (!s->placing || !fsm_installed(&repl->machine.fsm, &status, &why)) {
        return;
    }
    s->placing = false;
    if (status != 0) {
        log_warn("raft", "Cannot install the received state, will retry: error=\"%s\"", why.text);
        installing_clear(repl->io.ops, repl->dir);
        s->noted = 0;
        install_drop(repl);
        return;
    }
    log_info("raft", "State transfer complete: raft_index=%" PRIu64,
             fsm_committed(&repl->machine.fsm));
    install_deliver(repl);
}

bool install_sending(void *arg)
{
    struct repl *repl = arg;
    const uint64_t ended_ms = atomic_load(&repl->install.senders.ended_ms);
    return atomic_load(&repl->install.senders.active) > 0 ||
           (ended_ms != 0 && core_now_ms(repl) < ended_ms + CATCH_UP_MS);
}

void install_init(struct repl *repl)
{
    stream_senders_init(&repl->install.senders, repl->options.store);
}

void install_stop(struct repl *repl)
{
    struct install *s = &repl->install;
    stream_senders_stop(&s->senders);
    if (s->fetching) {
        stream_fetch_stop(&s->fetch);
        s->fetching = false;
    }
    if (s->keeping) { /* the loop has ended before */
        (void)pthread_join(s->keeper, NULL);
        s->keeping = false;
    }
    if (s->busy) {
        install_drop(repl);
    }
}
