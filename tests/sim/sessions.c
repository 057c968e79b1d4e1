/* Sessions, a lock and stalled disks: the workload of `sim --sessions`.
 *
 * Clients create sessions, renew them at the leader, compete for one lock and sometimes stop
 * renewing for a while. The queue of proposals (raft/proposer.h), the stall detector (raft/stall.h)
 * and the leases (healthcheck/lease.h) are the real ones. As in a server, leases expire on a thread
 * of their own: it keeps running while the core waits for the disk, and stops only with the
 * process.
 *
 *   session safety   no session expires within its TTL of an acknowledged renewal
 *   lock safety      the lock is not acquired while its last holder may rely on it
 *   no late write    no command enters the log after its sender has given up
 *   session expiry   once the faults and the renewals stop, every session expires */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/sim/sim.h"

enum {
    TTL_MS = 2000,
    HOLD_MS = 2000,
    /* The longest time for which a sender waits, with an allowance for clock skew. */
    PATIENCE_MS = (HOLD_MS + PROPOSER_PERISHABLE_MAX_MS + REG_STALL_MS) * 11 / 10,
    BEAT_MS = 50,
    ID_SIZE = 24
};
#define MS_NS UINT64_C(1000000)

/* A client has at most one session in the state machine, in its own slot. */
struct client {
    uint64_t session;     /* the session that `valid_until` is about */
    uint64_t valid_until; /* its last acknowledged renewal was sent a TTL before this time */
    uint64_t silent_until;
};

static struct {
    struct client clients[SESSIONS];
    struct kv latest; /* the state with the highest index that any server has reached */
    unsigned last_holder;
    uint64_t last_holder_session;
} model;

/* A request on its way to a server. */
struct request {
    struct event event;
    struct command command;
    uint64_t sent_at;
};

static struct slice session_name(uint64_t session, char text[ID_SIZE])
{
    (void)snprintf(text, ID_SIZE, "%" PRIu64, session);
    return slice_str(text);
}

/* ---- invariants ---- */

static bool client_relies_on(unsigned slot, uint64_t session)
{
    return model.clients[slot].session == session && w.now < model.clients[slot].valid_until;
}

void sessions_check(const struct kv *kv)
{
    const struct kv *before = &model.latest;
    if (kv->applied <= before->applied) {
        return;
    }
    for (unsigned slot = 0; slot < SESSIONS; slot++) {
        const uint64_t session = before->session[slot];
        if (session == 0 || kv->session[slot] == session) {
            continue;
        }
        w.expired++;
        if (client_relies_on(slot, session)) {
            violated("session safety: session %" PRIu64 " expires within its TTL", session);
        }
    }
    for (unsigned slot = 0; slot < SESSIONS && kv->holder != 0; slot++) {
        if (kv->holder == kv->session[slot] && kv->holder != model.last_holder_session) {
            if (client_relies_on(model.last_holder, model.last_holder_session)) {
                violated("lock safety: sessions %" PRIu64 " and %" PRIu64 " both hold the lock",
                         model.last_holder_session, kv->holder);
            }
            model.last_holder = slot;
            model.last_holder_session = kv->holder;
        }
    }
    model.latest = *kv;
}

bool sessions_all_expired(void)
{
    for (unsigned slot = 0; slot < SESSIONS; slot++) {
        if (model.latest.session[slot] != 0) {
            return false;
        }
    }
    return model.latest.holder == 0;
}

/* ---- the core of a server, after raft/propose.c ---- */

/* Returns the leader that @s knows, or NULL. */
static struct server *known_leader(struct server *s)
{
    raft_id id = 0;
    const char *address = NULL;
    raft_leader(&s->raft, &id, &address);
    if (s->raft.state == RAFT_LEADER) {
        return s;
    }
    return id == 0 || id == s->id ? NULL : w.servers[id - 1];
}

/* Queues @command in @s. Returns NULL if the queue is full. */
static struct pending *submit(struct server *s, const struct command *command, uint64_t sent_at)
{
    for (unsigned i = 0; i < QUEUE_MAX; i++) {
        struct pending *pending = &s->sessions.pending[i];
        if (!pending->used) {
            *pending = (struct pending){.used = true, .command = *command, .sent_at = sent_at};
            pending->proposal.submitted_ms = server_ms(s);
            proposer_add(&s->sessions.proposer, &pending->proposal);
            return pending;
        }
    }
    return NULL;
}

static struct pending *release(struct list *link)
{
    struct pending *pending = container_of(link, struct pending, proposal.reply.link);
    pending->used = false;
    return pending;
}

static void drop_stale(struct server *s)
{
    const struct proposer_state state = {
        .now_ms = server_ms(s),
        .term = known_leader(s) != NULL ? s->raft.current_term : 0,
        .hold_ms = without(RULE_HOLD) ? UINT32_MAX : HOLD_MS,
    };
    struct list stale;
    list_init(&stale);
    proposer_drop_stale(&s->sessions.proposer, &state, SIZE_MAX, &stale);
    while (!list_empty(&stale)) {
        trace(s, "drops stale command %" PRIu64, release(list_pop(&stale))->command.id);
    }
}

