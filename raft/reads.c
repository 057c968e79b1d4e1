/* The read barrier: for reads that must not be stale. The store of any server may answer such a
 * read once it holds everything that was committed when the read came. So the question is up to
 * which entry that is.
 *
 * The leader knows it for default reads as long as a majority has answered it lately (the lease).
 * For consistent reads it asks a majority whether it still leads (a round, readindex.h). Another
 * server asks the leader, which answers with the index; reads that come meanwhile share the next
 * question.
 *
 * The leader's store is no exception: it can apply a committed entry later than a follower's store.
 * A read at the leader skips the barrier only while its store has every committed entry. */
#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "raft/core.h"

/* The lease ends 0.8 election timeouts after a majority was heard, which is before another server
 * could have won an election. */
enum { LEASE_TENTHS = 8, RETRY_MS = 20 };
/* The election of a voter with newer data can fail for ever, for example in a partial partition. */
enum { NEWER_LEADER_WAIT_MS = 30000 };

struct read_wait {
    struct list link;
    struct readindex_wait round;
    struct repl *repl;
    struct reg_read_barrier_req *request; /* one of these two: ours ... */
    struct incoming_call *call;           /* ... or another server's */
    bool consistent;
    uint64_t index;
    uint64_t until_ms;
};

/* One question to the leader, for all these. */
struct read_ask {
    struct list waits;
    bool consistent;
};

bool reads_has_lease(struct repl *repl)
{
    return atomic_load_explicit(&repl->reads.sole, memory_order_acquire) ||
           clock_mono_ms() < atomic_load_explicit(&repl->reads.lease_ms, memory_order_acquire);
}

/* An entry is pushed to the state machine before another server learns that it is committed
 * (guard_send()). If any server has shown it, fsm_is_behind() is true or this store has it. */
bool reads_open(struct reg_read_barrier *self, bool consistent)
{
    struct repl *repl = container_of(self, struct repl, read_barrier);
    if (atomic_load_explicit(&repl->reads.standalone, memory_order_acquire)) {
        return true;
    }
    const bool leads = consistent ? atomic_load_explicit(&repl->reads.sole, memory_order_acquire)
                                  : reads_has_lease(repl);
    return leads && !fsm_is_behind(&repl->machine.fsm);
}

bool reads_filled(struct reg_read_barrier *self)
{
    struct repl *repl = container_of(self, struct repl, read_barrier);
    return atomic_load_explicit(&repl->reads.filled, memory_order_acquire);
}

int reads_submit(struct reg_read_barrier *self, struct reg_read_barrier_req *req)
{
    struct repl *repl = container_of(self, struct repl, read_barrier);
    return queue_push(&repl->reads.in, &req->reply.link);
}

static void reads_finish(struct read_wait *wait, int status)
{
    wait->repl->reads.count--;
    if (wait->request != NULL) {
        wait->request->status = status;
        calls_reply(&wait->request->reply);
    } else {
        buf_put_u64(&wait->call->response, wait->index);
        call_respond(wait->call, status);
    }
    free(wait);
}

static void reads_finish_all(struct list *waits, int status)
{
    struct list *link;
    while ((link = list_pop(waits)) != NULL) {
        reads_finish(container_of(link, struct read_wait, link), status);
    }
}

/* The store holds everything up to this entry. It counts entries without a command, too: the
 * barrier of a new leader raises the index that reads wait for, and no command may follow it for a
 * long time. */
static uint64_t reads_applied_index(struct repl *repl)
{
    return fsm_reached(&repl->machine.fsm, repl->raft.last_applied);
}

/* What @wait must see ends at @index. A read of this server is answered when that is applied here;
 * another server gets the index at once, and waits by itself. */
static void reads_answer_at(struct read_wait *wait, uint64_t index)
{
    wait->index = index;
    if (wait->call != NULL || reads_applied_index(wait->repl) >= index) {
        reads_finish(wait, 0);
        return;
    }
    list_push(&wait->repl->reads.applied, &wait->link);
    fsm_notify(&wait->repl->machine.fsm, index);
}

/* ---- leading ---- */

static struct readindex_state reads_round_state(struct repl *repl, uint64_t voters[FOLLOWERS_MAX])
{
    return (struct readindex_state){
        .leading = core_leads(repl),
        .self = repl->raft.id,
        .term = repl->raft.current_term,
        .commit_index = repl->raft.commit_index,
        .now_ms = core_now_ms(repl),
        .retry_ms = repl->options.heartbeat_ms,
        .voters = voters,
        .n_voters = core_voters(repl, voters),
    };
}

