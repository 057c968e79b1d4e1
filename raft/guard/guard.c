/* `low->data` is the guard and `io.data` the library (raft_init() sets it), so each side finds its
 * way with what the callbacks pass. Whatever calls into the library ends with guard_step(). */
#include "raft/guard/guard.h"

#include <assert.h>
#include <string.h>

#include "base/list.h"
#include "base/log/log.h"
#include "raft/guard/guard_messages.h"

static struct guard *guard_of(struct raft_io *io)
{
    return container_of(io, struct guard, io);
}

static void guard_check_write(const struct guard *g, const char *what, int status)
{
    if (status != 0 && !g->closing) {
        log_fatal("raft", "A write to the Raft log failed, exiting: write=%s error=\"%s\"", what,
                  raft_strerror(status));
    }
}

/* ---- S1: leadership begins with a barrier ---- */

static void on_barrier(struct raft_barrier *req, int status)
{
    struct guard *g = req->data;
    g->barrier_busy = false;
    g->ready =
        status == 0 && raft_state(g->raft) == RAFT_LEADER && g->led_term == g->raft->current_term;
}

static void guard_lead(struct guard *g)
{
    if (g->led_term == g->raft->current_term || g->barrier_busy) {
        return;
    }
    g->barrier.data = g;
    g->barrier_busy = true;
    int rc = raft_barrier(g->raft, &g->barrier, on_barrier);
    if (rc != 0) {
        g->barrier_busy = false; /* a transfer is under way: the next step tries again */
        return;
    }
    g->led_term = g->raft->current_term;
}

/* May answers of followers count? Once the barrier of this term is on our own disk. */
static bool guard_barrier_stored(const struct guard *g)
{
    return g->led_term == g->raft->current_term && g->raft->last_stored >= g->barrier.index;
}

/* Keep @m until then: the newest of each server. */
static void guard_hold_result(struct guard *g, const struct raft_message *m)
{
    for (unsigned i = 0; i < g->n_held; i++) {
        if (g->held[i].server_id == m->server_id) {
            g->held[i].append_entries_result = m->append_entries_result;
            return;
        }
    }
    if (g->n_held < GUARD_HELD) {
        g->held[g->n_held] = *m;
        /* The address is the sender's memory; the library looks servers up by id. */
        g->held[g->n_held].server_address = "";
        g->n_held++;
    }
}

/* May @m, which reports what a follower has stored, count? S18: the later line counts by itself
 * from the barrier on, but also without this server's own disk. */
static bool guard_counts_result(const struct guard *g, const struct raft_message *m)
{
    return RAFT_LATER ? m->append_entries_result.last_log_index <= g->raft->last_stored
                      : guard_barrier_stored(g);
}

static void guard_replay_results(struct guard *g)
{
    unsigned kept = 0;
    for (unsigned i = 0; i < g->n_held && raft_state(g->raft) == RAFT_LEADER; i++) {
        struct raft_message m = g->held[i];
        if (guard_counts_result(g, &m)) {
            g->recv(&g->io, &m);
        } else {
            g->held[kept++] = m;
        }
    }
    g->n_held = kept;
}

void guard_step(struct guard *g)
{
    if (g->closing || g->stepping) {
        return;
    }
    g->stepping = true;
    int state = (int)raft_state(g->raft);
    if (state == RAFT_UNAVAILABLE) {
        log_fatal("raft", "Raft stopped after an unrecoverable error, exiting: error=\"%s\"",
                  raft_errmsg(g->raft));
    }
    if (state == RAFT_LEADER) {
        guard_lead(g);
    } else {
        g->ready = false;
    }
    g->ready = g->ready && g->led_term == g->raft->current_term;
    guard_confs_prune(&g->confs, g->raft->commit_index);
    if (RAFT_LATER && state == RAFT_FOLLOWER) {
        guard_confs_settle(&g->confs, g->raft); /* S7 */
    }
    guard_replay_results(g);
    raft_compat_answer(g->raft);
    g->stepping = false;
    g->stepped(g->arg);
}

/* ---- S10: a sole voter leads in a term of its own ---- */

/* Makes this server a follower in the next term, with a vote request that has no sender or log. */
static void guard_enter_next_term(struct guard *g)
{
    struct raft_message m = {
        .type = RAFT_IO_REQUEST_VOTE,
        .server_address = "",
        .request_vote = {.term = g->raft->current_term + 1, .disrupt_leader = true}};
    g->recv(&g->io, &m);
}

