/* Commands, from their arrival at any server to their answer. The leader joins them into log
 * entries, one entry at a time. Another server sends them to the leader. While there is no leader
 * they wait, up to hold_ms. propose_expire() runs before a command leaves `waiting` in either
 * direction, so a command that is too old or belongs to another term never does.
 *
 *     in ─► waiting ─┬─ leads ──► flight ─► library ─► state machine ─► sender
 *                    └─ follows ─► CALL_PROPOSE ─► leader's `waiting` ... ─► applied here ─► sender
 *
 * A command that was sent to the leader and not answered may have been applied. It is never sent
 * again, since a second try could undo what others wrote after the first: its sender gets
 * E_UNKNOWN. A command that the leader surely did not take goes on waiting. An answer is passed on
 * once this server's own store has applied the command, so that a client reads here what it wrote
 * here. */
#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/clock_boot.h"
#include "base/log/log.h"
#include "base/log/metrics.h"
#include "raft/core.h"
#include "registry/batch.h"
#include "registry/catalog/warmup.h"
#include "registry/disk/upgrade.h"
#include "registry/history/history.h"
#include "registry/machine/machine.h"

static_assert(PROPOSER_PERISHABLE_MAX_MS + REG_STALL_MS < CORE_CALL_MS,
              "the leader drops a forwarded command before its sender gives up");

enum {
    MS_NS = 1000000,
    RETRY_MS = 20,         /* and up to as much again: before asking a leader anew */
    GATHER_MS = 5,         /* commands wait for the call in flight, if calls return this quickly */
    APPLIED_WAIT_MS = 5000 /* a committed command is answered after this, applied here or not */
};

/* Commands that were sent to the leader together. */
struct forward {
    struct list link; /* propose.applied */
    struct repl *repl;
    struct list proposals;
    unsigned n;
    uint64_t index; /* Raft index after which they are applied */
    uint64_t number;
    uint64_t sent_ms;
    uint64_t until_ms;
};

static struct reg_proposal *propose_from_link(struct list *link)
{
    return container_of(link, struct reg_proposal, reply.link);
}

int propose_push(struct reg_proposer *self, struct reg_proposal *proposal)
{
    struct repl *repl = container_of(self, struct repl, proposer);
    if (proposal->cmd.len > REG_COMMAND_SIZE_MAX) {
        return E_TOOBIG;
    }
    proposal->submitted_ms = clock_mono_ms();
    return queue_push(&repl->propose.in, &proposal->reply.link);
}

uint64_t propose_backlog(struct reg_proposer *self)
{
    return atomic_load(&container_of(self, struct repl, proposer)->log_bytes);
}

static void propose_answer(struct reg_proposal *proposal, int status)
{
    proposal->status = status;
    /* The sender drains its queue before closing it. */
    (void)queue_push_reply(proposal->reply.to, &proposal->reply.link);
}

static void propose_answer_all(struct list *proposals, int status)
{
    struct list *link;
    while ((link = list_pop(proposals)) != NULL) {
        propose_answer(propose_from_link(link), status);
    }
}

/* ---- what waits ---- */

/* Move what came in to `waiting`, unless that holds enough for an entry already. So at most
 * queue_max proposals wait in the queue, and as many here. */
static void propose_dequeue(struct repl *repl)
{
    struct propose *propose = &repl->propose;
    if (propose->waiting.count >= REG_BATCH_COMMANDS_MAX) {
        return;
    }
    struct list taken;
    list_init(&taken);
    propose->waiting.count += queue_take(&propose->in, &taken);
    list_splice(&propose->waiting.waiting, &taken);
}

/* Refuses the stale proposals among those that the next entry or call would contain. Once a beat it
 * checks all that wait. */