static void send_request(struct server *to,
                         const struct command *command,
                         uint64_t sent_at,
                         void (*run)(struct event *e, bool alive))
{
    struct request *request = must(calloc(1, sizeof *request));
    request->command = *command;
    request->sent_at = sent_at;
    plan(&request->event, to, below(3 * MS), run);
}

static bool is_draining(const struct server *s)
{
    return stall_is_draining(&s->sessions.stalls, server_ms(s));
}

static void on_forwarded(struct event *e, bool alive)
{
    struct request *request = container_of(e, struct request, event);
    struct server *s = e->server;
    if (alive && s->raft.state == RAFT_LEADER && !is_draining(s)) {
        struct pending *pending = submit(s, &request->command, request->sent_at);
        if (pending != NULL) {
            pending->proposal.term = s->raft.current_term;
            atomic_store(&pending->proposal.perishable, true);
        }
    }
    free(request);
}

/* Discards a command that could not be sent, as on_forwarded() discards a refused command. */
static void on_not_connected(struct event *e, bool alive)
{
    (void)alive;
    free(container_of(e, struct request, event));
}

/* Returns true if a peer can have a connection to @s. peers_call() needs a completed handshake, and
 * core_thread() runs the event loop, which responds to handshakes, only after its first step. */
static bool accepts_connections(const struct server *s)
{
    return s->sessions.stalls.step_ms != 0;
}

static void forward_all(struct server *s, struct server *leader)
{
    if (!leader->up || net_is_cut(server_place(s), server_place(leader))) {
        return;
    }
    while (s->sessions.proposer.count > 0) {
        const struct pending *pending = release(&proposer_take(&s->sessions.proposer)->reply.link);
        trace(s, "forwards command %" PRIu64 " to s%llu", pending->command.id, leader->id);
        send_request(leader, &pending->command, pending->sent_at,
                     accepts_connections(leader) ? on_forwarded : on_not_connected);
    }
}

static void append_next(struct server *s)
{
    if (!server_leads(s) || s->in_flight || s->sessions.proposer.count == 0) {
        return;
    }
    const struct pending *pending = release(&proposer_take(&s->sessions.proposer)->reply.link);
    if (w.now > pending->sent_at + PATIENCE_MS * MS) {
        violated("no late write: command %" PRIu64 " enters the log after %" PRIu64 " ms",
                 pending->command.id, (w.now - pending->sent_at) / MS);
    }
    clients_propose(s, &pending->command);
}

void sessions_step(struct server *s)
{
    struct server_sessions *own = &s->sessions;
    if (s->asleep_until > w.now) {
        return; /* the core is still inside a write of the vote file */
    }
    (void)stall_step(&own->stalls, server_ms(s));
    own->led_term = server_leads(s) ? s->raft.current_term : 0;
    drop_stale(s);
    struct server *leader = known_leader(s);
    if (leader == s) {
        append_next(s);
    } else if (leader != NULL) {
        forward_all(s, leader);
    }
}

/* ---- the health checker of a server, after healthcheck/session_leases.c ---- */

static struct server *server_of(struct hc_leases *leases)
{
    return container_of(leases, struct server, sessions.leases);
}

static uint64_t stalled_ns(struct hc_leases *leases, uint64_t now_ns)
{
    (void)now_ns; /* a simulated step takes no time */
    const struct server *s = server_of(leases);
    return without(RULE_STALL) ? 0 : stall_read(&s->sessions.stalls, server_ms(s)).total_ms * MS_NS;
}

static void on_expired(struct hc_leases *leases, struct slice id)
{
    struct server *s = server_of(leases);
    char text[ID_SIZE];
    for (unsigned slot = 0; slot < SESSIONS; slot++) {
        const uint64_t session = s->disk.live.session[slot];
        if (!slice_eq(id, session_name(session, text))) {
            continue;
        }
        trace(s, "decides that session %" PRIu64 " has expired", session);
        const struct command command = kv_session_command(SESSION_DESTROY, slot, session);
        struct pending *pending = submit(s, &command, w.now);
        if (pending != NULL && !without(RULE_TERM)) {
            pending->proposal.term = s->sessions.leases_term;
        }
    }
}

static void follow_sessions(struct server *s)
{
    struct server_sessions *own = &s->sessions;
    char text[ID_SIZE];
    if (own->leases_term != own->led_term) {
        own->leases_term = own->led_term;
        hc_leases_fini(&own->leases);
    }
    hc_leases_begin(&own->leases);
    for (unsigned slot = 0; slot < SESSIONS && own->leases_term != 0; slot++) {
        const uint64_t session = s->disk.live.session[slot];
        if (session != 0 && hc_leases_keep(&own->leases, session_name(session, text),
                                           (int64_t)(TTL_MS * MS_NS), server_ms(s) * MS_NS) != 0) {
            violated("no lease for session %" PRIu64, session);
        }
    }
    hc_leases_end(&own->leases);
}