/* The library would elect itself in the term that it is in, which somebody else may lead, or which
 * it led before it lost entries that others have. In the next term, the vote is its own. */
static void guard_elect_alone(struct guard *g)
{
    struct raft *r = g->raft;
    if (raft_state(r) != RAFT_FOLLOWER || !guard_sole_voter(&r->configuration, r->id) ||
        g->low->time(g->low) - r->election_timer_start <
            r->follower_state.randomized_election_timeout) {
        return;
    }
    guard_enter_next_term(g);
    guard_check_write(g, "vote", g->low->set_vote(g->low, r->id));
    r->voted_for = r->id;
}

/* ---- what comes up: ticks and messages ---- */

static void on_tick(struct raft_io *low)
{
    struct guard *g = low->data;
    if (g->follower_appends == 0 && !g->installing && !g->fetching) {
        guard_elect_alone(g);
        g->tick(&g->io);
    }
    guard_step(g);
}

/* True when @m must not reach the library now. Everything dropped is sent again by its sender. */
static bool guard_refuses(struct guard *g, struct raft_message *m)
{
    const struct raft *r = g->raft;
    switch (m->type) {
        case RAFT_IO_APPEND_ENTRIES:
            return g->putting && m->append_entries.n_entries > 0 &&
                   m->append_entries.prev_log_index < raft_last_index(g->raft);
        case RAFT_IO_INSTALL_SNAPSHOT:
            return RAFT_LATER && g->putting;
        case RAFT_IO_APPEND_ENTRIES_RESULT:
            if (raft_state(g->raft) == RAFT_LEADER && m->append_entries_result.rejected == 0 &&
                m->append_entries_result.term == r->current_term && !guard_counts_result(g, m)) {
                guard_hold_result(g, m);
                m->append_entries_result.last_log_index = r->last_stored; /* it was heard from */
                return !RAFT_LATER;
            }
            return false;
        case RAFT_IO_REQUEST_VOTE: {
            const struct raft_request_vote *v = &m->request_vote;
            bool voted = r->voted_for != 0 && r->voted_for != v->candidate_id;
            return g->installing || g->fetching ||
                   (!v->pre_vote && v->term == r->current_term && voted);
        }
        case RAFT_IO_TIMEOUT_NOW:
            return g->follower_appends > 0 || g->installing || g->fetching;
        default:
            return false;
    }
}

/* S12: a server votes for whoever asks (thesis 4.1), for it may be a voter already by an entry that
 * it has not got; the library refuses unless it knows, and then nobody may be able to win. */
static void guard_receive_vote_request(struct guard *g, struct raft_message *m)
{
    const struct raft_configuration *c = &g->raft->configuration;
    struct raft_server *self = NULL;
    for (unsigned i = 0; i < c->n; i++) {
        self = c->servers[i].id == g->raft->id ? &c->servers[i] : self;
    }
    int role = self == NULL ? RAFT_VOTER : self->role;
    if (role != RAFT_VOTER) {
        self->role = RAFT_VOTER;
        /* Nor would it notice that its leader is gone. */
        m->request_vote.disrupt_leader |=
            g->low->time(g->low) - g->last_leader_ms >= g->raft->election_timeout;
    }
    g->recv(&g->io, m);
    if (role != RAFT_VOTER) { /* votes change no configuration */
        self->role = role;
    }
}

/* S16, S18: the library takes the end of the message for what is committed, even if that is less
 * than it knows, or not on this disk yet. What comes before the message's entries is stored if its
 * index is; the rest is learned from the next message. */
static void guard_keep_commit(const struct guard *g, struct raft_append_entries *ae)
{
    const struct raft *r = g->raft;
    raft_index sure = ae->prev_log_index < r->last_stored ? ae->prev_log_index : r->last_stored;
    if (g->installing || sure < r->commit_index) {
        sure = r->commit_index;
    }
    if (ae->leader_commit > sure) {
        ae->leader_commit = sure;
    }
}

/* S7: while it handles entries the library has no uncommitted configuration, so that it does not go
 * back by itself: guard_truncate() does. The later line goes back, and is corrected afterwards. */
