/* A probe call stays open until its probe ends, which can take the whole timeout of a check. Probe
 * calls may therefore use only half of the calls to a server. The other half stays available for
 * writes, reads and heartbeats. */
#include "raft/remote_probe.h"

#include <stdlib.h>

#include "raft/core.h"

enum { SERVER_CALLS_MAX = PEERS_CALLS_MAX / 2, QUEUE_MAX = 16384 };

struct outgoing {
    struct list link;
    struct reg_remote_probe *req; /* NULL: it was canceled */
    struct remote_load *load;
};

struct incoming {
    struct reg_remote_probe req;
    struct peer_call *call;
    struct buf query;
};

/* ---- queries to other servers ---- */

static int remote_probe_submit(struct reg_remote_prober *self, struct reg_remote_probe *req)
{
    return queue_push(&container_of(self, struct remote_probes, prober)->in, &req->reply.link);
}

static void remote_close(struct reg_remote_prober *self)
{
    struct repl *repl = container_of(self, struct repl, remote_probes.prober);
    queue_close(&repl->remote_probes.in);
    atomic_store(&repl->remote_probes.closed, true);
    core_wake(repl);
}

static void on_response(void *arg, int status, struct slice body)
{
    struct outgoing *call = arg;
    call->load->n_calls--;
    if (call->req != NULL) {
        list_remove(&call->link);
        buf_add_slice(&call->req->response, body);
        reg_remote_probe_reply(call->req, buf_ok(&call->req->response) ? status : E_NOMEM);
    }
    free(call);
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

static int query_send(struct repl *repl, struct reg_remote_probe *req)
{
    const uint64_t raft_id = relay_find(repl, req->server);
    if (raft_id == 0) {
        return E_CONN;
    }
    struct remote_load *load = load_of(&repl->remote_probes, raft_id);
    struct outgoing *call = load == NULL ? NULL : malloc(sizeof *call);
    if (call == NULL) {
        return E_FULL;
    }
    *call = (struct outgoing){.req = req, .load = load};
    list_init(&call->link);
    list_push(&repl->remote_probes.calls, &call->link);
    load->n_calls++;
    relay_send(repl, raft_id, CALL_PROBE, req->query, req->timeout_ms, on_response, call);
    return 0;
}

void remote_probes_step(struct repl *repl)
{
    struct remote_probes *probes = &repl->remote_probes;
    const bool closed = atomic_load(&probes->closed) || atomic_load(&repl->stopping);
    struct list submitted;
    struct list *link;
    list_init(&submitted);
    (void)queue_take(&probes->in, &submitted); /* the count is not needed */
    while ((link = list_pop(&submitted)) != NULL) {
        struct reg_remote_probe *req = container_of(link, struct reg_remote_probe, reply.link);
        const int rc = closed ? E_CANCELED : query_send(repl, req);
        if (rc != 0) {
            reg_remote_probe_reply(req, rc);
        }
    }
    while (closed && (link = list_pop(&probes->calls)) != NULL) {
        struct outgoing *call = container_of(link, struct outgoing, link);
        reg_remote_probe_reply(call->req, E_CANCELED);
        call->req = NULL;
    }
}

/* ---- queries from other servers ---- */

static void incoming_finish(struct incoming *incoming, int code)
{
    peers_answer(incoming->call, code, buf_slice(&incoming->req.response));
    buf_fini(&incoming->req.response);
    buf_fini(&incoming->query);
    free(incoming);
}

static void on_probed(struct reg_reply *reply)
{
    struct incoming *incoming = container_of(reply, struct incoming, req.reply);
    incoming_finish(incoming, incoming->req.code);
}

void remote_probes_call(struct repl *repl, struct peer_call *call, struct slice body)
{
    struct reg_remote_prober *local = atomic_load(&repl->remote_probes.local);
    struct incoming *incoming = local == NULL ? NULL : calloc(1, sizeof *incoming);
    if (incoming == NULL) {
        peers_answer(call, E_FULL, slice_of(NULL, 0));
        return;
    }
    incoming->call = call;
    buf_add_slice(&incoming->query, body);
    incoming->req.op = REG_REMOTE_QUERY;
    incoming->req.query = buf_slice(&incoming->query);
    incoming->req.reply = (struct reg_reply){.to = &repl->propose.remote, .done = on_probed};
    list_init(&incoming->req.reply.link);
    const int rc = buf_ok(&incoming->query) ? local->submit(local, &incoming->req) : E_FULL;
    if (rc != 0) {
        incoming_finish(incoming, rc);
    }
}

/* ---- setup ---- */

void remote_probes_init(struct repl *repl)
{
    struct remote_probes *probes = &repl->remote_probes;
    probes->prober =
        (struct reg_remote_prober){.submit = remote_probe_submit, .close = remote_close};
    queue_init(&probes->in, QUEUE_MAX, core_wake, repl);
    list_init(&probes->calls);
}

void remote_probes_fini(struct repl *repl)
{
    atomic_store(&repl->remote_probes.closed, true);
    remote_probes_step(repl);
    queue_fini(&repl->remote_probes.in);
}

struct reg_remote_prober *repl_remote_prober(struct repl *repl, struct reg_remote_prober *local)
{
    atomic_store(&repl->remote_probes.local, local);
    return &repl->remote_probes.prober;
}
