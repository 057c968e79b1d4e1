/* AGENT_CALL_PROPOSE: a batch of commands, which are vetted and proposed in their order.
 *
 * The batches of one agent run one at a time. Each batch first passes the read barrier, so that a
 * lagging follower does not accept a deleted token. A command can depend on an earlier one, as a
 * result depends on the registration of its check. If vetting does not accept a command while
 * others are in flight, the batch therefore waits for them and vets that command again.
 *
 * In the proposer's queue, a command does not outlast its connection, a stall or a change of the
 * leader. The agent may have moved to another server by then, and the command would undo its newer
 * ones. An agent that has stayed gets E_NOTLEADER, and sends its current state again. */
#include "cluster/server/listener_private.h"

#include "base/log/log.h"
#include "registry/machine/commands.h"

enum {
    /* All agents together leave room in the proposer's queue for the HTTP API. */
    PROPOSALS_IN_FLIGHT_MAX = 2048,
    AGENT_BYTES_MAX = 32 * 1024 * 1024,
    TOTAL_BYTES_MAX = 256 * 1024 * 1024,
    CAPACITY_INTERVAL_MS = 1000
};

struct proposed_command {
    struct proposal_batch *batch;
    struct agent_command received;
    struct reg_proposal proposal; /* also holds the result of a command that was not proposed */
    struct buf rejection_text;    /* can be longer than reg_result.text */
};

struct proposal_batch {
    struct pending_call *call;
    struct list throttled_link;
    struct buf body;
    size_t bytes;
    unsigned n_commands;
    unsigned n_started;
    unsigned n_in_flight;
    int failure; /* once it is set, the remaining commands fail with it */
    struct proposed_command commands[];
};

static void proposals_advance(struct proposal_batch *batch);

static const char *proposals_capacity_refusal(struct agent_listener *listener, struct slice command)
{
    const uint64_t now_ms = uv_now(&listener->thread.loop);
    if (now_ms >= listener->capacity_due_ms) {
        listener->capacity_due_ms = now_ms + CAPACITY_INTERVAL_MS;
        capacity_measure(&listener->capacity, listener->reader, listener->options.cluster,
                         atomic_load(&listener->state_max), atomic_load(&listener->live_max));
    }
    return capacity_admit_command(&listener->capacity, listener->reader, command);
}

/* Encodes the proposal of @command. Returns 0, or the reason for its rejection with @why. */
static int proposals_vet(struct proposed_command *command, struct errmsg *why)
{
    const struct pending_call *call = command->batch->call;
    const struct vet_context context = listener_vet_context(call->agent);
    struct buf *encoded = &command->proposal.cmd;
    buf_reset(encoded);
    const int rc = vet_command(&context, &command->received, encoded, why);
    if (rc != 0 || encoded->len == 0) {
        return rc;
    }
    const char *refusal = proposals_capacity_refusal(call->listener, buf_slice(encoded));
    return refusal == NULL ? 0 : err_set(why, E_NOSPACE, "%s", refusal);
}

static void proposals_reject(struct proposed_command *command, int code, const char *text)
{
    const struct pending_call *call = command->batch->call;
    command->proposal.result.status = code;
    buf_add_str(&command->rejection_text, text);
    if (code != E_NOTFOUND && listener_may_log(call->listener)) {
        log_warn("agent.listener", "Rejected a command of a client agent: node=%.*s reason=%s",
                 SLICE_ARGS(call->agent->hello.node.name), text);
    }
}

static void proposals_resume_throttled(struct agent_listener *listener)
{
    while (listener->proposals_in_flight < PROPOSALS_IN_FLIGHT_MAX &&
           !list_empty(&listener->throttled)) {
        struct list *link = list_pop(&listener->throttled);
        proposals_advance(container_of(link, struct proposal_batch, throttled_link));
    }
}

static void proposals_on_reply(struct reg_reply *reply)
{
    struct proposed_command *command = container_of(reply, struct proposed_command, proposal.reply);
    struct proposal_batch *batch = command->batch;
    struct agent_listener *listener = batch->call->listener;
    listener->proposals_in_flight--;
    batch->n_in_flight--;
    if (command->proposal.status != 0) {
        batch->failure = E_NOTLEADER;
    }
    if (batch->n_in_flight == 0 && batch->call->agent == NULL) {
        agent_call_free(batch->call);
    } else if (batch->n_in_flight == 0) {
        list_push(&listener->throttled, &batch->throttled_link);
    }
    proposals_resume_throttled(listener);
}

static void proposals_submit(struct proposed_command *command)
{
    struct proposal_batch *batch = command->batch;
    struct agent_listener *listener = batch->call->listener;
    struct reg_proposer *proposer = listener->options.proposer;
    command->proposal.reply =
        (struct reg_reply){.to = &listener->replies, .done = proposals_on_reply};
    list_init(&command->proposal.reply.link);
    command->proposal.term = reg_proposer_status(proposer).term;
    atomic_store(&command->proposal.perishable, true);
    const int rc =
        command->proposal.term == 0 ? E_NOTLEADER : proposer->propose(proposer, &command->proposal);
    if (rc == E_TOOBIG) {
        proposals_reject(command, E_INVAL, "The registration is too large");
    } else if (rc != 0) {
        command->proposal.status = batch->failure = rc;
    } else {
        batch->n_in_flight++;
        listener->proposals_in_flight++;
    }
}