static void guard_receive_entries(struct guard *g, struct raft_message *m)
{
    struct raft *r = g->raft;
    if (RAFT_LATER) {
        guard_keep_commit(g, &m->append_entries);
        g->recv(&g->io, m);
        return;
    }
    raft_index uncommitted = r->configuration_uncommitted_index;
    r->configuration_uncommitted_index = 0;
    g->truncated = false;
    g->recv(&g->io, m);
    if (!g->truncated && uncommitted > RAFT_CONFIGURATION_INDEX(r)) {
        r->configuration_uncommitted_index = uncommitted;
    }
}

/* L12: libraft 0.22 never resends an entry that a follower has acknowledged in this term, and has
 * no call that resets a follower's progress. Only a new term does that. */
static void guard_check_follower(struct guard *g, const struct raft_message *m)
{
    const struct raft_append_entries_result *result = &m->append_entries_result;
    struct follower *follower = followers_find(&g->followers, result->term, m->server_id);
    if (RAFT_LATER && follower != NULL &&
        follower_has_lost_entries(follower, result->last_log_index, result->rejected != 0,
                                  g->low->time(g->low), g->raft->election_timeout)) {
        log_warn("raft",
                 "Starting a new term, because a follower has lost log entries that it had "
                 "acknowledged: id=%llu last_index=%llu",
                 m->server_id, result->last_log_index);
        guard_enter_next_term(g);
    }
}

/* A follower that refuses has answered, too. */
static void guard_note_result(struct guard *g, const struct raft_message *m)
{
    const struct raft_append_entries_result *result = &m->append_entries_result;
    if (m->type == RAFT_IO_APPEND_ENTRIES_RESULT && raft_state(g->raft) == RAFT_LEADER &&
        result->term == g->raft->current_term) {
        uint64_t match = result->rejected == 0 ? result->last_log_index : 0;
        followers_heard(&g->followers, result->term, m->server_id, match, g->low->time(g->low));
        guard_check_follower(g, m);
    }
}

static void on_recv(struct raft_io *low, struct raft_message *m)
{
    struct guard *g = low->data;
    const char *fault = guard_fault(g->raft, m);
    if (fault != NULL) {
        if (g->refused != NULL) {
            g->refused(g->arg, m->server_id, fault);
        }
        guard_drop(m);
        return;
    }
    guard_note_result(g, m);
    if (guard_refuses(g, m)) {
        guard_drop(m);
        return;
    }
    bool entries = m->type == RAFT_IO_APPEND_ENTRIES;
    bool snapshot = m->type == RAFT_IO_INSTALL_SNAPSHOT;
    raft_term term = entries ? m->append_entries.term : snapshot ? m->install_snapshot.term : 0;
    g->in_recv = (entries || snapshot) && term >= g->raft->current_term;
    g->outdated = (entries || snapshot) && !g->in_recv;
    g->accepted = false;
    if (entries) {
        guard_trim(g->raft, m);
        g->recv_last = m->append_entries.prev_log_index + m->append_entries.n_entries;
    } else if (snapshot) {
        /* A snapshot that is in our log already is acknowledged at once; without that answer the
         * leader would send it for ever. */
        g->recv_last = m->install_snapshot.last_index;
    }
    if (g->in_recv) {
        g->last_leader_ms = g->low->time(g->low);
    }
    if (entries) {
        guard_receive_entries(g, m);
    } else if (m->type == RAFT_IO_REQUEST_VOTE) {
        guard_receive_vote_request(g, m);
    } else {
        g->recv(&g->io, m);
    }
    g->in_recv = false;
    g->outdated = false;
    guard_step(g);
}

/* ---- what goes down ---- */

/* S2: the message being handled was compared with our log and accepted. */
static void guard_accept_message(struct guard *g)
{
    if (g->compared_term != g->raft->current_term) {
        g->compared_term = g->raft->current_term;
        g->compared = 0;
    }
    if (g->in_recv && !g->accepted) {
        g->accepted = true;
        g->compared = g->recv_last > g->compared ? g->recv_last : g->compared;
    }
}

/* Report nothing that was not compared. False: nothing is left to report. */
static bool guard_clamp_result(struct guard *g, struct raft_message *m)
{
    struct raft_append_entries_result *result = &m->append_entries_result;
    if (g->outdated) { /* S17: not set by the later line */
        result->last_log_index = g->raft->last_stored;
    }
    if (result->rejected != 0) {
        return true;
    }
    guard_accept_message(g);
    if (result->last_log_index > g->compared) {
        result->last_log_index = g->compared;
    }
    return result->last_log_index > 0;
}

