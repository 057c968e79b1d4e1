/* The life of a server: the library behind the guard on io.c, with a state machine that applies at
 * once. Each life has its own memory, taken from the library's allocator hooks and dropped when the
 * life ends, wherever in its code the server was just then. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/net/wire.h"
#include "tests/sim/sim.h"

/* ---- memory ---- */

/* In front of each block, and as large as any alignment that malloc() gives. */
struct block {
    struct list link;
};

static void *block_add(void *p)
{
    struct block *b = must(p);
    if (w.running == NULL) {
        violated("the library takes memory for nobody");
    }
    list_push(&w.running->memory, &b->link);
    return b + 1;
}

static void *on_malloc(void *data, size_t size)
{
    (void)data;
    return block_add(malloc(sizeof(struct block) + size));
}

static void *on_calloc(void *data, size_t n, size_t size)
{
    (void)data;
    return block_add(calloc(1, sizeof(struct block) + n * size));
}

static void on_free(void *data, void *p)
{
    (void)data;
    if (p != NULL) {
        struct block *b = (struct block *)p - 1;
        list_remove(&b->link);
        free(b);
    }
}

static void *on_realloc(void *data, void *p, size_t size)
{
    if (p == NULL) {
        return on_malloc(data, size);
    }
    struct block *b = (struct block *)p - 1;
    list_remove(&b->link);
    return block_add(realloc(b, sizeof *b + size));
}

static void *on_aligned_alloc(void *data, size_t alignment, size_t size)
{
    (void)alignment; /* nothing here writes to a device */
    return on_malloc(data, size);
}

static void on_aligned_free(void *data, size_t alignment, void *p)
{
    (void)alignment;
    on_free(data, p);
}

void memory_init(void)
{
    static struct raft_heap heap = {NULL,       on_malloc,        on_free,        on_calloc,
                                    on_realloc, on_aligned_alloc, on_aligned_free};
    raft_heap_set(&heap);
}

void memory_drop(struct server *s)
{
    struct list *l;
    while ((l = list_pop(&s->memory)) != NULL) {
        free(container_of(l, struct block, link));
    }
}

/* ---- the state machine ---- */

static int on_apply(struct raft_fsm *fsm, const struct raft_buffer *buf, void **result)
{
    struct server *s = container_of(fsm, struct server, fsm);
    struct kv *kv = &s->disk.live;
    *result = NULL;
    raft_index index = raft_last_applied(&s->raft) + 1;
    raft_term term = entrymap_term(&s->entries, index);
    if (term == 0) {
        violated("applies %llu, whose term nobody knows", index);
    }
    if (index <= kv->applied) {
        return 0; /* it is in the store already */
    }
    const uint64_t previous_id = kv->last;
    kv_apply(kv, index, term, buf->base, buf->len);
    if (w.disasters) {
        disasters_check_apply(previous_id, kv);
    }
    check_state(kv, "applies");
    sessions_check(kv);
    return 0;
}

static int on_snapshot(struct raft_fsm *fsm, struct raft_buffer *bufs[], unsigned *n_bufs)
{
    struct server *s = container_of(fsm, struct server, fsm);
    bool allowed = without(RULE_ALL) || without(RULE_S7) || guard_may_snapshot(&s->guard);
    if (!allowed || s->disk.live.applied > raft_last_applied(&s->raft)) {
        return RAFT_BUSY;
    }
    const raft_index index = raft_last_applied(&s->raft);
    admit_set_base(s, s, index, raft_compat_term(&s->raft, index));
    *bufs = must(raft_malloc(sizeof **bufs));
    (*bufs)[0] = (struct raft_buffer){must(raft_malloc(8)), 8};
    memcpy((*bufs)[0].base, &s->disk.live.applied, 8);
    *n_bufs = 1;
    return 0;
}

static int on_restore(struct raft_fsm *fsm, struct raft_buffer *buf)
{
    struct server *s = container_of(fsm, struct server, fsm);
    struct disk *d = &s->disk;
    uint64_t token;
    memcpy(&token, buf->base, 8);
    raft_free(buf->base);
    if (token > d->live.applied) {
        if (token > d->fetched.applied) {
            violated("the log was cut at %llu, the store has %llu and a copy of %llu",
                     (raft_index)token, (raft_index)d->live.applied,
                     (raft_index)d->fetched.applied);
        }
        if (w.disasters) {
            disasters_check_successor(&d->live, &d->fetched);
        }
        d->live = d->fetched;
        check_state(&d->live, "restores");
        trace(s, "restores the state of %llu", (raft_index)d->live.applied);
    }
    if (d->fetched.applied > d->checkpoint.applied) {
        d->checkpoint = d->fetched; /* it was synced when it was fetched */
    }
    return 0;
}