/* Proposes or rejects @command. Returns false if it must wait for the commands in flight. */
static bool proposals_start(struct proposed_command *command)
{
    struct errmsg why;
    if (command->batch->failure != 0) {
        command->proposal.status = command->batch->failure;
        return true;
    }
    const int rc = proposals_vet(command, &why);
    if (rc == 0 && command->proposal.cmd.len > 0) {
        proposals_submit(command);
        return true;
    }
    if (command->batch->n_in_flight > 0) {
        return false;
    }
    if (rc == E_NOMEM) {
        command->proposal.status = command->batch->failure = E_FULL;
    } else if (rc != 0) {
        proposals_reject(command, rc, why.text);
    }
    return true;
}

static void proposals_encode_result(struct buf *out, const struct proposed_command *command)
{
    const struct reg_result *applied = &command->proposal.result;
    struct agent_result result = {.status = command->proposal.status};
    if (result.status == 0) {
        result.rejection = applied->status;
        result.ok = applied->ok;
        result.changed = applied->changed;
        result.index = applied->index;
    }
    if (result.rejection != 0) {
        result.text = command->rejection_text.len > 0 ? buf_slice(&command->rejection_text)
                                                      : slice_str(applied->text);
    }
    agent_result_encode(out, &result);
}

static void proposals_begin_first(struct agent_conn *agent)
{
    if (!list_empty(&agent->calls.proposals)) {
        struct pending_call *call =
            container_of(agent->calls.proposals.next, struct pending_call, queue_link);
        shared_barrier_wait(&agent->listener->default_barrier, &call->barrier);
    }
}

static void proposals_advance(struct proposal_batch *batch)
{
    struct pending_call *call = batch->call;
    struct agent_conn *agent = call->agent;
    if (agent->state != CONN_ADMITTED) {
        return;
    }
    while (batch->n_started < batch->n_commands &&
           proposals_start(&batch->commands[batch->n_started])) {
        batch->n_started++;
    }
    if (batch->n_in_flight > 0) {
        return;
    }
    for (unsigned i = 0; i < batch->n_commands; i++) {
        proposals_encode_result(&call->response, &batch->commands[i]);
    }
    agent_call_finish(call, 0);
    proposals_begin_first(agent);
}

static void proposals_on_barrier(struct barrier_waiter *waiter, int status)
{
    struct pending_call *call = container_of(waiter, struct pending_call, barrier);
    call->batch->failure = status;
    list_push(&call->listener->throttled, &call->batch->throttled_link);
    proposals_resume_throttled(call->listener);
}

/* Returns the number of commands in @body, or E_PROTO. */
static int proposals_count(struct slice body)
{
    struct agent_command command;
    int count = 0;
    for (struct rd in = rd_of(body); rd_left(&in) > 0; count++) {
        if (count == AGENT_COMMANDS_MAX || agent_command_decode(&in, &command) != 0) {
            return E_PROTO;
        }
    }
    return count;
}

/* Returns a batch with a copy of the @count commands in @body, or NULL without memory. */
static struct proposal_batch *proposals_new_batch(struct slice body, unsigned count)
{
    struct proposal_batch *batch = calloc(1, sizeof *batch + count * sizeof batch->commands[0]);
    if (batch == NULL) {
        return NULL;
    }
    buf_add_slice(&batch->body, body);
    if (!buf_ok(&batch->body)) {
        free(batch);
        return NULL;
    }
    list_init(&batch->throttled_link);
    batch->n_commands = count;
    struct rd in = rd_of(buf_slice(&batch->body));
    for (unsigned i = 0; i < count; i++) {
        batch->commands[i].batch = batch;
        (void)agent_command_decode(&in, &batch->commands[i].received); /* it was decoded before */
    }
    return batch;
}

int agent_proposals_add(struct pending_call *call, struct slice body)
{
    struct agent_listener *listener = call->listener;
    struct agent_calls *calls = &call->agent->calls;
    const int count = proposals_count(body);
    if (count < 0) {
        return count;
    }
    const size_t bytes = body.len + (size_t)count * sizeof(struct proposed_command);
    if (calls->bytes + bytes > AGENT_BYTES_MAX || listener->call_bytes + bytes > TOTAL_BYTES_MAX) {
        return E_FULL;
    }
    if (listener->decoded == NULL) {
        listener->decoded = reg_decoded_new();
    }
    call->batch = listener->decoded == NULL ? NULL : proposals_new_batch(body, (unsigned)count);
    if (call->batch == NULL) {
        return E_NOMEM;
    }
    call->batch->call = call;
    call->batch->bytes = bytes;
    calls->bytes += bytes;
    listener->call_bytes += bytes;
    call->barrier.done = proposals_on_barrier;
    const bool is_first = list_empty(&calls->proposals);
    list_push(&calls->proposals, &call->queue_link);
    if (is_first) {
        proposals_begin_first(call->agent);
    }
    return 0;
}

bool agent_proposals_withdraw(struct proposal_batch *batch)
{
    if (batch == NULL) {
        return false;
    }
    for (unsigned i = 0; i < batch->n_started; i++) {
        atomic_store(&batch->commands[i].proposal.is_withdrawn, true);
    }
    return batch->n_in_flight > 0;
}

void agent_proposals_free(struct pending_call *call)
{
    struct proposal_batch *batch = call->batch;
    if (batch == NULL) {
        return;
    }
    if (call->agent != NULL) {
        call->agent->calls.bytes -= batch->bytes;
    }
    call->listener->call_bytes -= batch->bytes;
    for (unsigned i = 0; i < batch->n_commands; i++) {
        buf_fini(&batch->commands[i].proposal.cmd);
        buf_fini(&batch->commands[i].rejection_text);
    }
    list_remove(&batch->throttled_link);
    listener_erase(&batch->body);
    free(batch);
}