static bool guard_yields(struct guard *g)
{
    if (!stalled_leader_yields(&g->stalled, g->raft, &g->followers, g->low->time(g->low))) {
        return false;
    }
    if (g->yielded_term != g->raft->current_term) {
        g->yielded_term = g->raft->current_term;
        log_warn("raft",
                 "Stopping heartbeats because a stalled disk prevents commits, so that another "
                 "server can become leader");
    }
    return true;
}

/* A message that is not sent still needs its callback, later: send it to nobody. */
static int guard_send(struct raft_io *io,
                      struct raft_io_send *req,
                      const struct raft_message *message,
                      raft_io_send_cb cb)
{
    struct guard *g = guard_of(io);
    struct raft_message m = *message;
    if (m.type == RAFT_IO_APPEND_ENTRIES_RESULT && !guard_clamp_result(g, &m)) {
        m.server_id = 0;
    } else if (m.type == RAFT_IO_APPEND_ENTRIES) {
        guard_clamp(&m);
        guard_keep(g, &m);
        /* No follower may apply an entry before it is handed to our state machine (reads.c). */
        if (m.append_entries.leader_commit > raft_last_applied(g->raft)) {
            m.append_entries.leader_commit = raft_last_applied(g->raft);
        }
        m.server_id = guard_yields(g) ? 0 : m.server_id; /* L11 */
    } else if (m.type == RAFT_IO_REQUEST_VOTE_RESULT && !m.request_vote_result.vote_granted &&
               m.request_vote_result.term < g->raft->current_term) {
        /* S13: refused for its term, which it must learn about: else two servers, one with the
         * higher term and one with the longer log, refuse each other's pre-votes for ever. */
        m.request_vote_result.term = g->raft->current_term;
    } else if (m.type == RAFT_IO_INSTALL_SNAPSHOT) {
        m.install_snapshot.last_term = g->got_term; /* S14 */
    }
    int rc = g->low->send(g->low, req, &m, cb);
    assert(rc == 0); /* C7: failures come through the callback */
    return rc;
}

struct guard_append {
    struct raft_io_append req; /* ours, for the lower side */
    struct raft_io_append *upper;
    struct guard *guard;
    bool follower;
};

static void on_append(struct raft_io_append *req, int status)
{
    struct guard_append *a = req->data;
    struct guard *g = a->guard;
    struct raft_io_append *upper = a->upper;
    guard_check_write(g, "append", status);
    if (a->follower) {
        g->follower_appends--;
    }
    raft_free(a);
    upper->cb(upper, status);
    guard_step(g);
}

/* Writes the ID of this leader's term into a barrier (raft/admission/lineage.h). libraft ignores
 * the contents, and sends them from the same buffer afterwards. */
static void guard_identify_term(struct guard *g, const struct raft_entry *entry)
{
    unsigned char *bytes = entry->buf.base;
    for (size_t i = 0; entry->type == RAFT_BARRIER && i < entry->buf.len; i++) {
        bytes[i] = (unsigned char)g->low->random(g->low, 0, UINT8_MAX + 1);
    }
}

static int guard_append(struct raft_io *io,
                        struct raft_io_append *req,
                        const struct raft_entry entries[],
                        unsigned n,
                        raft_io_append_cb cb)
{
    struct guard *g = guard_of(io);
    struct guard_append *a = raft_malloc(sizeof *a);
    if (a == NULL) {
        return RAFT_NOMEM;
    }
    bool follower = raft_state(g->raft) == RAFT_FOLLOWER;
    if (follower && g->in_recv) {
        guard_accept_message(g);
    }
    if (raft_state(g->raft) == RAFT_LEADER && n > 0) {
        guard_identify_term(g, &entries[0]);
    }
    req->cb = cb;
    *a = (struct guard_append){.upper = req, .guard = g, .follower = follower};
    a->req.data = a;
    int rc = g->low->append(g->low, &a->req, entries, n, on_append);
    if (rc != 0) {
        raft_free(a);
        return rc;
    }
    raft_index first = raft_last_index(g->raft) - n + 1; /* they are in its memory already */
    for (unsigned i = 0; i < n; i++) {
        if (entries[i].type == RAFT_CHANGE) {
            guard_confs_add(&g->confs, first + i, &entries[i].buf);
        }
    }
    if (follower) {
        g->follower_appends++;
    }
    return 0;
}

