/* Carries out the requests of operators (struct reg_cluster_req).
 *
 * Only the leader removes a server, transfers leadership or finalizes an upgrade. Another server
 * forwards these requests as CALL_ADMIN, which the leader turns into a request of its own. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/codec.h"
#include "base/log/log.h"
#include "raft/core.h"

enum { ERROR_TEXT_SIZE = 256 };

struct departure {
    uint64_t raft_id;
    bool prune;
};

FIELDS(reg_cluster_req, ENUM8(op), BOOL(prune), BYTES(target));
FIELDS(departure, U64(raft_id), BOOL(prune));

void admin_reply(struct reg_cluster_req *request, int code, const char *why)
{
    if (request != NULL) {
        request->code = err_set(&request->why, code, "%s", why);
        calls_reply(&request->reply);
    }
}

/* ---- Requests that the leader carries out ---- */

/* Returns the Raft ID of the configured server that @request names, or 0. A server that has never
 * sent its node ID can be named by its Raft ID. */
static uint64_t admin_find_target(const struct repl *repl, const struct reg_cluster_req *request)
{
    const struct slice target = request->target;
    uint64_t id = 0;
    for (unsigned i = 0; i < repl->view.n; i++) {
        const struct reg_server *server = &repl->view.servers[i];
        char number[sizeof "18446744073709551615"];
        (void)snprintf(number, sizeof number, "%" PRIu64, server->raft_id);
        const bool matches = request->op == REG_CLUSTER_REMOVE_ADDRESS
                                 ? slice_is(target, server->address)
                                 : slice_ieq(target, slice_str(server->node_id));
        /* A server that lost its disk may be listed twice with one address. */
        if (server->configured && (matches || slice_is(target, number))) {
            id = server->raft_id;
        }
    }
    return id;
}

/* Returns the server that @request names in the Raft configuration, or NULL. */
static const struct raft_server *admin_find_member(const struct repl *repl,
                                                   const struct reg_cluster_req *request)
{
    const struct raft_configuration *members = &repl->raft.configuration;
    const uint64_t id = admin_find_target(repl, request);
    for (unsigned i = 0; i < members->n; i++) {
        if (members->servers[i].id == id) {
            return &members->servers[i];
        }
    }
    return NULL;
}

/* Starts the removal. The reply follows when the change is committed. */
static void admin_remove(struct repl *repl, struct reg_cluster_req *request)
{
    const struct raft_server *member = admin_find_member(repl, request);
    uint64_t voters[FOLLOWERS_MAX];
    if (member == NULL) {
        admin_reply(request, E_NOTFOUND, "not in the Raft configuration");
        return;
    }
    if (member->role == RAFT_VOTER && core_voters(repl, voters) == 1) {
        admin_reply(request, E_INVAL, "need at least one voter in configuration");
        return;
    }
    const uint64_t id = member->id; /* the change frees @member */
    const int rc = members_change(repl, STEWARD_REMOVE, id, NULL);
    if (rc != 0) {
        admin_reply(request, members_code(rc), raft_strerror(rc));
        return;
    }
    log_info("raft", "Removing a server at an operator's request: id=%" PRIu64, id);
    members_dismiss(repl, id);
    repl->members.change_request = request;
}

static void admin_transfer(struct repl *repl, struct reg_cluster_req *request)
{
    const bool has_target = request->target.len > 0;
    const struct raft_server *member = has_target ? admin_find_member(repl, request) : NULL;
    const uint64_t id = member != NULL ? member->id : 0;
    if (has_target && (member == NULL || member->role != RAFT_VOTER)) {
        admin_reply(request, E_NOTFOUND, "no voter has this ID");
    } else if (id == repl->options.id) {
        admin_reply(request, 0, "");
    } else if (core_sole_voter(repl)) {
        admin_reply(request, E_NOTFOUND, "cannot find peer");
    } else if (members_transfer(repl, id) != 0) {
        admin_reply(request, E_BUSY, raft_strerror(RAFT_BUSY));
    } else {
        repl->members.transfer_request = request;
    }
}

static void admin_run_as_leader(struct repl *repl, struct reg_cluster_req *request)
{
    if (request->op == REG_CLUSTER_REMOVE_ID || request->op == REG_CLUSTER_REMOVE_ADDRESS) {
        admin_remove(repl, request);
    } else if (request->op == REG_CLUSTER_TRANSFER) {
        admin_transfer(repl, request);
    } else if (request->op == REG_CLUSTER_FINALIZE) {
        upgrade_finalize(repl, request);
    } else {
        admin_reply(request, E_INVAL, "the leader does not support this operation");
    }
}

static void on_admin_response(const struct outgoing_call *call, int status, struct slice body)
{
    const int code = status == E_CONN ? E_NOTLEADER : status;
    char why[ERROR_TEXT_SIZE] = "";
    if (body.len > 0) {
        memcpy(why, body.p, MIN(body.len, sizeof why - 1));
    }
    admin_reply(call->arg, code, code != 0 && body.len == 0 ? err_text(code) : why);
}

static void admin_forward(struct repl *repl, struct reg_cluster_req *request)
{
    const struct outgoing_call call = {
        .kind = CALL_ADMIN, .to = core_leader(repl), .done = on_admin_response, .arg = request};
    struct buf body = BUF_INIT;
    reg_cluster_req_pack(&body, request);
    if (call.to == 0) {
        admin_reply(request, E_NOTLEADER, "No cluster leader");
    } else if (!buf_ok(&body)) {
        admin_reply(request, E_NOMEM, err_text(E_NOMEM));
    } else {
        call_send(repl, call, buf_slice(&body));
    }
    buf_fini(&body);
}

