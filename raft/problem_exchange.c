/* Collects the problems of the other servers (base/log/problems.h), and compares their settings.
 *
 * Each server calls every other one every 2 s, so any server can list the problems of the whole
 * cluster at once, also without a leader. */
#include "base/log/problems.h"
#include "raft/core.h"
#include "raft/net/shared.h"

enum {
    STEP_MS = 250, /* a server that has just connected is called this soon */
    CALL_INTERVAL_MS = 2000,
    RESPONSE_LIFETIME_MS = 5000,
    RESPONSE_SIZE_MAX = 256 * 1024
};

int problem_exchange_serve(struct repl *repl, struct incoming_call *call)
{
    buf_put_u8(&call->response, repl->options.has_backups);
    problems_encode(&call->response, PROBLEMS_PER_CONDITION, RESPONSE_SIZE_MAX);
    return 0;
}

/* The tag of @call is the position of the peer. */
static void on_problems(const struct outgoing_call *call, int status, struct slice body)
{
    struct repl *repl = call->repl;
    struct problem_peer *state = &repl->problem_exchange.peers[call->tag];
    if (status != 0 || body.len == 0 || body.len > RESPONSE_SIZE_MAX + 1 ||
        state->raft_id != call->to) {
        return;
    }
    const struct peer *peer = peers_find(repl->peers, call->to);
    if (peer != NULL) {
        state->response_ms = core_now_ms(repl);
        state->has_backups = body.p[0] != 0;
        problems_import(slice_from(body, 1), FROM_SERVER, slice_str(peer->hello.name), NULL);
    }
}

void problem_exchange_step(struct repl *repl)
{
    struct problem_exchange *exchange = &repl->problem_exchange;
    const uint64_t now_ms = core_now_ms(repl);
    if (repl->peers == NULL || now_ms < exchange->step_ms) {
        return;
    }
    exchange->step_ms = now_ms + STEP_MS;
    const struct peer *peer;
    for (unsigned i = 0; i < PEERS_MAX && (peer = peers_at(repl->peers, i)) != NULL; i++) {
        struct problem_peer *state = &exchange->peers[i];
        if (state->raft_id != peer->raft_id) {
            *state = (struct problem_peer){.raft_id = peer->raft_id};
        }
        if (peer->state == PEER_ALIVE && (peer->connected || peer->indirect) &&
            now_ms >= state->call_ms) {
            const struct outgoing_call call = {
                .kind = CALL_PROBLEMS, .to = peer->raft_id, .done = on_problems, .tag = i};
            state->call_ms = now_ms + CALL_INTERVAL_MS;
            call_send(repl, call, slice_of(NULL, 0));
        }
    }
}

/* Returns the state of the server @raft_id if it has ever responded, or NULL. */
static const struct problem_peer *problem_exchange_find(struct repl *repl, uint64_t raft_id)
{
    const struct problem_peer *peers = repl->problem_exchange.peers;
    for (const struct problem_peer *state = peers; state < peers + PEERS_MAX; state++) {
        if (state->raft_id == raft_id && state->response_ms != 0) {
            return state;
        }
    }
    return NULL;
}

static void problem_exchange_compare_settings(const struct repl *repl,
                                              struct reg_cluster_view *view,
                                              const struct reg_server *server)
{
    const struct peer *peer = peers_find(repl->peers, server->raft_id);
    struct slice ours = slice_str(repl->self.shared);
    struct shared_setting setting;
    if (peer != NULL && shared_differs(&ours, slice_str(peer->hello.shared), &setting)) {
        reg_view_add_problem(view, CONDITION_SETTING_DIFFERS, server,
                             "The setting %.*s is %.*s on this server, but %.*s on %s",
                             SLICE_ARGS(setting.key), SLICE_ARGS(setting.ours),
                             SLICE_ARGS(setting.theirs), server->name);
    }
}

void problem_exchange_judge(struct repl *repl, struct reg_cluster_view *view)
{
    const struct reg_server *leader_without_backups = NULL;
    bool any_has_backups = false;
    for (struct reg_server *server = view->servers; server < view->servers + view->n; server++) {
        const struct problem_peer *state = problem_exchange_find(repl, server->raft_id);
        server->has_backups =
            server->self ? repl->options.has_backups : state != NULL && state->has_backups;
        server->has_sent_problems =
            server->self ||
            (state != NULL && core_now_ms(repl) < state->response_ms + RESPONSE_LIFETIME_MS);
        any_has_backups = any_has_backups || (server->has_sent_problems && server->has_backups);
        if (server->leader && server->has_sent_problems && !server->has_backups) {
            leader_without_backups = server;
        }
        if (!server->self && server->status == REG_SERVER_ALIVE && repl->peers != NULL) {
            problem_exchange_compare_settings(repl, view, server);
        }
    }
    if (leader_without_backups != NULL && any_has_backups) {
        reg_view_add_problem(view, CONDITION_BACKUP_OLD, leader_without_backups,
                             "No snapshots are saved, because the leader %s lacks the schedule "
                             "that another server has",
                             leader_without_backups->name);
    }
}
