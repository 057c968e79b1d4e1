/* What operators ask of the cluster: joining, removing, forgetting, moving leadership. Changes are
 * the leader's, so another server passes them on. */
#include "raft/core.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/log/log.h"

static bool admin_names_server(const struct reg_server *x,
                               enum reg_cluster_op op,
                               struct slice target)
{
    switch (op) {
        case REG_CLUSTER_FORCE_LEAVE:
            return slice_is(target, x->name);
        case REG_CLUSTER_REMOVE_ID:
        case REG_CLUSTER_TRANSFER:
            return slice_ieq(target, slice_str(x->node_id));
        case REG_CLUSTER_REMOVE_ADDRESS:
            return slice_is(target, x->address);
        default:
            return false;
    }
}

/* Whom @target names; 0: nobody. Server ids are shown as node ids; where only the Raft id is known
 * (a server that never introduced itself) its number does. */
static uint64_t admin_find_target(struct repl *repl, enum reg_cluster_op op, struct slice target)
{
    uint64_t id = 0;
    pthread_mutex_lock(&repl->lock);
    for (unsigned i = 0; i < repl->view.n; i++) {
        const struct reg_server *x = &repl->view.servers[i];
        char number[24];
        (void)snprintf(number, sizeof number, "%" PRIu64, x->raft_id);
        /* A server that lost its disk may be listed in two lives with one address. */
        if (x->configured &&
            (admin_names_server(x, op, target) || (target.len > 0 && slice_is(target, number)))) {
            id = x->raft_id;
        }
    }
    pthread_mutex_unlock(&repl->lock);
    return id;
}

static bool admin_is_configured(const struct repl *repl, uint64_t id, bool *voter)
{
    const struct raft_configuration *c = &repl->raft.configuration;
    *voter = false;
    for (unsigned i = 0; repl->running && i < c->n; i++) {
        if (c->servers[i].id == id) {
            *voter = c->servers[i].role == RAFT_VOTER;
            return true;
        }
    }
    return false;
}

/* Remove @id; the answer comes when that is committed. */
static void admin_remove_server(struct repl *repl,
                                uint64_t id,
                                struct reg_cluster_req *q,
                                struct peer_call *call)
{
    struct members *s = &repl->members;
    uint64_t voters[FOLLOWERS_MAX];
    bool voter;
    if (!admin_is_configured(repl, id, &voter)) {
        members_reply(q, call, E_NOTFOUND, "not in the Raft configuration");
        return;
    }
    if (voter && core_voters(repl, voters) == 1) {
        members_reply(q, call, E_INVAL, "need at least one voter in configuration");
        return;
    }
    int rc = members_change(repl, STEWARD_REMOVE, id, NULL);
    if (rc != 0) {
        members_reply(q, call, members_code(rc), raft_strerror(rc));
        return;
    }
    log_info("raft", "Removing a server at an operator's request: id=%" PRIu64, id);
    members_dismiss(repl, id);
    s->asked = q;
    s->caller = call;
}

static void admin_transfer(struct repl *repl,
                           struct slice target,
                           struct reg_cluster_req *q,
                           struct peer_call *call)
{
    struct members *s = &repl->members;
    bool voter = true;
    uint64_t id = target.len == 0 ? 0 : admin_find_target(repl, REG_CLUSTER_TRANSFER, target);
    if (target.len > 0 && (id == 0 || !admin_is_configured(repl, id, &voter) || !voter)) {
        members_reply(q, call, E_NOTFOUND, "no voter has this ID");
        return;
    }
    if (id == repl->options.id) {
        members_reply(q, call, 0, "");
        return;
    }
    int rc = core_sole_voter(repl) ? RAFT_NOTFOUND : members_transfer(repl, id);
    if (rc != 0) {
        members_reply(q, call, rc == RAFT_NOTFOUND ? E_NOTFOUND : members_code(rc),
                      rc == RAFT_NOTFOUND ? "cannot find peer" : raft_strerror(rc));
        return;
    }
    s->transfer_asked = q;
    s->transfer_caller = call;
}

/* On the leader: do it, and answer one of @q and @call. */
static void admin_perform(struct repl *repl,
                          enum reg_cluster_op op,
                          struct slice target,
                          struct reg_cluster_req *q,
                          struct peer_call *call)
{
    uint64_t id = admin_find_target(repl, op, target);
    switch (op) {
        case REG_CLUSTER_REMOVE_ID:
        case REG_CLUSTER_REMOVE_ADDRESS:
            admin_remove_server(repl, id, q, call);
            return;
        case REG_CLUSTER_TRANSFER:
            admin_transfer(repl, target, q, call);
            return;
        case REG_CLUSTER_FINALIZE:
            upgrade_finalize(repl, q, call);
            return;
        default:
            members_reply(q, call, E_INVAL, "the leader does not support this operation");
    }
}

/* A request that went to the leader. */
static void on_admin(void *arg, int status, struct slice body)
{
    struct reg_cluster_req *q = arg;
    char why[256];
    size_t n = body.len < sizeof why ? body.len : sizeof why - 1;
    memcpy(why, body.len == 0 ? "" : body.p, n);
    why[n] = '\0';
    int code = status == E_CONN ? E_NOTLEADER : status;
    members_reply(q, NULL, code, code != 0 && n == 0 ? err_text(code) : why);
}