static void on_round(struct readindex_wait *round, int status, uint64_t index)
{
    struct read_wait *wait = container_of(round, struct read_wait, round);
    if (status == 0) {
        reads_answer_at(wait, index);
    } else if (wait->call != NULL || wait->until_ms <= core_now_ms(wait->repl)) {
        reads_finish(wait, status);
    } else { /* another server may lead now: reads_step() looks for it */
        list_push(&wait->repl->reads.waiting, &wait->link);
    }
}

static void on_term(const struct outgoing_call *call, int status, struct slice body)
{
    struct repl *repl = call->repl;
    struct rd in = rd_of(body);
    uint64_t term = rd_u64(&in);
    uint64_t seq = call->tag;
    if (status == 0 && rd_done(&in) && !repl->closed) {
        uint64_t voters[FOLLOWERS_MAX];
        struct readindex_state state = reads_round_state(repl, voters);
        if (readindex_answer(&repl->reads.rounds, &state, call->to, seq, term)) {
            log_debug("raft", "A quorum confirmed the read barrier: round=%" PRIu64, seq);
        }
    }
}

/* readindex.h: ask. */
static void reads_ask_terms(void *arg, uint64_t seq, uint64_t term)
{
    (void)term; /* the answer is compared with it */
    struct repl *repl = arg;
    uint64_t voters[FOLLOWERS_MAX];
    unsigned n = core_voters(repl, voters);
    log_debug("raft", "Sending a read barrier to the voters: round=%" PRIu64 " voters=%u", seq, n);
    for (unsigned i = 0; repl->peers != NULL && i < n; i++) {
        if (voters[i] != repl->raft.id) {
            const struct outgoing_call call = {
                .kind = CALL_TERM, .to = voters[i], .done = on_term, .tag = seq};
            call_send(repl, call, slice_of(NULL, 0));
        }
    }
}

int reads_serve_term(struct repl *repl, struct incoming_call *call)
{
    buf_put_u64(&call->response, repl->raft.current_term);
    return repl->running ? 0 : E_NOTLEADER;
}

static void reads_renew_lease(struct repl *repl)
{
    uint64_t voters[FOLLOWERS_MAX];
    bool leads = status_leads_with_store(repl) && !repl->members.transferring;
    uint64_t until = 0;
    if (leads) {
        unsigned n = core_voters(repl, voters);
        uint64_t heard = followers_majority(&repl->guard.followers, repl->raft.current_term,
                                            repl->raft.id, core_now_ms(repl), voters, n);
        /* A response that waited through a stall does not show that its sender still follows. */
        if (heard != 0 && !stall_is_draining(&repl->status.stalls, heard)) {
            until = heard + repl->options.election_ms * LEASE_TENTHS / 10;
        }
    }
    atomic_store_explicit(&repl->reads.lease_ms, until, memory_order_release);
    const bool sole = leads && core_sole_voter(repl);
    atomic_store_explicit(&repl->reads.sole, sole, memory_order_release);
    /* A server that has just been removed may be ahead until the store has caught up once. */
    const bool standalone =
        sole && repl->raft.configuration.n == 1 &&
        (atomic_load(&repl->reads.standalone) || !fsm_is_behind(&repl->machine.fsm));
    atomic_store_explicit(&repl->reads.standalone, standalone, memory_order_release);
}

/* A server that has just started, or was away, has caught up once it has applied what the leader
 * had committed when it was first heard. Without a leader an old state is better than none, unless
 * a voter with newer data is about to be elected. */
