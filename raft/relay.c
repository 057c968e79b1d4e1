/* Keeps two followers working together while the link between them is cut.
 *
 *     CALL_RELAY  the leader passes a call on to another server and returns its response
 *     CALL_PEER   the leader reports on a server that the caller no longer hears
 *
 * Servers send their status on every connection four times a second. A connection that has been
 * silent for SILENT_MS is therefore treated as cut, even if it still looks open. Both calls need
 * the cluster feature version FEATURE_RELAYED_CALLS. */
#include <stdlib.h>
#include <string.h>

#include "raft/core.h"

enum {
    SILENT_MS = 750,
    INQUIRY_MS = 250,                /* between two CALL_PEER about one server */
    RELAYS_MAX = PEERS_CALLS_MAX / 4 /* leaves room for writes and reads to the leader */
};

static bool relay_is_direct(const struct repl *repl, const struct peer *peer)
{
    return peer != NULL && peer->connected && core_now_ms(repl) < peer->answered_ms + SILENT_MS;
}

/* Returns the leader if it is another server that can relay calls to @id, and otherwise 0. */
static uint64_t relay_leader(const struct repl *repl, uint64_t id)
{
    const uint64_t leader = core_leader(repl);
    const bool usable = leader != 0 && leader != id &&
                        reg_feature_version(repl->options.store) >= FEATURE_RELAYED_CALLS &&
                        relay_is_direct(repl, peers_find(repl->peers, leader));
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

struct relay_wait {
    struct repl *repl;
    void (*done)(void *arg, int status, struct slice body);
    void *arg;
};

static void on_relay_answered(void *arg, int status, struct slice body)
{
    const struct relay_wait wait = *(struct relay_wait *)arg;
    free(arg);
    wait.repl->relay.calls--;
    wait.done(wait.arg, status, body);
}

void relay_send(struct repl *repl,
                uint64_t id,
                uint8_t kind,
                struct slice body,
                unsigned timeout_ms,
                void (*done)(void *arg, int status, struct slice body),
                void *arg)
{
    /* Probe calls last long, and must leave room for heartbeats. */
    const unsigned limit = kind == CALL_PROBE ? RELAYS_MAX / 2 : RELAYS_MAX;
    const bool direct =
        relay_is_direct(repl, peers_find(repl->peers, id)) || repl->relay.calls >= limit;
    const uint64_t leader = direct ? 0 : relay_leader(repl, id);
    struct relay_wait *wait = leader == 0 ? NULL : malloc(sizeof *wait);
    struct buf envelope = BUF_INIT;
    if (wait != NULL) {
        buf_put_u64(&envelope, id);
        buf_put_u8(&envelope, kind);
        buf_put_u32(&envelope, timeout_ms);
        buf_add_slice(&envelope, body);
    }
    if (wait != NULL && buf_ok(&envelope)) {
        *wait = (struct relay_wait){.repl = repl, .done = done, .arg = arg};
        repl->relay.calls++;
        peers_call(repl->peers, leader, CALL_RELAY, buf_slice(&envelope), timeout_ms,
                   on_relay_answered, wait);
    } else {
        free(wait);
        peers_call(repl->peers, id, kind, body, timeout_ms, done, arg);
    }
    buf_fini(&envelope);
}

/* ---- the leader ---- */

static void on_target_answered(void *arg, int status, struct slice body)
{
    /* For the caller, E_CANCELED would mean that it is stopping itself. */
    peers_answer(arg, status == E_CANCELED ? E_UNKNOWN : status, body);
}

void relay_call(struct repl *repl, struct peer_call *call, struct slice body)
{
    struct rd in = rd_of(body);
    const uint64_t id = rd_u64(&in);
    const uint8_t kind = rd_u8(&in);
    const uint32_t timeout_ms = rd_u32(&in);
    if (!rd_ok(&in) || kind == CALL_RELAY) {
        peers_answer(call, E_PROTO, slice_of(NULL, 0));
    } else if (!relay_is_direct(repl, peers_find(repl->peers, id))) {
        peers_answer(call, E_CONN, slice_of(NULL, 0));
    } else {
        peers_call(repl->peers, id, kind, rd_raw(&in, rd_left(&in)),
                   timeout_ms < RELAY_TIMEOUT_MAX_MS ? timeout_ms : RELAY_TIMEOUT_MAX_MS,
                   on_target_answered, call);
    }
}

void relay_call_peer(struct repl *repl, struct peer_call *call, struct slice body)
{
    struct rd in = rd_of(body);
    const struct peer *peer = peers_find(repl->peers, rd_u64(&in));
    if (!rd_done(&in) || !relay_is_direct(repl, peer) || !peer->has_hello || !peer->has_status) {
        peers_answer(call, rd_done(&in) ? E_CONN : E_PROTO, slice_of(NULL, 0));
        return;
    }
    struct wire_hello hello = peer->hello;
    struct buf encoded = BUF_INIT;
    struct buf reply = BUF_INIT;
    memset(hello.nonce, 0, sizeof hello.nonce); /* it belongs to one handshake */
    wire_hello_encode(&encoded, &hello);
    buf_put_u32(&reply, (uint32_t)(core_now_ms(repl) - peer->answered_ms));
    buf_put_bytes(&reply, buf_slice(&encoded));
    wire_status_encode(&reply, &peer->status);
    peers_answer(call, buf_ok(&encoded) && buf_ok(&reply) ? 0 : E_FULL, buf_slice(&reply));
    buf_fini(&encoded);
    buf_fini(&reply);
}

/* ---- servers that only the leader hears ---- */

static void on_peer_reported(void *arg, int status, struct slice body)
{
    struct repl *repl = arg;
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
        peers_call(repl->peers, leader, CALL_PEER, buf_slice(&body), SILENT_MS, on_peer_reported,
                   repl);
    }
    buf_fini(&body);
}

void relay_step(struct repl *repl)
{
    const uint64_t now_ms = core_now_ms(repl);
    if (repl->peers == NULL || !repl->running || now_ms < repl->relay.inquiry_ms) {
        return;
    }
    repl->relay.inquiry_ms = now_ms + INQUIRY_MS;
    const struct raft_configuration *conf = &repl->raft.configuration;
    for (unsigned i = 0; i < conf->n; i++) {
        const uint64_t id = conf->servers[i].id;
        const struct peer *peer = peers_find(repl->peers, id);
        const bool silent =
            peer == NULL ||
            (peer->state != PEER_LEFT && (peer->indirect || now_ms >= peer->heard_ms + SILENT_MS));
        const uint64_t leader = silent && id != repl->options.id ? relay_leader(repl, id) : 0;
        if (leader != 0) {
            relay_inquire(repl, leader, id);
        }
    }
}