static void on_checker_beat(struct event *e, bool alive)
{
    (void)alive;
    plan(e, NULL, BEAT_MS * MS, on_checker_beat);
    for (unsigned i = 0; i < w.n_servers; i++) {
        struct server *s = w.servers[i];
        if (s->up && s->paused_until <= w.now) {
            follow_sessions(s);
            (void)hc_schedule_step(&s->sessions.schedule, server_ms(s) * MS_NS, SESSIONS);
        }
    }
}

/* A renewal passes the read barrier first: the leader must have heard a majority recently. */
static bool holds_read_lease(struct server *s)
{
    uint64_t voters[CONFIGURATION_MAX];
    unsigned n = 0;
    for (unsigned i = 0; i < s->raft.configuration.n; i++) {
        if (s->raft.configuration.servers[i].role == RAFT_VOTER) {
            voters[n++] = s->raft.configuration.servers[i].id;
        }
    }
    const uint64_t heard_ms = followers_majority(&s->guard.followers, s->raft.current_term, s->id,
                                                 server_ms(s), voters, n);
    return server_leads(s) && !is_draining(s) && server_ms(s) < heard_ms + ELECTION_MS;
}

static void on_renewal(struct event *e, bool alive)
{
    struct request *request = container_of(e, struct request, event);
    struct server *s = e->server;
    struct client *client = &model.clients[request->command.key];
    const uint64_t session = request->command.value;
    const uint64_t valid_until = request->sent_at + TTL_MS * MS;
    char text[ID_SIZE];
    free(request);
    if (!alive || !holds_read_lease(s)) {
        return;
    }
    follow_sessions(s);
    if (hc_leases_renew(&s->sessions.leases, session_name(session, text), server_ms(s) * MS_NS) ==
        0) {
        w.renewed++;
        client->session = session;
        client->valid_until = valid_until > client->valid_until ? valid_until : client->valid_until;
    }
}

void sessions_init(struct server *s)
{
    struct server_sessions *own = &s->sessions;
    proposer_init(&own->proposer);
    hc_schedule_init(&own->schedule);
    hc_leases_init(&own->leases, &own->schedule, on_expired);
    own->leases.stalled_ns = stalled_ns;
}

void sessions_died(struct server *s)
{
    hc_leases_fini(&s->sessions.leases);
}

/* ---- clients and faults ---- */

static void on_client_beat(struct event *e, bool alive)
{
    (void)alive;
    if (w.healing) {
        free(e);
        return;
    }
    plan(e, NULL, between(20 * MS, 200 * MS), on_client_beat);
    const unsigned slot = (unsigned)below(SESSIONS);
    struct client *client = &model.clients[slot];
    const uint64_t session = model.latest.session[slot];
    struct server *s = w.servers[below(w.n_servers)];
    if (!s->up || s->paused_until > w.now || client->silent_until > w.now) {
        return;
    }
    if (session == 0 || one_in(4)) {
        const struct command command =
            kv_session_command(session == 0 ? SESSION_CREATE : LOCK_ACQUIRE, slot, session);
        (void)submit(s, &command, w.now); /* if the queue is full, the client tries again */
        return;
    }
    struct server *leader = known_leader(s);
    if (one_in(15)) {
        client->silent_until = w.now + between(TTL_MS * MS, TTL_MS * MS * 3);
    } else if (leader != NULL && leader->up && s->asleep_until <= w.now) {
        const struct command renewal = {.key = (uint8_t)slot, .value = session};
        send_request(leader, &renewal, w.now, on_renewal);
    }
}

/* Stalls a disk or a whole process, usually the leader's, for up to several TTLs. */
static void on_stall(struct event *e, bool alive)
{
    (void)alive;
    if (w.healing) {
        free(e);
        return;
    }
    const uint64_t length = between(SECOND, 15 * SECOND);
    plan(e, NULL, length + between(SECOND, 5 * SECOND), on_stall);
    struct server *s = leader_now();
    if (s == NULL || one_in(4)) {
        s = w.servers[below(w.n_servers)];
    }
    if (one_in(4) && s->asleep_until <= w.now) {
        trace(s, "is stopped for %" PRIu64 " ms", length / MS);
        s->asleep_until = w.now + length;
        s->paused_until = s->asleep_until;
        return;
    }
    trace(s, "has a stalled disk for %" PRIu64 " ms", length / MS);
    s->disk.stalled_since = w.now;
    s->disk.stalled_until = w.now + length;
}

void sessions_start(void)
{
    memset(&model, 0, sizeof model);
    plan(must(calloc(1, sizeof(struct event))), NULL, 0, on_checker_beat);
    plan(must(calloc(1, sizeof(struct event))), NULL, 0, on_client_beat);
    plan(must(calloc(1, sizeof(struct event))), NULL, between(2 * SECOND, 6 * SECOND), on_stall);
}
