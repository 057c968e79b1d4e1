/* The `struct raft_io` of a server, as raft/log/io_uv.c and io_snapshot_uv.c make it, over disk.c
 * and net.c. Term and vote are durable when the call returns, and keep the server waiting that
 * long. A snapshot is a token; its state is the server's checkpoint, or the copy that was fetched.
 */
#include <stdlib.h>
#include <string.h>

#include "raft/net/wire.h"
#include "tests/sim/sim.h"

static struct server *of(struct raft_io *io)
{
    return container_of(io, struct server, io);
}

/* Some servers are killed between any two things that they do. */
static void may_die(void)
{
    if (fault(FAULT_CRASH_IN_IO) && one_in(4000)) {
        server_end("killed between two writes");
    }
}

/* ---- life ---- */

static int on_init(struct raft_io *io, raft_id id, const char *address)
{
    (void)io;
    (void)id;
    (void)address;
    return 0;
}

static void on_close(struct raft_io *io, raft_io_close_cb cb)
{
    cb(io);
}

void known_set(struct server *s, raft_index index, raft_term term, uint64_t chain)
{
    if (index >= s->known_cap) {
        s->known_cap = 2 * index + 64;
        s->known = must(realloc(s->known, s->known_cap * sizeof s->known[0]));
    }
    s->known[index] = (struct known_entry){term, chain};
}

static struct raft_snapshot *build(const struct stored_snapshot *from)
{
    struct raft_snapshot *to = must(raft_calloc(1, sizeof *to));
    to->index = from->index;
    to->term = from->term;
    to->configuration_index = from->configuration_index;
    raft_configuration_init(&to->configuration);
    for (unsigned i = 0; i < from->n; i++) {
        const struct server *s = w.servers[from->servers[i].id - 1];
        (void)raft_configuration_add(&to->configuration, s->id, s->address, from->servers[i].role);
    }
    to->bufs = must(raft_malloc(sizeof *to->bufs));
    to->n_bufs = 1;
    to->bufs[0] = (struct raft_buffer){must(raft_malloc(8)), 8};
    memcpy(to->bufs[0].base, &from->token, 8);
    return to;
}

static int on_load(struct raft_io *io,
                   raft_term *term,
                   raft_id *voted_for,
                   struct raft_snapshot **snapshot,
                   raft_index *start_index,
                   struct raft_entry *entries[],
                   size_t *n_entries)
{
    struct server *s = of(io);
    const struct disk *d = &s->disk;
    const struct stored_log *log = &d->log;
    *term = d->term;
    *voted_for = d->vote;
    *snapshot = d->snapshot.index > 0 ? build(&d->snapshot) : NULL;
    if (log->first > d->snapshot.index + 1) {
        violated("the log on disk begins at %llu, behind its snapshot of %llu", log->first,
                 d->snapshot.index);
    }
    *start_index = log->first;
    *n_entries = log->n;
    *entries = log->n == 0 ? NULL : must(raft_calloc(log->n, sizeof **entries));
    entrymap_init(&s->entries, log->first);
    known_set(s, 0, 0, 0);
    if (d->snapshot.index > 0) {
        known_set(s, d->snapshot.index, d->snapshot.term,
                  check_chain(d->snapshot.index, d->snapshot.term));
    }
    for (size_t i = 0; i < log->n; i++) {
        const struct stored *from = &log->entries[i];
        struct raft_entry *to = &(*entries)[i];
        to->term = from->term;
        to->type = from->type;
        to->buf = (struct raft_buffer){must(raft_malloc(from->len + 1)), from->len};
        memcpy(to->buf.base, from->data, from->len);
        known_set(s, log->first + i, from->term, from->chain);
        (void)must(entrymap_add(&s->entries, from->term, from->len) == 0 ? s : NULL);
        entrymap_identify(&s->entries, from->type, slice_of(to->buf.base, from->len));
    }
    admit_load(s);
    return 0;
}

static int on_start(struct raft_io *io, unsigned msecs, raft_io_tick_cb tick, raft_io_recv_cb recv)
{
    struct server *s = of(io);
    (void)msecs;
    s->tick = tick;
    s->recv = recv;
    low_started(s);
    return 0;
}

static int on_bootstrap(struct raft_io *io, const struct raft_configuration *conf)
{
    struct server *s = of(io);
    struct raft_buffer buf;
    int rc = raft_configuration_encode(conf, &buf);
    if (rc != 0) {
        return rc;
    }
    s->disk.term = 1;
    struct stored_log *log = &s->disk.log;
    log->entries = must(realloc(log->entries, 64 * sizeof log->entries[0]));
    log->cap = 64;
    log->n = 1;
    entrymap_init(&s->entries, 1);
    known_set(s, 0, 0, 0);
    log->entries[0] =
        (struct stored){.term = 1,
                        .type = RAFT_CHANGE,
                        .len = (uint32_t)buf.len,
                        .data = must(malloc(buf.len + 1)),
                        .chain = check_append(s, 1, 1, RAFT_CHANGE, buf.base, buf.len)};
    memcpy(log->entries[0].data, buf.base, buf.len);
    entrymap_fini(&s->entries);
    raft_free(buf.base);
    return 0;
}