/* ---- life and death ---- */

struct server *server_add(bool founder)
{
    struct server *s = must(calloc(1, sizeof *s));
    s->id = w.n_servers + 1;
    (void)snprintf(s->address, sizeof s->address, "s%llu:8300", s->id);
    s->founder = founder;
    s->skew_ppm = (int64_t)between(0, 100000) - 50000;
    list_init(&s->memory);
    disk_init(&s->disk);
    s->disk.latency = between(200, 4 * MS);
    w.servers[w.n_servers++] = s;
    return s;
}

unsigned server_place(const struct server *s)
{
    return (unsigned)s->id - 1;
}

uint64_t server_ms(const struct server *s)
{
    return w.now / MS * (uint64_t)(1000000 + s->skew_ppm) / 1000000;
}

bool server_leads(const struct server *s)
{
    return s->up && s->raft.state == RAFT_LEADER && (without(RULE_ALL) || s->guard.ready);
}

raft_index server_applied(const struct server *s)
{
    raft_index applied = s->raft.last_applied;
    return applied > s->disk.live.applied ? applied : s->disk.live.applied;
}

struct server *leader_now(void)
{
    struct server *best = NULL;
    for (unsigned i = 0; i < w.n_servers; i++) {
        struct server *s = w.servers[i];
        if (server_leads(s) && (best == NULL || s->raft.current_term > best->raft.current_term)) {
            best = s;
        }
    }
    return best;
}

void servers_show(void)
{
    for (unsigned i = 0; i < w.n_servers; i++) {
        const struct server *s = w.servers[i];
        trace(s,
              "%s state=%u term=%llu commit=%llu applied=%llu voted=%llu appends=%u putting=%d "
              "installing=%d ready=%d members=%u",
              s->gone ? "gone"
              : s->up ? "up"
                      : "down",
              s->raft.state, s->raft.current_term, s->raft.commit_index, s->raft.last_applied,
              s->raft.voted_for, s->guard.follower_appends, s->guard.putting, s->guard.installing,
              s->guard.ready, s->raft.configuration.n);
    }
}

void server_end(const char *why)
{
    if (w.running == NULL) {
        violated("nobody ends: %s", why);
    }
    trace(w.running, "ends: %s", why);
    longjmp(w.died, 1);
}

/* What log_fatal() is here, by the linker's --wrap: the end of this server, not of the process. */
void __wrap_log_fatal(const char *area, const char *fmt, ...)
    __attribute__((format(printf, 2, 3), noreturn));
void __wrap_log_fatal(const char *area, const char *fmt, ...)
{
    char text[256];
    va_list ap;
    (void)area;
    va_start(ap, fmt);
    (void)vsnprintf(text, sizeof text, fmt, ap);
    va_end(ap);
    server_end(text);
}

void server_die(struct server *s, bool power)
{
    trace(s, power ? "loses power" : "dies");
    w.crashes++;
    s->up = false;
    s->life++;
    s->start_at = w.now + between(20 * MS, 4 * SECOND);
    reads_died(s);
    sessions_died(s);
    disk_crash(s, power);
    net_server_died(server_place(s));
    entrymap_fini(&s->entries);
    memory_drop(s);
}

static uint64_t term_of(void *arg, uint64_t index)
{
    const struct server *s = arg;
    return entrymap_term(&s->entries, index);
}

/* After whatever happened inside of @s. */
static void settle(struct server *s)
{
    admit_check_leader(s);
    if (!without(RULE_ALL)) {
        guard_tell_commit(&s->guard, term_of, s);
    }
    if (w.sessions) {
        sessions_step(s);
    }
    clients_pump(s);
    reads_step(s);
    check_server(s);
}

void server_run(struct server *s, struct event *e)
{
    w.running = s;
    if (setjmp(w.died) == 0) {
        e->run(e, true);
        settle(s);
    } else {
        check_commits(s);
        server_die(s, fault(FAULT_POWER) && chance(50));
    }
    w.running = NULL;
}

/* All servers keep to the rules, unless one was taken away. */
static void on_refused(void *arg, uint64_t from, const char *why)
{
    (void)arg;
    if (w.without == 0 && !w.forked) {
        violated("the guard refuses a message of %" PRIu64 ": %s", from, why);
    }
}