static void propose_expire(struct repl *repl)
{
    struct propose *propose = &repl->propose;
    const bool leads = repl->running && raft_state(&repl->raft) == RAFT_LEADER;
    const struct proposer_state state = {
        .now_ms = core_now_ms(repl),
        .term = status_term(repl),
        .hold_ms = repl->options.hold_ms,
        .progress_ms = leads ? propose->flight.began_ns / MS_NS : 0,
        /* A command that is sent to a silent leader would have an unknown outcome. */
        .can_forward = core_leader(repl) != 0 &&
                       core_now_ms(repl) < repl->guard.last_leader_ms + 2 * repl->options.heartbeat_ms,
    };
    size_t n = REG_BATCH_COMMANDS_MAX;
    if (state.now_ms >= propose->scan_ms) {
        propose->scan_ms = state.now_ms + CORE_BEAT_MS;
        n = SIZE_MAX;
    }
    struct list stale;
    list_init(&stale);
    proposer_drop_stale(&propose->waiting, &state, n, &stale);
    propose_answer_all(&stale, E_NOTLEADER);
}

/* Queues a command that only this leader may append, and only in its current term. */
static void propose_in_term(struct repl *repl, struct reg_proposal *proposal)
{
    proposal->term = repl->raft.current_term;
    proposal->submitted_ms = core_now_ms(repl);
    proposer_add(&repl->propose.waiting, proposal);
}

void propose_refuse(struct repl *repl, int status)
{
    struct propose *propose = &repl->propose;
    do {
        propose_answer_all(&propose->waiting.waiting, status);
        propose->waiting.count = 0;
        propose_dequeue(repl);
    } while (propose->waiting.count > 0);
}

/* ---- leading: the entry in flight ---- */

/* The entry has been handed to the state machine, or was lost with the leadership. Another leader
 * may still commit a lost one, so its senders are told that nothing is known. core_step() runs
 * next, and sends the next entry. */
static void on_apply(struct raft_apply *req, int status, void *result)
{
    (void)result;
    struct repl *repl = req->data;
    struct flight *flight = &repl->propose.flight;
    flight->busy = false;
    metrics_observe_ns(repl->metrics.commit_time, clock_mono_ns() - flight->began_ns);
    if (status != 0) {
        log_debug(
            "raft",
            "Leadership lost before an entry was committed, its outcome is unknown: index=%" PRIu64
            " commands=%u",
            (uint64_t)flight->req.index, flight->batch.count);
        propose_answer_all(&flight->batch.proposals, E_UNKNOWN);
    }
    assert(list_empty(&flight->batch.proposals));
}

/* Join the oldest proposals into an entry and give it to the library. False: it takes none now. */
static bool propose_next_entry(struct repl *repl)
{
    struct propose *propose = &repl->propose;
    struct flight *flight = &propose->flight;
    assert(!flight->busy); /* L1, C1 */
    const uint8_t version = upgrade_entry_version(repl);
    if (upgrade_record(repl, version, NULL) != 0) {
        return false;
    }
    if (proposer_join(&propose->waiting, clock_wall_ns(), version, &flight->batch) != 0) {
        log_fatal("raft", "Out of memory for a log entry, exiting");
    }
    reg_batch_set_elapsed(flight->batch.entry,
                          passing_tell(&propose->passing, repl->raft.current_term,
                                       repl->guard.barrier.index, clock_boot_ns()));
    const struct raft_buffer buf = {flight->batch.entry, flight->batch.len};
    flight->busy = true;
    flight->began_ns = clock_mono_ns();
    flight->req.data = repl;
    int rc = raft_apply(&repl->raft, &flight->req, &buf, 1, on_apply);
    if (rc == 0) {
        propose->entries++;
        propose->commands += flight->batch.count;
        metrics_count(repl->metrics.apply, 1);
        metrics_count(repl->metrics.commands, flight->batch.count);
        return true;
    }
    flight->busy = false;
    free(flight->batch.entry);
    if (rc != RAFT_NOTLEADER) {
        log_fatal("raft", "Raft rejected a log entry, exiting: error=\"%s\"", raft_strerror(rc));
    }
    proposer_put_back(&propose->waiting, &flight->batch.proposals, flight->batch.count);
    return false;
}