static int on_recover(struct raft_io *io, const struct raft_configuration *conf)
{
    (void)io;
    (void)conf;
    return RAFT_INVALID;
}

static raft_time on_time(struct raft_io *io)
{
    return server_ms(of(io));
}

static int on_random(struct raft_io *io, int min, int max)
{
    (void)io;
    return max <= min ? min : min + (int)below((uint64_t)(max - min));
}

/* ---- term, vote, log ---- */

/* The vote's own write: the server waits for it. True: it failed. */
static bool vote_write(struct server *s)
{
    struct disk *d = &s->disk;
    if (w.now < d->slow_until && s->asleep_until < w.now) {
        s->asleep_until = w.now + between(MS, 700 * MS);
    }
    if (w.now < d->stalled_until && s->asleep_until < d->stalled_until) {
        s->asleep_until = d->stalled_until;
    }
    bool failed = d->fail_next_vote;
    d->fail_next_vote = false;
    return failed;
}

static int on_set_term(struct raft_io *io, raft_term term)
{
    struct server *s = of(io);
    may_die();
    bool failed = vote_write(s);
    if (term < s->disk.term) {
        violated("term goes back from %llu to %llu", s->disk.term, term);
    }
    if (!failed || chance(50)) {
        s->disk.term = term;
        s->disk.vote = 0;
    }
    may_die();
    return failed ? RAFT_IOERR : 0;
}

static int on_set_vote(struct raft_io *io, raft_id id)
{
    struct server *s = of(io);
    bool failed = vote_write(s);
    if (s->disk.vote != 0 && s->disk.vote != id) {
        violated("votes for s%llu and s%llu in term %llu", s->disk.vote, id, s->disk.term);
    }
    if (!failed || chance(50)) {
        trace(s, "votes for s%llu in term %llu", id, s->disk.term);
        s->disk.vote = id;
    }
    may_die();
    return failed ? RAFT_IOERR : 0;
}

static int on_append(struct raft_io *io,
                     struct raft_io_append *req,
                     const struct raft_entry entries[],
                     unsigned n,
                     raft_io_append_cb cb)
{
    struct server *s = of(io);
    may_die();
    req->cb = cb;
    trace(s, "appends %llu..%llu of term %llu", (raft_index)s->entries.next,
          (raft_index)s->entries.next + n - 1, entries[n - 1].term);
    disk_append(s, req, entries, n);
    may_die();
    return 0;
}

static int on_truncate(struct raft_io *io, raft_index index)
{
    struct server *s = of(io);
    may_die();
    trace(s, "truncates from %llu", index);
    if (index <= s->seen_commit) {
        violated("truncates %llu, and %llu is committed", index, s->seen_commit);
    }
    entrymap_truncate(&s->entries, index);
    disk_truncate(s, index);
    return 0;
}

/* ---- messages ---- */

struct sent {
    struct event event;
    struct raft_io_send *req;
    int status;
};

static void on_sent(struct event *e, bool alive)
{
    struct sent *sent = container_of(e, struct sent, event);
    struct raft_io_send *req = sent->req;
    int status = sent->status;
    free(sent);
    if (alive && req->cb != NULL) { /* TimeoutNow has none */
        req->cb(req, status);
    }
}

static void trace_message(const struct server *s, const struct raft_message *m)
{
    const struct raft_append_entries *ae = &m->append_entries;
    const struct raft_append_entries_result *result = &m->append_entries_result;
    const struct raft_request_vote *v = &m->request_vote;
    const struct raft_request_vote_result *vote = &m->request_vote_result;
    switch (m->type) {
        case RAFT_IO_APPEND_ENTRIES:
            trace(s, "-> s%llu entries: term=%llu prev=%llu/%llu n=%u commit=%llu", m->server_id,
                  ae->term, ae->prev_log_index, ae->prev_log_term, ae->n_entries,
                  ae->leader_commit);
            break;
        case RAFT_IO_APPEND_ENTRIES_RESULT:
            trace(s, "-> s%llu stored: term=%llu rejected=%llu last=%llu", m->server_id,
                  result->term, result->rejected, result->last_log_index);
            break;
        case RAFT_IO_REQUEST_VOTE:
            trace(s, "-> s%llu vote for s%llu? term=%llu last=%llu/%llu disrupt=%d pre=%d",
                  m->server_id, v->candidate_id, v->term, v->last_log_index, v->last_log_term,
                  v->disrupt_leader, v->pre_vote);
            break;
        case RAFT_IO_REQUEST_VOTE_RESULT:
            trace(s, "-> s%llu vote: term=%llu granted=%d", m->server_id, vote->term,
                  vote->vote_granted);
            break;
        case RAFT_IO_INSTALL_SNAPSHOT:
            trace(s, "-> s%llu snapshot: term=%llu last=%llu", m->server_id,
                  m->install_snapshot.term, m->install_snapshot.last_index);
            break;
        default:
            trace(s, "-> s%llu timeout now", m->server_id);
            break;
    }
}