static void on_stepped(void *arg)
{
    (void)arg; /* settle() follows every event */
}

struct tick {
    struct event event;
};

static void on_tick(struct event *e, bool alive)
{
    struct server *s = e->server;
    if (!alive) {
        free(container_of(e, struct tick, event));
        return;
    }
    plan(e, s, HEARTBEAT_MS * MS * 1000000 / (uint64_t)(1000000 + s->skew_ppm), on_tick);
    admit_tick(s);
    low_tick(s);
    member_tick(s);
}

static void bootstrap(struct server *s)
{
    struct raft_configuration c;
    raft_configuration_init(&c);
    for (unsigned i = 0; i < w.n_servers && w.servers[i]->founder; i++) {
        (void)raft_configuration_add(&c, w.servers[i]->id, w.servers[i]->address, RAFT_VOTER);
    }
    if (raft_bootstrap(&s->raft, &c) != 0) {
        violated("cannot bootstrap");
    }
    raft_configuration_close(&c);
}

static void begin(struct server *s)
{
    memset(&s->raft, 0, sizeof *s - offsetof(struct server, raft));
    s->known_cap = 0;
    s->up = true;
    s->asleep_until = 0;
    s->paused_until = 0;
    s->started_ms = server_ms(s);
    net_server_started(server_place(s));
    sessions_init(s);
    io_init(s);
    s->fsm = (struct raft_fsm){
        .version = 1, .apply = on_apply, .snapshot = on_snapshot, .restore = on_restore};
    reads_init(s);
    guard_init(&s->guard, &s->raft, &s->io, on_stepped, s);
    s->guard.refused = on_refused;
    struct raft_io *io = without(RULE_ALL) ? &s->io : &s->guard.io;
    if (raft_init(&s->raft, io, &s->fsm, s->id, s->address) != 0) {
        violated("raft_init: %s", raft_errmsg(&s->raft));
    }
    raft_set_election_timeout(&s->raft, ELECTION_MS);
    raft_set_heartbeat_timeout(&s->raft, HEARTBEAT_MS);
    raft_set_install_snapshot_timeout(&s->raft, 4000);
    raft_set_pre_vote(&s->raft, true);
    raft_set_snapshot_threshold(&s->raft, (unsigned)between(5, 60));
    raft_set_snapshot_trailing(&s->raft, (unsigned)between(1, 40));
    raft_set_max_catch_up_rounds(&s->raft, 100);
    raft_set_max_catch_up_round_duration(&s->raft, 50000);
    if (s->founder && s->disk.term == 0) {
        bootstrap(s);
    }
    if (raft_start(&s->raft) != 0) {
        violated("raft_start: %s", raft_errmsg(&s->raft));
    }
    s->seen_term = s->raft.current_term;
    s->seen_state = RAFT_FOLLOWER;
    unguard(s);
    if (!without(RULE_ALL)) {
        guard_step(&s->guard);
    }
}

void server_start(struct server *s)
{
    free(s->known);
    trace(s, "starts: term=%llu log=%llu+%zu snapshot=%llu state=%llu", s->disk.term,
          s->disk.log.first, s->disk.log.n, s->disk.snapshot.index,
          (raft_index)s->disk.live.applied);
    w.running = s;
    if (setjmp(w.died) == 0) {
        begin(s);
        struct tick *t = must(calloc(1, sizeof *t));
        plan(&t->event, s, below(HEARTBEAT_MS * MS), on_tick);
        settle(s);
    } else {
        server_die(s, false);
    }
    w.running = NULL;
}

void server_receive(struct server *s,
                    unsigned from,
                    enum packet_kind kind,
                    const char *bytes,
                    size_t len)
{
    if (kind == PACKET_STATUS) {
        member_status(s, from, bytes, len);
        return;
    }
    if (kind != PACKET_RAFT) {
        reads_packet(s, from, kind, bytes, len);
        return;
    }
    struct raft_message m;
    if (wire_message_decode(slice_of(bytes, len), &m) != 0) {
        violated("a message from s%u cannot be decoded", from + 1);
    }
    m.server_id = w.servers[from]->id;
    m.server_address = w.servers[from]->address;
    if (!admit_message(s, &m)) {
        return;
    }
    if (m.type == RAFT_IO_INSTALL_SNAPSHOT) {
        install_hold(s, &m);
    } else {
        low_recv(s, &m);
    }
}