struct list *propose_claim(void *arg, uint64_t index, unsigned *n)
{
    struct repl *repl = arg;
    assert(owner_is_here(&repl->owner));
    struct flight *flight = &repl->propose.flight;
    if (!flight->busy || flight->req.index != index) {
        return NULL;
    }
    *n = flight->batch.count;
    return &flight->batch.proposals;
}

static void on_sweep_proposed(struct reg_reply *reply)
{
    struct reg_proposal *proposal = container_of(reply, struct reg_proposal, reply);
    buf_fini(&proposal->cmd);
    container_of(proposal, struct propose, sweep)->sweep_busy = false;
}

/* A large deletion leaves rows, of which each entry takes some out. When no other entry comes the
 * leader makes one, and the next when that is applied. While an instance is warming up it makes one
 * each second, and otherwise each minute. It also makes one when an upgrade is finalized. */
static void propose_sweep(struct repl *repl)
{
    struct propose *propose = &repl->propose;
    struct buf cmd = BUF_INIT;
    if (propose->sweep_busy || propose->waiting.count > 0 ||
        (!reg_gc_due(repl->options.store, &cmd) && !reg_history_due(repl->options.store, &cmd) &&
         !reg_upgrade_due(repl->options.store, upgrade_entry_version(repl), &cmd) &&
         !reg_clock_tick_due(repl->options.store, &cmd) &&
         !reg_warmup_due(repl->options.store, clock_mono_ns() - propose->flight.began_ns, &cmd))) {
        return;
    }
    if (!buf_ok(&cmd)) {
        buf_fini(&cmd);
        return;
    }
    propose->sweep = (struct reg_proposal){
        .reply = {.to = &propose->remote, .done = on_sweep_proposed}, .cmd = cmd};
    list_init(&propose->sweep.reply.link);
    propose->sweep_busy = true;
    propose_in_term(repl, &propose->sweep);
}

static void on_election_reported(struct reg_reply *reply)
{
    struct reg_proposal *proposal = container_of(reply, struct reg_proposal, reply);
    struct propose *propose = container_of(proposal, struct propose, election_report);
    buf_fini(&proposal->cmd);
    /* The state machine ignores a repeated report, so an unknown outcome is retried too. */
    election_watch_done(&propose->elections, proposal->status != 0, clock_mono_ms());
}

/* Observes the leader, and queues the report of an election when it is due. */
static void propose_election_report(struct repl *repl)
{
    struct propose *propose = &repl->propose;
    struct buf cmd = BUF_INIT;
    if (!repl->running) {
        return;
    }
    const uint64_t now_ms = core_now_ms(repl);
    const uint8_t stored_rules = reg_feature_version(repl->options.store);
    const bool has_leader = core_leads(repl) || core_leader(repl) != 0;
    election_watch_step(&propose->elections, &repl->view, has_leader ? repl->raft.current_term : 0,
                        stored_rules == 0, now_ms);
    if (!election_watch_report(&propose->elections, now_ms, &cmd)) {
        return;
    }
    if (!buf_ok(&cmd)) {
        election_watch_done(&propose->elections, true, now_ms);
        buf_fini(&cmd);
        return;
    }
    propose->election_report = (struct reg_proposal){
        .reply = {.to = &propose->remote, .done = on_election_reported}, .cmd = cmd};
    list_init(&propose->election_report.reply.link);
    propose_in_term(repl, &propose->election_report);
}

static void propose_as_leader(struct repl *repl)
{
    struct propose *propose = &repl->propose;
    bool leaving = atomic_load(&repl->members.handover) == HANDOVER_WANTED ||
                   repl->members.draining || repl->members.transferring;
    if (propose->flight.busy || !repl->guard.ready || leaving || fsm_full(&repl->machine.fsm) ||
        repl->admission.overruled_since_ms != 0) {
        return;
    }
    /* After a restart, the store has the cluster feature version only when it has applied the log.
     * An earlier entry would lower the version for as long as another server is down. */
    if (!status_leads_with_store(repl)) {
        fsm_notify(&repl->machine.fsm, repl->guard.barrier.index);
        return;
    }
    passing_lead(&propose->passing, repl->raft.current_term, repl->guard.barrier.index,
                 clock_boot_ns());
    propose_sweep(repl);
    if (propose->waiting.count > 0) {
        (void)propose_next_entry(repl); /* what could not go waits */
    }
}