static int on_send(struct raft_io *io,
                   struct raft_io_send *req,
                   const struct raft_message *m,
                   raft_io_send_cb cb)
{
    struct server *s = of(io);
    may_die();
    if (w.trace) {
        trace_message(s, m);
    }
    struct sent *sent = must(calloc(1, sizeof *sent));
    req->cb = cb;
    sent->req = req;
    sent->status = RAFT_NOCONNECTION;
    if (m->server_id != 0) {
        struct buf out = BUF_INIT;
        wire_message_encode(&out, m);
        if (!buf_ok(&out)) {
            violated("a message of type %u cannot be encoded", m->type);
        }
        size_t len;
        char *bytes = buf_take(&out, &len);
        if (net_send(s, (unsigned)m->server_id - 1, PACKET_RAFT, bytes, len)) {
            sent->status = 0;
        }
    }
    plan(&sent->event, s, below(MS), on_sent);
    return 0;
}

/* ---- snapshots ---- */

struct put {
    struct event event;
    struct server *server;
    struct raft_io_snapshot_put *req;
    struct stored_snapshot snapshot;
};

/* The helper thread has copied the state. */
static void on_checkpoint(struct event *e, bool alive)
{
    struct put *p = container_of(e, struct put, event);
    struct server *s = p->server;
    struct raft_io_snapshot_put *req = p->req;
    struct stored_snapshot snapshot = p->snapshot;
    free(p);
    if (!alive) {
        return;
    }
    if (fault(FAULT_BAD_DISK) && one_in(10)) {
        trace(s, "cannot write a checkpoint");
        req->cb(req, RAFT_NOSPACE);
        return;
    }
    s->disk.checkpoint = s->disk.live;
    disk_put(s, req, &snapshot, false);
}

static int on_snapshot_put(struct raft_io *io,
                           unsigned trailing,
                           struct raft_io_snapshot_put *req,
                           const struct raft_snapshot *from,
                           raft_io_snapshot_put_cb cb)
{
    struct server *s = of(io);
    req->cb = cb;
    struct stored_snapshot to = {.index = from->index,
                                 .term = from->term,
                                 .configuration_index = from->configuration_index,
                                 .n = from->configuration.n};
    for (unsigned i = 0; i < to.n; i++) {
        const struct raft_server *server = &from->configuration.servers[i];
        to.servers[i] = (struct stored_server){server->id, server->role};
    }
    memcpy(&to.token, from->bufs[0].base, 8);
    uint64_t kept = trailing < to.index ? trailing : to.index - 1;
    raft_index first = to.index - kept + 1;
    to.first = trailing == 0 || first > s->entries.first ? first : s->entries.first;
    trace(s, "stores a snapshot of %llu, log from %llu", to.index, to.first);
    if (trailing == 0) {
        known_set(s, to.index, to.term, check_chain(to.index, to.term));
        w.installs++;
        disk_put(s, req, &to, true);
        return 0;
    }
    struct put *p = must(calloc(1, sizeof *p));
    p->server = s;
    p->req = req;
    p->snapshot = to;
    plan(&p->event, s, between(MS, 300 * MS), on_checkpoint);
    return 0;
}

struct get {
    struct event event;
    struct server *server;
    struct raft_io_snapshot_get *req;
};

static void on_got(struct event *e, bool alive)
{
    struct get *g = container_of(e, struct get, event);
    struct server *s = g->server;
    struct raft_io_snapshot_get *req = g->req;
    free(g);
    if (alive) {
        bool has = s->disk.snapshot.index > 0;
        req->cb(req, has ? build(&s->disk.snapshot) : NULL, has ? 0 : RAFT_NOTFOUND);
    }
}

static int on_snapshot_get(struct raft_io *io,
                           struct raft_io_snapshot_get *req,
                           raft_io_snapshot_get_cb cb)
{
    struct get *g = must(calloc(1, sizeof *g));
    req->cb = cb;
    g->server = of(io);
    g->req = req;
    plan(&g->event, g->server, below(2 * MS), on_got);
    return 0;
}

void io_init(struct server *s)
{
    s->io = (struct raft_io){
        .version = 1,
        .init = on_init,
        .close = on_close,
        .load = on_load,
        .start = on_start,
        .bootstrap = on_bootstrap,
        .recover = on_recover,
        .set_term = on_set_term,
        .set_vote = on_set_vote,
        .send = on_send,
        .append = on_append,
        .truncate = on_truncate,
        .snapshot_put = on_snapshot_put,
        .snapshot_get = on_snapshot_get,
        .time = on_time,
        .random = on_random,
    };
}