static int guard_truncate(struct raft_io *io, raft_index index)
{
    struct guard *g = guard_of(io);
    if (g->compared >= index) {
        g->compared = index - 1;
    }
    g->truncated = guard_confs_newest(&g->confs) >= index;
    guard_confs_truncate(&g->confs, g->raft, index);
    int rc = g->low->truncate(g->low, index);
    guard_check_write(g, "truncate", rc);
    return rc;
}

static int guard_set_term(struct raft_io *io, raft_term term)
{
    struct guard *g = guard_of(io);
    int rc = g->low->set_term(g->low, term);
    guard_check_write(g, "term", rc);
    return rc;
}

static int guard_set_vote(struct raft_io *io, raft_id id)
{
    struct guard *g = guard_of(io);
    int rc = g->low->set_vote(g->low, id);
    guard_check_write(g, "vote", rc);
    return rc;
}

struct guard_put {
    struct raft_io_snapshot_put req;
    struct raft_io_snapshot_put *upper;
    struct guard *guard;
    raft_index index;
    raft_term term; /* in which it came */
};

static void on_put(struct raft_io_snapshot_put *req, int status)
{
    struct guard_put *p = req->data;
    struct guard *g = p->guard;
    struct raft_io_snapshot_put *upper = p->upper;
    /* The lower side ends the process on a failed write; what arrives here is a snapshot that could
     * not be taken now. */
    if (g->installing) {
        guard_check_write(g, "snapshot", status);
        if (p->term == g->raft->current_term) { /* S2: it is the leader's log up to there */
            g->compared_term = p->term;
            g->compared = p->index > g->compared ? p->index : g->compared;
        }
    }
    bool installed = g->installing;
    g->putting = false;
    g->installing = false;
    raft_free(p);
    upper->cb(upper, status);
    if (installed) {
        guard_confs_settle(&g->confs, g->raft);
    }
    guard_step(g);
}

static int guard_snapshot_put(struct raft_io *io,
                              unsigned trailing,
                              struct raft_io_snapshot_put *req,
                              const struct raft_snapshot *snapshot,
                              raft_io_snapshot_put_cb cb)
{
    struct guard *g = guard_of(io);
    struct guard_put *p = raft_malloc(sizeof *p);
    if (p == NULL) {
        return RAFT_NOMEM;
    }
    req->cb = cb;
    *p = (struct guard_put){
        .upper = req, .guard = g, .index = snapshot->index, .term = g->raft->current_term};
    p->req.data = p;
    int rc = g->low->snapshot_put(g->low, trailing, &p->req, snapshot, on_put);
    if (rc != 0) {
        raft_free(p);
        return rc;
    }
    g->putting = true;
    g->installing = trailing == 0;
    if (g->installing) {
        guard_confs_replace(&g->confs, snapshot->configuration_index, &snapshot->configuration);
    }
    return 0;
}

/* ---- what passes through (nearly) unchanged ---- */

static int guard_io_init(struct raft_io *io, raft_id id, const char *address)
{
    struct guard *g = guard_of(io);
    return g->low->init(g->low, id, address);
}

static void on_closed(struct raft_io *low)
{
    struct guard *g = low->data;
    guard_confs_fini(&g->confs);
    g->closed(&g->io);
}

static void guard_io_close(struct raft_io *io, raft_io_close_cb cb)
{
    struct guard *g = guard_of(io);
    g->closed = cb;
    g->low->close(g->low, on_closed);
}

static int guard_load(struct raft_io *io,
                      raft_term *term,
                      raft_id *voted_for,
                      struct raft_snapshot **snapshot,
                      raft_index *start_index,
                      struct raft_entry *entries[],
                      size_t *n_entries)
{
    struct guard *g = guard_of(io);
    int rc = g->low->load(g->low, term, voted_for, snapshot, start_index, entries, n_entries);
    if (rc != 0) {
        return rc;
    }
    guard_confs_load(&g->confs, *snapshot, *start_index, *entries, *n_entries);
    size_t n = g->confs.n;
    if (n > 0 && guard_sole_voter(&g->confs.at[n - 1].c, g->raft->id)) {
        /* S10: raft_start() is going to elect it. */
        *term += 1;
        *voted_for = g->raft->id;
        guard_check_write(g, "term", g->low->set_term(g->low, *term));
        guard_check_write(g, "vote", g->low->set_vote(g->low, *voted_for));
    }
    return 0;
}

