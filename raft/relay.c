/* Keeps two followers working together while the link between them is cut.
 *
 *     CALL_RELAY  the leader passes a call on to another server and returns its response
 *     CALL_PEER   the leader reports on a server that the caller no longer hears
 *
 * Servers send their status on every connection four times a second. A connection that has been
 * silent for RELAY_SILENT_MS is therefore treated as cut, even if it still looks open. */
#include <string.h>

#include "base/codec.h"
#include "raft/core.h"

enum { INQUIRY_MS = 250 }; /* between two CALL_PEER about one server */

static bool relay_is_direct(const struct repl *repl, const struct peer *peer)
{
    return peer != NULL && peer->connected &&
           core_now_ms(repl) < peer->answered_ms + RELAY_SILENT_MS;
}

/* Returns the leader if it is another server that can relay calls to @id, and otherwise 0. */
static uint64_t relay_leader(const struct repl *repl, uint64_t id)
{
    const uint64_t leader = core_leader(repl);
    const bool usable =
        leader != 0 && leader != id && relay_is_direct(repl, peers_find(repl->peers, leader));
    return usable ? leader : 0;
}

bool relay_reaches(const struct repl *repl, const struct peer *peer)
{
    const bool alive = peer->state == PEER_ALIVE || peer->state == PEER_LEAVING;
    return peer->connected || (alive && relay_leader(repl, peer->raft_id) != 0);
}

uint64_t relay_find(const struct repl *repl, struct slice name)
{
    const struct peer *peer;
    for (unsigned i = 0; repl->peers != NULL && (peer = peers_at(repl->peers, i)) != NULL; i++) {
        if (peer->has_hello && slice_ieq(slice_str(peer->hello.name), name) &&
            relay_reaches(repl, peer)) {
            return peer->raft_id;
        }
    }
    return 0;
}

/* ---- the caller ---- */

bool relay_send(struct outgoing_call *call,
                struct slice body,
                void (*done)(void *call, int status, struct slice body))
{
    struct repl *repl = call->repl;
    const bool direct = relay_is_direct(repl, peers_find(repl->peers, call->to));
    const uint64_t leader = direct ? 0 : relay_leader(repl, call->to);
    if (leader == 0) {
        return false;
    }
    struct buf envelope = BUF_INIT;
    buf_put_u64(&envelope, call->to);
    buf_put_u8(&envelope, (uint8_t)call->kind);
    buf_put_u32(&envelope, call->timeout_ms);
    buf_add_slice(&envelope, body);
    const bool ok = buf_ok(&envelope);
    if (ok) {
        peers_call(repl->peers, leader, CALL_RELAY, buf_slice(&envelope), call->timeout_ms, done,
                   call);
    }
    buf_fini(&envelope);
    return ok;
}

/* ---- the leader ---- */

static void on_target_answered(void *arg, int status, struct slice body)
{
    struct incoming_call *call = arg;
    buf_add_slice(&call->response, body);
    /* For the caller, E_CANCELED would mean that it is stopping itself. */
    call_respond(call, status == E_CANCELED ? E_UNKNOWN : status);
}

int relay_serve(struct repl *repl, struct incoming_call *call)
{
    struct rd in = rd_of(call->request);
    const uint64_t id = rd_u64(&in);
    const uint8_t kind = rd_u8(&in); /* this server need not know it */
    const uint32_t timeout_ms = rd_u32(&in);
    if (!rd_ok(&in) || kind == CALL_RELAY) {
        return E_PROTO;
    }
    if (!relay_is_direct(repl, peers_find(repl->peers, id))) {
        return E_CONN;
    }
    peers_call(repl->peers, id, kind, rd_raw(&in, rd_left(&in)),
               timeout_ms < RELAY_TIMEOUT_MAX_MS ? timeout_ms : RELAY_TIMEOUT_MAX_MS,
               on_target_answered, call);
    return CALL_DEFERRED;
}

int relay_serve_peer(struct repl *repl, struct incoming_call *call)
{
    struct rd in = rd_of(call->request);
    const struct peer *peer = peers_find(repl->peers, rd_u64(&in));
    if (!rd_done(&in) || !relay_is_direct(repl, peer) || !peer->has_hello || !peer->has_status) {
        return rd_done(&in) ? E_CONN : E_PROTO;
    }
    struct wire_hello hello = peer->hello;
    memset(hello.nonce, 0, sizeof hello.nonce); /* it belongs to one handshake */
    buf_put_u32(&call->response, (uint32_t)(core_now_ms(repl) - peer->answered_ms));
    const size_t at = codec_length_begin(&call->response);
    wire_hello_encode(&call->response, &hello);
    codec_length_end(&call->response, at);
    wire_status_encode(&call->response, &peer->status);
    return 0;
}

/* ---- servers that only the leader hears ---- */

static void on_peer_reported(const struct outgoing_call *call, int status, struct slice body)
{
    struct repl *repl = call->repl;
    if (status != 0 || repl->closed) {
        return;
    }
    struct rd in = rd_of(body);
    struct wire_hello hello;
    struct wire_status peer_status;
    const uint64_t now_ms = core_now_ms(repl);
    const uint64_t age_ms = rd_u32(&in);
    if (wire_hello_decode(rd_bytes(&in), &hello) == 0 && rd_ok(&in) && age_ms < now_ms &&
        wire_status_decode(rd_raw(&in, rd_left(&in)), &peer_status) == 0) {
        peers_heard_indirectly(repl->peers, &hello, &peer_status, now_ms - age_ms);
    }
}

static void relay_inquire(struct repl *repl, uint64_t leader, uint64_t id)
{
    struct buf body = BUF_INIT;
    buf_put_u64(&body, id);
    if (buf_ok(&body)) {
        const struct outgoing_call call = {
            .kind = CALL_PEER, .to = leader, .done = on_peer_reported};
        call_send(repl, call, buf_slice(&body));
    }
    buf_fini(&body);
}

void relay_step(struct repl *repl)
{
    const uint64_t now_ms = core_now_ms(repl);
    if (repl->peers == NULL || !repl->running || now_ms < repl->relay_inquiry_ms) {
        return;
    }
    repl->relay_inquiry_ms = now_ms + INQUIRY_MS;
    const struct raft_configuration *conf = &repl->raft.configuration;
    for (unsigned i = 0; i < conf->n; i++) {
        const uint64_t id = conf->servers[i].id;
        const struct peer *peer = peers_find(repl->peers, id);
        const bool silent =
            peer == NULL || (peer->state != PEER_LEFT &&
                             (peer->indirect || now_ms >= peer->heard_ms + RELAY_SILENT_MS));
        const uint64_t leader = silent && id != repl->options.id ? relay_leader(repl, id) : 0;
        if (leader != 0) {
            relay_inquire(repl, leader, id);
        }
    }
}