/* ---- following: commands go to the leader ---- */

static void forward_free(struct forward *forward)
{
    assert(list_empty(&forward->proposals));
    free(forward);
}

/* One result, as the leader's state machine gave it. False: malformed. A text that is too long is
 * cut, since it comes from another server. */
static bool forward_decode_result(struct rd *in, struct reg_proposal *proposal)
{
    struct reg_result *res = &proposal->result;
    *res = (struct reg_result){.payload = NULL};
    proposal->status = (int32_t)rd_u32(in);
    res->status = (int32_t)rd_u32(in);
    res->ok = rd_u8(in) != 0;
    res->changed = rd_u8(in) != 0;
    res->index = rd_u64(in);
    struct slice text = rd_bytes(in);
    struct slice payload = rd_bytes(in);
    size_t n = text.len < sizeof res->text ? text.len : sizeof res->text - 1;
    if (n > 0) {
        memcpy(res->text, text.p, n);
    }
    res->text[n] = '\0';
    if (payload.len > 0) {
        res->payload = malloc(payload.len);
        res->payload_len = res->payload == NULL ? 0 : payload.len;
        if (res->payload == NULL) {
            proposal->status = E_UNKNOWN; /* it is applied, but we cannot say what it gave */
        } else {
            memcpy(res->payload, payload.p, payload.len);
        }
    }
    return rd_ok(in) && proposal->status <= 0 && res->status <= 0;
}

/* Returns @proposals, which the leader has not taken, to the front of `waiting`. A command whose
 * ACLs it has not confirmed goes back to its sender instead. */
static void forward_put_back(struct propose *propose, struct list *proposals)
{
    size_t n = 0;
    for (struct list *at = proposals->next, *next; at != proposals; at = next) {
        next = at->next;
        if (propose_from_link(at)->acl_index == 0) {
            n++;
        } else {
            list_remove(at);
            propose_answer(propose_from_link(at), E_NOTLEADER);
        }
    }
    proposer_put_back(&propose->waiting, proposals, n);
}

/* The leader's answer. Commands that it refused go back to `waiting`; those with an unknown outcome
 * are answered; the others stay in @forward until they are applied here. */
static void forward_take_results(struct repl *repl, struct forward *forward, struct slice body)
{
    struct rd in = rd_of(body);
    struct list back;
    list_init(&back);
    forward->index = rd_u64(&in);
    struct list *at = forward->proposals.next;
    while (at != &forward->proposals) {
        struct reg_proposal *proposal = propose_from_link(at);
        at = at->next;
        bool good = forward_decode_result(&in, proposal);
        if (!good || proposal->status == E_UNKNOWN || proposal->status == E_CANCELED) {
            list_remove(&proposal->reply.link);
            free(proposal->result.payload);
            proposal->result.payload = NULL;
            propose_answer(proposal, E_UNKNOWN);
        } else if (proposal->status != 0) {
            list_remove(&proposal->reply.link);
            list_push(&back, &proposal->reply.link);
        }
    }
    forward_put_back(&repl->propose, &back);
}

static void forward_retry_later(struct repl *repl)
{
    repl->propose.retry_ms = core_now_ms(repl) + RETRY_MS + rng_below(&repl->rng, RETRY_MS);
}