static int guard_start(struct raft_io *io,
                       unsigned msecs,
                       raft_io_tick_cb tick,
                       raft_io_recv_cb recv)
{
    struct guard *g = guard_of(io);
    g->tick = tick;
    g->recv = recv;
    if (!RAFT_LATER) {
        guard_confs_settle(&g->confs, g->raft); /* the library took the newest for committed */
    }
    raft_compat_start(g->raft, GUARD_SEND_ENTRIES);
    return g->low->start(g->low, msecs, on_tick, on_recv);
}

static int guard_bootstrap(struct raft_io *io, const struct raft_configuration *conf)
{
    struct guard *g = guard_of(io);
    return g->low->bootstrap(g->low, conf);
}

static int guard_recover(struct raft_io *io, const struct raft_configuration *conf)
{
    struct guard *g = guard_of(io);
    return g->low->recover(g->low, conf);
}

struct guard_get {
    struct raft_io_snapshot_get req;
    struct raft_io_snapshot_get *upper;
    struct guard *guard;
};

/* S14, S15. The library sends the message within its callback. */
static void on_got(struct raft_io_snapshot_get *req, struct raft_snapshot *snapshot, int status)
{
    struct guard_get *get = req->data;
    struct guard *g = get->guard;
    struct raft_io_snapshot_get *upper = get->upper;
    raft_free(get);
    if (status == 0) {
        g->got_term = snapshot->term;
    } else if (RAFT_LATER) {
        log_warn("raft", "Cannot read the snapshot for another server, will retry: error=\"%s\"",
                 raft_strerror(status));
        raft_free(upper->data); /* the library's request, whose callback would have freed it */
        return;
    }
    upper->cb(upper, snapshot, status);
}

static int guard_snapshot_get(struct raft_io *io,
                              struct raft_io_snapshot_get *req,
                              raft_io_snapshot_get_cb cb)
{
    struct guard *g = guard_of(io);
    struct guard_get *get = raft_malloc(sizeof *get);
    if (get == NULL) {
        return RAFT_NOMEM;
    }
    req->cb = cb;
    *get = (struct guard_get){.upper = req, .guard = g};
    get->req.data = get;
    int rc = g->low->snapshot_get(g->low, &get->req, on_got);
    if (rc != 0) {
        raft_free(get);
    }
    return rc;
}

static raft_time guard_time(struct raft_io *io)
{
    struct guard *g = guard_of(io);
    return g->low->time(g->low);
}

static int guard_random(struct raft_io *io, int min, int max)
{
    struct guard *g = guard_of(io);
    return g->low->random(g->low, min, max);
}

void guard_init(struct guard *g,
                struct raft *raft,
                struct raft_io *low,
                void (*stepped)(void *arg),
                void *arg)
{
    memset(g, 0, sizeof *g);
    g->raft = raft;
    g->low = low;
    g->stepped = stepped;
    g->arg = arg;
    low->data = g;
    g->io = (struct raft_io){
        .version = 1,
        .init = guard_io_init,
        .close = guard_io_close,
        .load = guard_load,
        .start = guard_start,
        .bootstrap = guard_bootstrap,
        .recover = guard_recover,
        .set_term = guard_set_term,
        .set_vote = guard_set_vote,
        .send = guard_send,
        .append = guard_append,
        .truncate = guard_truncate,
        .snapshot_put = guard_snapshot_put,
        .snapshot_get = guard_snapshot_get,
        .time = guard_time,
        .random = guard_random,
    };
}

void guard_close(struct guard *g)
{
    g->closing = true;
    g->ready = false;
}

bool guard_may_snapshot(const struct guard *g)
{
    raft_index newest = guard_confs_newest(&g->confs);
    /* The later line stores the one that it takes for committed, and can be behind (S7). */
    bool known = !RAFT_LATER || RAFT_CONFIGURATION_INDEX(g->raft) == newest;
    return !g->fetching && newest <= raft_last_applied(g->raft) && known;
}