static void reads_track_filled(struct repl *repl)
{
    struct reads *reads = &repl->reads;
    uint64_t leader = core_leader(repl);
    const struct peer *peer = leader == 0 ? NULL : peers_find(repl->peers, leader);
    const struct admission *admission = &repl->admission;
    if (admission->overruled_since_ms != 0 ||
        (admission->has_conflict && admission->quorum_ms == 0)) {
        atomic_store_explicit(&reads->filled, false, memory_order_release);
        return;
    }
    if (atomic_load_explicit(&reads->filled, memory_order_relaxed)) {
        return;
    }
    if (reads->fill_index == 0 && peer != NULL && peer->has_status &&
        peer->status.leader == leader) {
        reads->fill_index = peer->status.commit_index;
    }
    bool caught_up = reads->fill_index != 0 && reads_applied_index(repl) >= reads->fill_index;
    /* A new leader's store can lack entries of earlier terms, for example after a crash. */
    const bool cannot_commit =
        leader == 0 || (core_leads(repl) && repl->raft.commit_index < repl->guard.barrier.index);
    const uint64_t now_ms = core_now_ms(repl);
    const bool alone =
        cannot_commit && reads->old_ms != 0 && now_ms >= reads->old_ms &&
        (now_ms >= reads->old_ms + NEWER_LEADER_WAIT_MS || !voting_expects_newer_leader(repl));
    if (status_leads_with_store(repl) || caught_up || alone) {
        atomic_store_explicit(&reads->filled, true, memory_order_release);
    }
}

static void reads_serve_as_leader(struct repl *repl, struct read_wait *wait)
{
    if (!wait->consistent && reads_has_lease(repl)) {
        reads_answer_at(wait, repl->raft.commit_index);
        return;
    }
    uint64_t voters[FOLLOWERS_MAX];
    struct readindex_state state = reads_round_state(repl, voters);
    wait->round.done = on_round;
    readindex_add(&repl->reads.rounds, &state, &wait->round);
}

/* ---- following ---- */

static void on_leader_answered(const struct outgoing_call *call, int status, struct slice body)
{
    struct read_ask *ask = call->arg;
    struct repl *repl = call->repl;
    struct rd in = rd_of(body);
    uint64_t index = rd_u64(&in);
    repl->reads.asking[ask->consistent] = false;
    log_debug("raft",
              "The leader responded to a read barrier: consistent=%d index=%" PRIu64
              " error=\"%s\"",
              ask->consistent, index, status == 0 ? "" : err_text(status));
    if (status == 0 && rd_done(&in)) {
        struct list *link;
        while ((link = list_pop(&ask->waits)) != NULL) {
            reads_answer_at(container_of(link, struct read_wait, link), index);
        }
    } else { /* asking twice does no harm */
        list_splice(&repl->reads.waiting, &ask->waits);
        repl->reads.retry_ms = core_now_ms(repl) + RETRY_MS + rng_below(&repl->rng, RETRY_MS);
    }
    free(ask);
    core_step(repl);
}

/* Ask once for all waiting reads of one level, default or consistent. */
static void reads_ask_leader(struct repl *repl, uint64_t leader, bool consistent)
{
    struct read_ask *ask = malloc(sizeof *ask);
    if (ask == NULL) {
        return; /* they wait */
    }
    *ask = (struct read_ask){.consistent = consistent};
    list_init(&ask->waits);
    struct list *at = repl->reads.waiting.next;
    while (at != &repl->reads.waiting) {
        struct read_wait *wait = container_of(at, struct read_wait, link);
        at = at->next;
        if (wait->consistent == consistent) {
            list_remove(&wait->link);
            list_push(&ask->waits, &wait->link);
        }
    }
    if (list_empty(&ask->waits)) {
        free(ask);
        return;
    }
    repl->reads.asking[consistent] = true;
    log_debug("raft", "Requesting a read barrier from the leader: id=%" PRIu64 " consistent=%d",
              leader, consistent);
    char level = consistent ? 1 : 0;
    const struct outgoing_call call = {
        .kind = CALL_READ, .to = leader, .done = on_leader_answered, .arg = ask};
    call_send(repl, call, slice_of(&level, 1));
}

/* ---- both ---- */

/* A read has come: of this server (@request) or of another one (@call). */
static void reads_add(struct repl *repl,
                      struct reg_read_barrier_req *request,
                      struct incoming_call *call,
                      bool consistent)
{
    struct read_wait *wait =
        repl->reads.count < CORE_READ_BARRIERS_MAX ? calloc(1, sizeof *wait) : NULL;
    if (wait == NULL && request != NULL) {
        request->status = E_NOTLEADER;
        calls_reply(&request->reply);
        return;
    }
    if (wait == NULL) {
        call_respond(call, E_FULL);
        return;
    }
    repl->reads.count++;
    *wait = (struct read_wait){.repl = repl,
                               .request = request,
                               .call = call,
                               .consistent = consistent,
                               .until_ms = core_now_ms(repl) + repl->options.hold_ms};
    list_init(&wait->link);
    list_init(&wait->round.link);
    list_push(&repl->reads.waiting, &wait->link);
}