static void on_admin_done(struct reg_reply *reply)
{
    struct incoming_call *call = container_of(reply, struct incoming_call, op.reply);
    buf_add_str(&call->response, call->op.admin.why.text);
    call_respond(call, call->op.admin.code);
}

int admin_serve(struct repl *repl, struct incoming_call *call)
{
    struct reg_cluster_req *request = &call->op.admin;
    if (reg_cluster_req_unpack_row(call->request, request) != 0) {
        return E_PROTO;
    }
    if (!core_leads(repl)) {
        buf_add_str(&call->response, "No cluster leader");
        return E_NOTLEADER;
    }
    /* The reply has no queue, because the response must be sent even if the core is stopping. */
    request->reply.done = on_admin_done;
    admin_run_as_leader(repl, request);
    core_step(repl);
    return CALL_DEFERRED;
}

/* ---- Requests that any server carries out ---- */

static void on_joined(void *arg, int status, const char *text)
{
    admin_reply(arg, status == 0 ? 0 : E_CONN, text == NULL ? "" : text);
}

static void admin_join(struct repl *repl, struct reg_cluster_req *request)
{
    char address[WIRE_ADDRESS] = "";
    if (request->target.len == 0 || request->target.len >= sizeof address) {
        admin_reply(request, E_INVAL, "invalid address");
        return;
    }
    memcpy(address, request->target.p, request->target.len);
    peers_join(repl->peers, address, on_joined, request);
}

/* A restart forgets the failed servers, but the catalog still has their nodes. Such a server is
 * listed as having left, so that the leader removes its node. */
static void admin_mark_left(struct repl *repl, uint64_t id, bool prune)
{
    char name[WIRE_NAME] = "";
    const struct peer *peer = peers_find(repl->peers, id);
    const bool is_unmet = peer == NULL || !peer->has_hello;
    if (is_unmet) {
        members_stored_name(repl, id, name);
    }
    if (name[0] != '\0') {
        peers_add_left(repl->peers, id);
    }
    /* A live server is not forgotten. */
    (void)peers_forget(repl->peers, id, prune && name[0] == '\0');
}

void admin_forget(struct repl *repl, uint64_t id, bool prune)
{
    struct buf body = BUF_INIT;
    const struct peer *peer;
    admin_mark_left(repl, id, prune);
    departure_pack(&body, &(struct departure){id, prune});
    for (unsigned i = 0; buf_ok(&body) && (peer = peers_at(repl->peers, i)) != NULL; i++) {
        if (relay_reaches(repl, peer)) { /* any other server detects the departure by itself */
            const struct outgoing_call call = {.kind = CALL_FORGET, .to = peer->raft_id};
            call_send(repl, call, buf_slice(&body));
        }
    }
    buf_fini(&body);
}

int admin_serve_forget(struct repl *repl, struct incoming_call *call)
{
    struct departure departure;
    if (departure_unpack_row(call->request, &departure) != 0) {
        return E_PROTO;
    }
    admin_mark_left(repl, departure.raft_id, departure.prune);
    return 0;
}

/* Marks every server with the target's name as left, so that the leader removes it. As in Consul,
 * this has no effect on a live server. */
static void admin_force_leave(struct repl *repl, struct reg_cluster_req *request)
{
    uint64_t ids[REG_SERVERS_MAX]; /* admin_forget() may rebuild the view */
    unsigned n = 0;
    for (unsigned i = 0; i < repl->view.n; i++) {
        if (slice_is(request->target, repl->view.servers[i].name)) {
            ids[n++] = repl->view.servers[i].raft_id;
        }
    }
    if (n == 0) {
        ids[0] = members_stored_id(repl, request->target);
        n = ids[0] != 0;
    }
    for (unsigned i = 0; i < n; i++) {
        if (ids[i] != repl->options.id) {
            admin_forget(repl, ids[i], request->prune);
        }
    }
    admin_reply(request, n == 0 ? E_NOTFOUND : 0, n == 0 ? "no node found with this name" : "");
}

/* ---- Requests of other threads ---- */

int admin_submit(struct reg_cluster *self, struct reg_cluster_req *request)
{
    request->submitted_ms = clock_mono_ms();
    return calls_submit(container_of(self, struct repl, cluster), QUEUE_ADMIN, &request->reply);
}

void admin_start(struct repl *repl, struct reg_reply *reply)
{
    struct reg_cluster_req *request = container_of(reply, struct reg_cluster_req, reply);
    const enum reg_cluster_op op = request->op;
    if (atomic_load(&repl->stopping)) {
        admin_reply(request, E_CANCELED, err_text(E_CANCELED));
    } else if (status_is_overdue(repl, request->submitted_ms)) {
        admin_reply(request, E_TIMEOUT,
                    "the request timed out because the server is stalled; try again");
    } else if (op == REG_CLUSTER_KEYRING) {
        keys_start(repl, request);
    } else if (op == REG_CLUSTER_VERIFY) {
        link_checks_start(repl, request);
    } else if (op == REG_CLUSTER_AWAIT_ERASURE) {
        erasure_await(repl, request);
    } else if ((op == REG_CLUSTER_JOIN || op == REG_CLUSTER_FORCE_LEAVE) && repl->peers == NULL) {
        admin_reply(request, E_UNSUPPORTED,
                    "this server does not accept connections from other servers");
    } else if (op == REG_CLUSTER_JOIN) {
        admin_join(repl, request);
    } else if (op == REG_CLUSTER_FORCE_LEAVE) {
        admin_force_leave(repl, request);
    } else if (core_leads(repl)) {
        admin_run_as_leader(repl, request);
    } else {
        admin_forward(repl, request);
    }
}