static void admin_ask_leader(struct repl *repl, struct reg_cluster_req *q)
{
    uint64_t leader = core_leader(repl);
    if (leader == 0) {
        members_reply(q, NULL, E_NOTLEADER, "No cluster leader");
        return;
    }
    struct buf body = BUF_INIT;
    buf_put_u8(&body, (uint8_t)q->op);
    buf_put_u8(&body, q->prune);
    buf_put_bytes(&body, q->target);
    if (buf_ok(&body)) {
        peers_call(repl->peers, leader, CALL_ADMIN, buf_slice(&body), CORE_CALL_MS, on_admin, q);
    } else {
        members_reply(q, NULL, E_NOMEM, err_text(E_NOMEM));
    }
    buf_fini(&body);
}

void admin_call(struct repl *repl, struct peer_call *call, struct slice body)
{
    struct rd in = rd_of(body);
    uint8_t op = rd_u8(&in);
    (void)rd_u8(&in); /* prune: only for what is not the leader's */
    struct slice target = rd_bytes(&in);
    if (!rd_done(&in)) {
        peers_answer(call, E_PROTO, slice_of(NULL, 0));
    } else if (!core_leads(repl)) {
        peers_answer(call, E_NOTLEADER, slice_str("No cluster leader"));
    } else {
        admin_perform(repl, (enum reg_cluster_op)op, target, NULL, call);
        core_step(repl);
    }
}

static void on_joined(void *arg, int status, const char *text)
{
    struct reg_cluster_req *q = arg;
    members_reply(q, NULL, status == 0 ? 0 : E_CONN, text == NULL ? "" : text);
}

static void admin_join(struct repl *repl, struct reg_cluster_req *q)
{
    char address[WIRE_ADDRESS];
    if (q->target.len == 0 || q->target.len >= sizeof address) {
        members_reply(q, NULL, E_INVAL, "invalid address");
        return;
    }
    memcpy(address, q->target.p, q->target.len);
    address[q->target.len] = '\0';
    peers_join(repl->peers, address, on_joined, q);
}

static void on_forgotten(void *arg, int status, struct slice body)
{
    (void)arg;
    (void)status; /* who was not reached finds out by itself that the server is gone */
    (void)body;
}

void admin_forget(struct repl *repl, uint64_t id, bool prune)
{
    struct buf body = BUF_INIT;
    const struct peer *p;
    (void)peers_forget(repl->peers, id, prune);
    buf_put_u64(&body, id);
    buf_put_u8(&body, prune);
    for (unsigned i = 0; buf_ok(&body) && (p = peers_at(repl->peers, i)) != NULL; i++) {
        if (relay_reaches(repl, p)) {
            relay_send(repl, p->raft_id, CALL_FORGET, buf_slice(&body), CORE_ASK_MS, on_forgotten,
                       NULL);
        }
    }
    buf_fini(&body);
}

/* It has left for good, in all the lives that it had under this name: here, and on all servers that
 * can be told. The leader then takes it out. Of one that is alive that is no news, as in Consul. */
static void admin_force_leave(struct repl *repl, struct reg_cluster_req *q)
{
    uint64_t ids[REG_SERVERS_MAX];
    unsigned n = 0;
    pthread_mutex_lock(&repl->lock);
    for (unsigned i = 0; i < repl->view.n; i++) {
        if (admin_names_server(&repl->view.servers[i], REG_CLUSTER_FORCE_LEAVE, q->target)) {
            ids[n++] = repl->view.servers[i].raft_id;
        }
    }
    pthread_mutex_unlock(&repl->lock);
    for (unsigned i = 0; i < n; i++) {
        if (ids[i] != repl->options.id) {
            admin_forget(repl, ids[i], q->prune);
        }
    }
    members_reply(q, NULL, n == 0 ? E_NOTFOUND : 0, n == 0 ? "no node found with this name" : "");
}

void admin_call_forget(struct repl *repl, struct peer_call *call, struct slice body)
{
    struct rd in = rd_of(body);
    uint64_t id = rd_u64(&in);
    bool prune = rd_u8(&in) != 0;
    if (rd_done(&in)) {
        (void)peers_forget(repl->peers, id, prune); /* when it is alive, it is no news */
    }
    peers_answer(call, rd_done(&in) ? 0 : E_PROTO, slice_of(NULL, 0));
}

int admin_submit(struct reg_cluster *self, struct reg_cluster_req *req)
{
    struct repl *repl = container_of(self, struct repl, cluster);
    req->submitted_ms = clock_mono_ms();
    return queue_push(&repl->members.in, &req->reply.link);
}

void admin_serve(struct repl *repl, struct reg_cluster_req *q)
{
    bool leads = core_leads(repl);
    bool network = repl->peers != NULL;
    if (q->op == REG_CLUSTER_KEYRING) {
        keys_serve(repl, q);
    } else if (q->op == REG_CLUSTER_AWAIT_ERASURE) {
        erasure_await(repl, q);
    } else if (q->op == REG_CLUSTER_JOIN || q->op == REG_CLUSTER_FORCE_LEAVE) {
        if (!network) {
            members_reply(q, NULL, E_UNSUPPORTED,
                          "this server does not accept connections from other servers");
        } else if (q->op == REG_CLUSTER_JOIN) {
            admin_join(repl, q);
        } else {
            admin_force_leave(repl, q);
        }
    } else if (leads) {
        admin_perform(repl, q->op, q->target, q, NULL);
    } else {
        admin_ask_leader(repl, q);
    }
}

void admin_refuse(struct repl *repl, int status)
{
    struct list taken;
    struct list *link;
    erasure_release_waiters(repl);
    upgrade_release_waiter(repl);
    list_init(&taken);
    (void)queue_take(&repl->members.in, &taken); /* how many does not matter */
    while ((link = list_pop(&taken)) != NULL) {
        struct reg_reply *rep = container_of(link, struct reg_reply, link);
        members_reply(container_of(rep, struct reg_cluster_req, reply), NULL, status,
                      err_text(status));
    }
}