int reads_serve(struct repl *repl, struct incoming_call *call)
{
    if (call->request.len != 1 || !core_leads(repl)) {
        return call->request.len != 1 ? E_PROTO : E_NOTLEADER;
    }
    reads_add(repl, NULL, call, call->request.p[0] != 0);
    core_step(repl);
    return CALL_DEFERRED;
}

static void reads_dequeue(struct repl *repl)
{
    struct list taken;
    struct list *link;
    list_init(&taken);
    (void)queue_take(&repl->reads.in, &taken); /* how many does not matter */
    while ((link = list_pop(&taken)) != NULL) {
        struct reg_reply *reply = container_of(link, struct reg_reply, link);
        struct reg_read_barrier_req *request =
            container_of(reply, struct reg_read_barrier_req, reply);
        reads_add(repl, request, NULL, request->consistent);
    }
}

static void reads_answer_applied(struct repl *repl)
{
    uint64_t applied = reads_applied_index(repl);
    uint64_t now = core_now_ms(repl);
    uint64_t next = UINT64_MAX;
    struct list *at = repl->reads.applied.next;
    while (at != &repl->reads.applied) {
        struct read_wait *wait = container_of(at, struct read_wait, link);
        at = at->next;
        if (wait->index <= applied || wait->until_ms <= now) {
            list_remove(&wait->link);
            reads_finish(wait, wait->index <= applied ? 0 : E_NOTLEADER);
        } else if (wait->index < next) {
            next = wait->index;
        }
    }
    if (next != UINT64_MAX) {
        fsm_notify(&repl->machine.fsm, next);
    }
}

static void reads_expire(struct repl *repl)
{
    uint64_t now = core_now_ms(repl);
    struct list *at = repl->reads.waiting.next;
    while (at != &repl->reads.waiting) {
        struct read_wait *wait = container_of(at, struct read_wait, link);
        at = at->next;
        if (wait->until_ms <= now || wait->call != NULL || core_retired(repl)) {
            list_remove(&wait->link);
            reads_finish(wait, E_NOTLEADER);
        }
    }
}

void reads_step(struct repl *repl)
{
    uint64_t voters[FOLLOWERS_MAX];
    reads_renew_lease(repl);
    reads_track_filled(repl);
    freshness_step(repl);
    reads_dequeue(repl);
    reads_answer_applied(repl);
    if (core_leads(repl)) {
        struct list now;
        list_init(&now);
        list_splice(&now, &repl->reads.waiting);
        struct list *link;
        while ((link = list_pop(&now)) != NULL) {
            reads_serve_as_leader(repl, container_of(link, struct read_wait, link));
        }
    }
    struct readindex_state state = reads_round_state(repl, voters);
    readindex_tick(&repl->reads.rounds, &state);
    uint64_t leader = core_leader(repl);
    for (int level = 0; leader != 0 && state.now_ms >= repl->reads.retry_ms && level < 2; level++) {
        if (!repl->reads.asking[level]) {
            reads_ask_leader(repl, leader, level == 1);
        }
    }
    if (!core_leads(repl)) {
        reads_expire(repl);
    }
}

void reads_refuse(struct repl *repl, int status)
{
    reads_dequeue(repl);
    reads_finish_all(&repl->reads.waiting, status);
    reads_finish_all(&repl->reads.applied, status);
}

void reads_init(struct repl *repl)
{
    struct reads *reads = &repl->reads;
    queue_init(&reads->in, CORE_READ_BARRIERS_MAX, core_wake, repl);
    list_init(&reads->waiting);
    list_init(&reads->applied);
    readindex_init(&reads->rounds, reads_ask_terms, repl);
    atomic_init(&reads->lease_ms, 0);
    atomic_init(&reads->sole, false);
    atomic_init(&reads->standalone, false);
    atomic_init(&reads->filled, false);
}

void reads_fini(struct repl *repl)
{
    uint64_t none[1] = {0};
    const struct readindex_state ended = {.leading = false, .voters = none};
    readindex_tick(&repl->reads.rounds, &ended); /* gives up what a round had */
    reads_refuse(repl, E_CANCELED);
    assert(repl->reads.count == 0);
    queue_fini(&repl->reads.in);
}
