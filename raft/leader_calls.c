/* Carries calls to the leader and notifications from it (registry/leader_call.h). A notification is
 * a call that this module allocates, and whose response it discards. */
#include <stdlib.h>

#include "raft/core.h"

static void on_notification_done(struct reg_reply *reply)
{
    struct reg_leader_call *call = container_of(reply, struct reg_leader_call, reply);
    buf_fini(&call->request);
    buf_fini(&call->response);
    free(call);
}

/* Ends @call. A notification ends at once, because a stopping core may run no further replies. */
static void leader_calls_finish(struct reg_leader_call *call, int status)
{
    if (call->reply.done == on_notification_done) {
        on_notification_done(&call->reply);
    } else {
        reg_leader_call_respond(call, status);
    }
}

static int leader_calls_deliver(struct leader_calls *calls, struct reg_leader_call *call)
{
    pthread_mutex_lock(&calls->lock);
    const int rc =
        calls->handler == NULL ? E_NOTLEADER : queue_push(calls->handler->calls, &call->reply.link);
    pthread_mutex_unlock(&calls->lock);
    return rc;
}

/* For the calling server, E_CANCELED would mean that it is stopping itself. */
static int leader_calls_remote_status(int status)
{
    return status == E_CANCELED ? E_NOTLEADER : status;
}

static void on_leader_call_handled(struct reg_reply *reply)
{
    struct incoming_call *call = container_of(reply, struct incoming_call, op.reply);
    call->response = call->op.leader.response;
    call_respond(call, leader_calls_remote_status(call->op.leader.status));
}

int leader_calls_serve(struct repl *repl, struct incoming_call *call)
{
    if (!call_prepare_reply(repl, call, on_leader_call_handled)) {
        return E_FULL;
    }
    call->op.leader.request = call->request_copy; /* the handler only reads it */
    call->op.leader.from = call->from;
    const int rc = leader_calls_deliver(&repl->leader_calls, &call->op.leader);
    return rc == 0 ? CALL_DEFERRED : leader_calls_remote_status(rc);
}

static void on_leader_call_response(const struct outgoing_call *sent, int status, struct slice body)
{
    struct reg_leader_call *call = sent->arg;
    buf_add_slice(&call->response, body);
    leader_calls_finish(call, status);
}

void leader_calls_start(struct repl *repl, struct reg_reply *reply)
{
    struct reg_leader_call *call = container_of(reply, struct reg_leader_call, reply);
    int rc = 0;
    call->from = repl->options.id;
    if (call->to == 0) {
        call->to = core_leads(repl) ? repl->options.id : core_leader(repl);
    }
    if (atomic_load(&repl->stopping)) {
        rc = E_CANCELED;
    } else if (call->to == repl->options.id) {
        rc = leader_calls_deliver(&repl->leader_calls, call);
    } else if (call->to == 0 || repl->peers == NULL) {
        rc = E_NOTLEADER;
    } else {
        const struct outgoing_call sent = {
            .kind = CALL_MEMBERSHIP, .to = call->to, .done = on_leader_call_response, .arg = call};
        call_send(repl, sent, buf_slice(&call->request));
    }
    if (rc != 0) {
        leader_calls_finish(call, rc);
    }
}

void leader_calls_publish(struct repl *repl)
{
    struct leader_calls *calls = &repl->leader_calls;
    const uint64_t term = status_term(repl);
    /* While the store applies the first write of a term, it seems to be behind the barrier again.
     */
    const bool has_led = calls->leadership.leads && calls->leadership.term == term;
    const struct reg_leadership current = {
        .term = term, .leads = has_led ? core_leads(repl) : status_leads_with_store(repl)};
    if (current.term == calls->leadership.term && current.leads == calls->leadership.leads) {
        return;
    }
    pthread_mutex_lock(&calls->lock);
    calls->leadership = current;
    if (calls->handler != NULL) {
        calls->handler->leadership_changed(calls->handler->arg);
    }
    pthread_mutex_unlock(&calls->lock);
}

/* ---- The port ---- */

static int leader_calls_submit(struct reg_leader_calls *self, struct reg_leader_call *call)
{
    call->to = 0;
    struct repl *repl = container_of(self, struct repl, leader_calls.port);
    return calls_submit(repl, QUEUE_LEADER_CALLS, &call->reply);
}

static void leader_calls_notify(struct reg_leader_calls *self,
                                uint64_t server,
                                struct slice message)
{
    struct repl *repl = container_of(self, struct repl, leader_calls.port);
    struct reg_leader_call *call = calloc(1, sizeof *call);
    if (call == NULL) {
        return;
    }
    call->reply = (struct reg_reply){.to = &repl->propose.remote, .done = on_notification_done};
    call->to = server;
    buf_add_slice(&call->request, message);
    if (!buf_ok(&call->request) || calls_submit(repl, QUEUE_LEADER_CALLS, &call->reply) != 0) {
        on_notification_done(&call->reply);
    }
}

static struct reg_leadership leader_calls_leadership(struct reg_leader_calls *self)
{
    struct leader_calls *calls = container_of(self, struct leader_calls, port);
    pthread_mutex_lock(&calls->lock);
    const struct reg_leadership leadership = calls->leadership;
    pthread_mutex_unlock(&calls->lock);
    return leadership;
}

static void leader_calls_set_handler(struct reg_leader_calls *self,
                                     const struct reg_leader_handler *handler)
{
    struct leader_calls *calls = container_of(self, struct leader_calls, port);
    pthread_mutex_lock(&calls->lock);
    calls->handler = handler;
    pthread_mutex_unlock(&calls->lock);
}

void leader_calls_init(struct repl *repl)
{
    struct leader_calls *calls = &repl->leader_calls;
    calls->port = (struct reg_leader_calls){.submit = leader_calls_submit,
                                            .notify = leader_calls_notify,
                                            .leadership = leader_calls_leadership,
                                            .serve = leader_calls_set_handler};
    (void)pthread_mutex_init(&calls->lock, NULL); /* fails only for bad attributes */
}

struct reg_leader_calls *repl_leader_calls(struct repl *repl)
{
    return &repl->leader_calls.port;
}