static void on_forwarded(void *arg, int status, struct slice body)
{
    struct forward *forward = arg;
    struct repl *repl = forward->repl;
    repl->propose.forwards--;
    if (forward->number == repl->propose.calls) {
        repl->propose.gather_ms = 0;
    }
    repl->propose.leader_is_slow = core_now_ms(repl) >= forward->sent_ms + GATHER_MS;
    if (status == 0) {
        forward_take_results(repl, forward, body);
        forward->until_ms = core_now_ms(repl) + APPLIED_WAIT_MS;
    } else if (status == E_AGAIN) {
        forward_put_back(&repl->propose, &forward->proposals);
    } else if (status == E_CONN || status == E_NOTLEADER || status == E_FULL) {
        forward_put_back(&repl->propose, &forward->proposals);
        forward_retry_later(repl);
    } else {
        propose_answer_all(&forward->proposals, status == E_CANCELED ? E_CANCELED : E_UNKNOWN);
    }
    if (list_empty(&forward->proposals)) {
        forward_free(forward);
    } else {
        list_push(&repl->propose.applied, &forward->link);
    }
    core_step(repl);
}

/* Encode the oldest proposals as one CALL_PROPOSE, and move them to @out. Returns how many. */
static unsigned forward_encode(struct propose *propose, struct buf *body, struct list *out)
{
    unsigned n = 0;
    uint64_t acl_index = UINT64_MAX;
    size_t at = body->len;
    buf_put_u32(body, 0);
    while (n < REG_BATCH_COMMANDS_MAX && propose->waiting.count > 0) {
        struct reg_proposal *proposal = propose_from_link(propose->waiting.waiting.next);
        if (n > 0 && body->len + proposal->cmd.len > REG_BATCH_SIZE_MAX) {
            break;
        }
        (void)proposer_take(&propose->waiting);
        list_push(out, &proposal->reply.link);
        buf_put_bytes(body, buf_slice(&proposal->cmd));
        acl_index = proposal->acl_index != 0 ? MIN(acl_index, proposal->acl_index) : acl_index;
        n++;
    }
    if (acl_index != UINT64_MAX) {
        buf_put_u64(body, acl_index);
    }
    if (buf_ok(body)) { /* their number, which stands first */
        for (int i = 0; i < 4; i++) {
            body->p[at + (size_t)i] = (char)(n >> (8 * i));
        }
    }
    return n;
}

static void propose_to_leader(struct repl *repl, uint64_t leader)
{
    struct propose *propose = &repl->propose;
    struct buf body = BUF_INIT;
    struct forward *forward = calloc(1, sizeof *forward);
    if (forward == NULL) {
        return; /* they wait; the next step tries again */
    }
    list_init(&forward->link);
    list_init(&forward->proposals);
    forward->repl = repl;
    forward->n = forward_encode(propose, &body, &forward->proposals);
    if (!buf_ok(&body)) {
        proposer_put_back(&propose->waiting, &forward->proposals, forward->n);
        forward_free(forward);
    } else {
        propose->forwards++;
        forward->number = ++propose->calls;
        forward->sent_ms = core_now_ms(repl);
        /* Each call tends to become a log entry, which costs as much as many commands. */
        if (propose->waiting.count == 0 && !propose->leader_is_slow) {
            propose->gather_ms = forward->sent_ms + GATHER_MS;
        }
        metrics_count(repl->metrics.forwarded, forward->n);
        peers_call(repl->peers, leader, CALL_PROPOSE, buf_slice(&body), CORE_CALL_MS, on_forwarded,
                   forward);
    }
    buf_fini(&body);
}

/* Answer the commands that this server's own store has applied meanwhile. */
static void propose_answer_applied(struct repl *repl)
{
    uint64_t applied = fsm_committed(&repl->machine.fsm);
    uint64_t now = core_now_ms(repl);
    uint64_t next = UINT64_MAX;
    struct list *at = repl->propose.applied.next;
    while (at != &repl->propose.applied) {
        struct forward *forward = container_of(at, struct forward, link);
        at = at->next;
        if (forward->index <= applied || forward->until_ms <= now) {
            list_remove(&forward->link);
            propose_answer_all(&forward->proposals, 0);
            forward_free(forward);
        } else if (forward->index < next) {
            next = forward->index;
        }
    }
    if (next != UINT64_MAX) {
        fsm_notify(&repl->machine.fsm, next);
    }
}

/* ---- commands of other servers ---- */

