/* Carries probe queries to other servers and their responses back (registry/remote_probe.h). A
 * query is sent once. If it fails, healthcheck/ decides whether to send it again.
 *
 * A probe call stays open until its probe ends, which can take the whole timeout of a check. Probe
 * calls may therefore use only half of the calls to a server. The other half stays available for
 * writes, reads and heartbeats. */
#include "raft/core.h"

enum { SERVER_CALLS_MAX = PEERS_CALLS_MAX / 2 };

/* ---- Queries to other servers ---- */

static int remote_probe_submit(struct reg_remote_prober *self, struct reg_remote_probe *req)
{
    struct repl *repl = container_of(self, struct repl, remote_probes.prober);
    return calls_submit(repl, QUEUE_PROBES, &req->reply);
}

static void remote_probe_close(struct reg_remote_prober *self)
{
    struct repl *repl = container_of(self, struct repl, remote_probes.prober);
    queue_close(&repl->calls.queues[QUEUE_PROBES]);
    atomic_store(&repl->remote_probes.closed, true);
    core_wake(repl);
}

static bool remote_probe_is_closed(struct repl *repl)
{
    return atomic_load(&repl->remote_probes.closed) || atomic_load(&repl->stopping);
}

static void on_probe_response(const struct outgoing_call *call, int status, struct slice body)
{
    struct reg_remote_probe *req = call->arg; /* NULL: it was canceled */
    call->repl->remote_probes.loads[call->tag].n_calls--;
    if (req != NULL) {
        buf_add_slice(&req->response, body);
        reg_remote_probe_reply(req, buf_ok(&req->response) ? status : E_NOMEM);
    }
}

/* Returns the call counter of a server, or NULL if the server accepts no further probe call. */
static struct remote_load *load_of(struct remote_probes *probes, uint64_t raft_id)
{
    struct remote_load *unused = NULL;
    for (struct remote_load *load = probes->loads; load < probes->loads + PEERS_MAX; load++) {
        if (load->n_calls == 0) {
            unused = load;
        } else if (load->raft_id == raft_id) {
            return load->n_calls < SERVER_CALLS_MAX ? load : NULL;
        }
    }
    if (unused != NULL) {
        unused->raft_id = raft_id;
    }
    return unused;
}

void remote_probe_start(struct repl *repl, struct reg_reply *reply)
{
    struct remote_probes *probes = &repl->remote_probes;
    struct reg_remote_probe *req = container_of(reply, struct reg_remote_probe, reply);
    if (remote_probe_is_closed(repl)) {
        reg_remote_probe_reply(req, E_CANCELED);
        return;
    }
    const uint64_t raft_id = relay_find(repl, req->server);
    struct remote_load *load = raft_id == 0 ? NULL : load_of(probes, raft_id);
    if (load == NULL) {
        reg_remote_probe_reply(req, raft_id == 0 ? E_CONN : E_FULL);
        return;
    }
    const struct outgoing_call call = {.kind = CALL_PROBE,
                                       .to = raft_id,
                                       .timeout_ms = req->timeout_ms,
                                       .done = on_probe_response,
                                       .arg = req,
                                       .tag = (uint64_t)(load - probes->loads)};
    load->n_calls++;
    list_push(&probes->calls, &call_send(repl, call, req->query)->link);
}

void remote_probe_step(struct repl *repl)
{
    struct list *link;
    while (remote_probe_is_closed(repl) && (link = list_pop(&repl->remote_probes.calls)) != NULL) {
        struct outgoing_call *call = container_of(link, struct outgoing_call, link);
        reg_remote_probe_reply(call->arg, E_CANCELED);
        call->arg = NULL;
    }
}

/* ---- Queries from other servers ---- */

static void on_probed(struct reg_reply *reply)
{
    struct incoming_call *call = container_of(reply, struct incoming_call, op.reply);
    call->response = call->op.probe.response;
    call_respond(call, call->op.probe.code);
}

int remote_probe_serve(struct repl *repl, struct incoming_call *call)
{
    struct reg_remote_prober *local = atomic_load(&repl->remote_probes.local);
    if (local == NULL || !call_prepare_reply(repl, call, on_probed)) {
        return E_FULL;
    }
    call->op.probe.op = REG_REMOTE_QUERY;
    call->op.probe.query = call->request;
    const int rc = local->submit(local, &call->op.probe);
    return rc == 0 ? CALL_DEFERRED : rc;
}

/* ---- Setup ---- */

void remote_probe_init(struct repl *repl)
{
    repl->remote_probes.prober =
        (struct reg_remote_prober){.submit = remote_probe_submit, .close = remote_probe_close};
    list_init(&repl->remote_probes.calls);
}

struct reg_remote_prober *repl_remote_prober(struct repl *repl, struct reg_remote_prober *local)
{
    atomic_store(&repl->remote_probes.local, local);
    return &repl->remote_probes.prober;
}
