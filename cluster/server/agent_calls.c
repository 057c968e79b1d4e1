/* The calls of an admitted agent.
 *
 * A response follows all updates up to the store's current index. The agent's cache is therefore as
 * current as the read barrier requires, and includes the agent's own commands. */
#include "cluster/server/listener_private.h"

void agent_calls_init(struct agent_calls *calls)
{
    list_init(&calls->all);
    list_init(&calls->proposals);
    list_init(&calls->finished);
}

void agent_call_free(struct pending_call *call)
{
    agent_proposals_free(call);
    if (call->agent != NULL) {
        call->agent->calls.count--;
    }
    list_remove(&call->link);
    list_remove(&call->queue_link);
    list_remove(&call->barrier.link);
    buf_fini(&call->response);
    free(call);
}

static void agent_call_respond(struct pending_call *call)
{
    struct buf payload = BUF_INIT;
    const struct agent_response response = {
        .id = call->id, .status = call->status, .body = buf_slice(&call->response)};
    agent_response_encode(&payload, &response);
    payload.failed = payload.failed || !buf_ok(&call->response);
    agent_conn_send(call->agent, AGENT_RESPONSE, &payload);
    buf_fini(&payload);
    agent_call_free(call);
}

void agent_calls_resume(struct agent_conn *agent)
{
    if (list_empty(&agent->calls.finished) || agent->state != CONN_ADMITTED) {
        return;
    }
    if (!subscriber_flush(agent->subscriber)) {
        return;
    }
    struct list *head = &agent->calls.finished;
    for (struct list *link = head->next, *next; link != head; link = next) {
        next = link->next;
        agent_call_respond(container_of(link, struct pending_call, queue_link));
    }
}

void agent_call_finish(struct pending_call *call, int status)
{
    call->status = status;
    list_remove(&call->queue_link);
    list_push(&call->agent->calls.finished, &call->queue_link);
    agent_calls_resume(call->agent);
}

static void agent_call_on_barrier(struct barrier_waiter *waiter, int status)
{
    agent_call_finish(container_of(waiter, struct pending_call, barrier), status);
}

static int agent_call_read_barrier(struct pending_call *call, struct slice body)
{
    struct agent_listener *listener = call->listener;
    struct rd in = rd_of(body);
    const bool consistent = rd_u8(&in) != 0;
    if (!rd_ok(&in)) {
        return E_PROTO;
    }
    call->barrier.done = agent_call_on_barrier;
    shared_barrier_wait(consistent ? &listener->consistent_barrier : &listener->default_barrier,
                        &call->barrier);
    return 0;
}

void agent_calls_on_left(void *owner, int status)
{
    struct agent_conn *agent = owner;
    struct pending_call *call = agent->calls.leave;
    if (call != NULL) {
        agent->calls.leave = NULL;
        call->status = status;
        agent_call_respond(call);
    }
}

static int agent_call_leave(struct pending_call *call, struct slice body)
{
    struct agent_conn *agent = call->agent;
    struct rd in = rd_of(body);
    const uint8_t mode = rd_u8(&in);
    if (mode != AGENT_LEAVE_UNLESS_RESTARTED && mode != AGENT_LEAVE_NOW) {
        return E_PROTO;
    }
    if (agent->calls.leave != NULL) {
        return E_BUSY;
    }
    agent->calls.leave = call;
    member_leave(agent->member, (enum agent_leave)mode);
    return 0;
}

static int agent_call_coordinates(struct pending_call *call)
{
    struct agent_listener *listener = call->listener;
    const int rc = server_coordinates_survey(&listener->coordinates, &listener->view,
                                             call->agent->hello.node.name, &call->response);
    agent_call_finish(call, rc);
    return 0;
}

/* It passes no read barrier, because the agent repeats the call and only reports the results. */
static int agent_call_check_tokens(struct pending_call *call, struct slice body)
{
    const struct vet_context context = listener_vet_context(call->agent);
    struct rd in = rd_of(body);
    for (unsigned count = 0; rd_left(&in) > 0; count++) {
        const struct slice token = rd_bytes(&in);
        const struct slice service = rd_bytes(&in);
        if (!rd_ok(&in) || count == AGENT_COMMANDS_MAX) {
            buf_reset(&call->response);
            return E_PROTO;
        }
        struct errmsg why;
        const int rc = vet_token(&context, token, service, &why);
        const struct agent_result denial = {.rejection = rc,
                                            .text = slice_str(rc != 0 ? why.text : "")};
        agent_result_encode(&call->response,
                            rc == E_DENIED ? &denial : &(struct agent_result){.status = rc});
    }
    agent_call_finish(call, 0);
    return 0;
}

/* Returns 0 if the response follows later, and otherwise its status. */
static int agent_call_start(struct pending_call *call, const struct agent_call *request)
{
    switch (request->kind) {
        case AGENT_CALL_READ_BARRIER:
            return agent_call_read_barrier(call, request->body);
        case AGENT_CALL_PROPOSE:
            return agent_proposals_add(call, request->body);
        case AGENT_CALL_LEAVE:
            return agent_call_leave(call, request->body);
        case AGENT_CALL_COORDINATES:
            return agent_call_coordinates(call);
        case AGENT_CALL_CHECK_TOKENS:
            return agent_call_check_tokens(call, request->body);
        default:
            return E_UNSUPPORTED;
    }
}

void agent_calls_on_frame(struct agent_conn *agent, struct slice payload)
{
    struct agent_call request;
    if (agent_call_decode(payload, &request) != 0) {
        agent_conn_refuse(agent, AGENT_REFUSED_OTHER, "the agent's call is malformed");
        return;
    }
    if (agent->calls.count == AGENT_CALLS_MAX) {
        agent_conn_refuse(agent, AGENT_REFUSED_OTHER, "the agent has more than %d calls in flight",
                          AGENT_CALLS_MAX);
        return;
    }
    struct pending_call *call = malloc(sizeof *call);
    if (call == NULL) {
        agent_conn_refuse(agent, AGENT_REFUSED_BUSY, "the server is out of memory");
        return;
    }
    *call = (struct pending_call){.listener = agent->listener, .agent = agent, .id = request.id};
    list_init(&call->queue_link);
    list_init(&call->barrier.link);
    list_push(&agent->calls.all, &call->link);
    agent->calls.count++;
    const int rc = agent_call_start(call, &request);
    if (rc != 0) {
        call->status = rc;
        agent_call_respond(call);
    }
}

void agent_calls_cancel(struct agent_conn *agent)
{
    struct list *head = &agent->calls.all;
    for (struct list *link = head->next, *next; link != head; link = next) {
        struct pending_call *call = container_of(link, struct pending_call, link);
        next = link->next;
        list_remove(link);
        call->agent = NULL;
        list_remove(&call->queue_link);
        if (!agent_proposals_withdraw(call->batch)) {
            agent_call_free(call);
        }
    }
}