struct remote_command {
    struct reg_proposal proposal;
    struct remote *of;
    bool refused; /* it never gets into the log; its result says why */
};

/* One call with commands; answered when all of them are. */
struct remote {
    struct repl *repl;
    struct peer_call *call;
    unsigned n;
    unsigned left;
    struct remote_command at[];
};

static void remote_answer(struct remote *remote)
{
    struct buf body = BUF_INIT;
    buf_put_u64(&body, fsm_committed(&remote->repl->machine.fsm));
    for (unsigned i = 0; i < remote->n; i++) {
        const struct reg_proposal *proposal = &remote->at[i].proposal;
        const struct reg_result *res = &proposal->result;
        bool done = proposal->status == 0;
        /* This server stops, and the command never got into its log: the other server may look for
         * another leader. */
        int status = proposal->status == E_CANCELED ? E_NOTLEADER : proposal->status;
        buf_put_u32(&body, (uint32_t)status);
        buf_put_u32(&body, done ? (uint32_t)res->status : 0);
        buf_put_u8(&body, done && res->ok);
        buf_put_u8(&body, done && res->changed);
        buf_put_u64(&body, done ? res->index : 0);
        buf_put_bytes(&body, done ? slice_str(res->text) : slice_of(NULL, 0));
        buf_put_bytes(&body, done ? slice_of(res->payload, res->payload_len) : slice_of(NULL, 0));
    }
    peers_answer(remote->call, buf_ok(&body) ? 0 : E_UNKNOWN, buf_slice(&body));
    buf_fini(&body);
}

static void remote_free(struct remote *remote)
{
    for (unsigned i = 0; i < remote->n; i++) {
        buf_fini(&remote->at[i].proposal.cmd);
        free(remote->at[i].proposal.result.payload);
    }
    free(remote);
}

static void on_remote(struct reg_reply *reply)
{
    struct reg_proposal *proposal = container_of(reply, struct reg_proposal, reply);
    struct remote *remote = container_of(proposal, struct remote_command, proposal)->of;
    if (--remote->left == 0) {
        remote_answer(remote);
        remote_free(remote);
    }
}

/* Take over the next command in @in. One that is refused never gets into the log, and its result
 * says why: the client of the other server hears of it, and the commands beside it go on. 0,
 * E_PROTO, E_FULL. */
static int remote_take(struct remote *remote,
                       struct remote_command *command,
                       struct rd *in,
                       uint64_t from)
{
    struct repl *repl = remote->repl;
    struct reg_proposal *proposal = &command->proposal;
    struct slice cmd = rd_bytes(in);
    command->of = remote;
    proposal->reply = (struct reg_reply){.to = &repl->propose.remote, .done = on_remote};
    list_init(&proposal->reply.link);
    if (!rd_ok(in)) {
        return E_PROTO;
    }
    int rc = vetting_command(repl, from, cmd, &proposal->result);
    if (rc == 0) {
        buf_add_slice(&proposal->cmd, cmd);
        return buf_ok(&proposal->cmd) ? 0 : E_FULL;
    }
    command->refused = true;
    remote->left--;
    return rc == E_FULL ? rc : 0;
}

/* Returns true if a follower at @index has the ACLs with which this leader would authorize. */
static bool remote_has_current_acls(struct repl *repl, uint64_t index)
{
    return status_leads_with_store(repl) && reg_acl_change_index(repl->options.store) <= index;
}

/* Returns NULL and sets @status if the call is malformed, if there is no memory, or (E_AGAIN) if
 * its ACLs are outdated. */
static struct remote *remote_new(struct repl *repl,
                                 struct peer_call *call,
                                 uint64_t from,
                                 struct slice body,
                                 int *status)
{
    struct rd in = rd_of(body);
    uint32_t n = rd_u32(&in);
    *status = E_PROTO;
    if (n == 0 || n > REG_BATCH_COMMANDS_MAX) {
        return NULL;
    }
    struct remote *remote = calloc(1, sizeof *remote + n * sizeof remote->at[0]);
    if (remote == NULL) {
        *status = E_FULL;
        return NULL;
    }
    *remote = (struct remote){.repl = repl, .call = call, .n = n, .left = n};
    *status = 0;
    for (uint32_t i = 0; i < n && *status == 0; i++) {
        *status = remote_take(remote, &remote->at[i], &in, from);
    }
    if (*status == 0 && rd_left(&in) == sizeof(uint64_t) &&
        !remote_has_current_acls(repl, rd_u64(&in))) {
        *status = E_AGAIN;
    }
    if (*status == 0 && !rd_done(&in)) {
        *status = E_PROTO;
    }
    if (*status != 0) {
        remote_free(remote);
        return NULL;
    }
    return remote;
}

void propose_call(struct repl *repl, struct peer_call *call, uint64_t from, struct slice body)
{
    struct propose *propose = &repl->propose;
    bool leads =
        repl->running && raft_state(&repl->raft) == RAFT_LEADER && !atomic_load(&repl->stopping);
    if (!leads || propose->waiting.count >= repl->options.queue_max) {
        peers_answer(call, leads ? E_FULL : E_NOTLEADER, slice_of(NULL, 0));
        return;
    }
    int status = 0;
    struct remote *remote = remote_new(repl, call, from, body, &status);
    if (remote == NULL) {
        if (status == E_PROTO) {
            vetting_refuse(repl, from, "the message is malformed");
        }
        peers_answer(call, status, slice_of(NULL, 0));
        return;
    }
    for (unsigned i = 0; i < remote->n; i++) {
        if (!remote->at[i].refused) {
            /* After a stall it goes back to its sender, which knows whether it is still valid. */
            atomic_store(&remote->at[i].proposal.perishable, true);
            propose_in_term(repl, &remote->at[i].proposal);
        }
    }
    if (remote->left == 0) {
        remote_answer(remote);
        remote_free(remote);
    }
    core_step(repl);
}

/* ---- life ---- */

void propose_step(struct repl *repl)
{
    struct propose *propose = &repl->propose;
    (void)reg_replies_run(&propose->remote); /* how many does not matter */
    propose_dequeue(repl);
    if (!list_empty(&propose->applied)) {
        propose_answer_applied(repl);
    }
    propose_election_report(repl);
    propose_expire(repl);
    if (repl->running && raft_state(&repl->raft) == RAFT_LEADER) {
        propose_as_leader(repl);
        return;
    }
    if (repl->running) {
        passing_listen(&propose->passing, raft_last_index(&repl->raft), clock_boot_ns());
    }
    if (core_retired(repl)) {
        propose_refuse(repl, E_NOTLEADER);
    }
    uint64_t leader = core_leader(repl);
    bool may = leader != 0 && core_now_ms(repl) >= MAX(propose->retry_ms, propose->gather_ms);
    while (may && propose->forwards < CORE_FORWARDS_MAX && propose->waiting.count > 0) {
        unsigned before = propose->forwards;
        propose_to_leader(repl, leader);
        may = propose->forwards > before;
        propose_dequeue(repl);
        propose_expire(repl);
    }
}

void propose_init(struct repl *repl)
{
    struct propose *propose = &repl->propose;
    queue_init(&propose->in, repl->options.queue_max, core_wake, repl);
    queue_init(&propose->remote, (size_t)-1, core_wake, repl);
    proposer_init(&propose->waiting);
    status_init(repl);
    repl->proposer.status = status_read;
    list_init(&propose->flight.batch.proposals);
    list_init(&propose->applied);
}

/* Nothing is under way any more: the library and the peers are closed. */
void propose_fini(struct repl *repl)
{
    struct propose *propose = &repl->propose;
    while (!list_empty(&propose->applied)) {
        struct forward *forward = container_of(list_pop(&propose->applied), struct forward, link);
        propose_answer_all(&forward->proposals, 0); /* the leader has committed them */
        forward_free(forward);
    }
    (void)reg_replies_run(&propose->remote);
    queue_fini(&propose->remote);
    queue_fini(&propose->in);
    status_fini(repl);
}
