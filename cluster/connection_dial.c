/* The agent's side of the handshake (handshake.h), and its use of the keys and certificates that
 * the server sends afterwards. */
#include <errno.h>
#include <string.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "cluster/admission.h"
#include "cluster/certificates/holder.h"
#include "cluster/connection_parts.h"

enum {
    CONNECT_MS = 1500,                    /* one SYN may be lost */
    REPLY_MS = 2000 + ADMISSION_QUEUE_MS, /* the server replies when the handshake starts */
    REFUSAL_TEXT_MAX = 400
};

#define NO_AGENTS_HINT "it may be starting or stopping"

#define NO_WAN_HINT "do not set its ports.serf_wan to -1"

static unsigned dial_own_flags(const struct cluster_trust *trust)
{
    const bool tls =
        trust->tls != NULL && (trust->holder != NULL || tls_identity_rules(trust->tls).dials);
    return cluster_key_flags(trust, false) | (tls ? HANDSHAKE_TLS : 0U);
}

static int dial_send_preamble(struct cluster_conn *conn)
{
    struct buf bytes = BUF_INIT;
    conn->flags = dial_own_flags(conn->trust);
    struct handshake_preamble preamble = {.version = HANDSHAKE_VERSION,
                                          .purpose = (uint8_t)conn->purpose,
                                          .flags = (uint16_t)conn->flags};
    keyring_nonce(conn->trust->keys, conn->talk.caller);
    memcpy(preamble.nonce, conn->talk.caller, sizeof preamble.nonce);
    handshake_preamble_encode(&bytes, &preamble);
    conn->state = CLUSTER_CONN_PREAMBLE;
    cluster_conn_set_deadline(conn, REPLY_MS);
    link_read_preamble(&conn->link, HANDSHAKE_REPLY_SIZE);
    return cluster_conn_send_raw(conn, &bytes);
}

static int dial_send_hello(struct cluster_conn *conn)
{
    struct buf request = BUF_INIT;
    if (conn->trust->holder != NULL) {
        certificate_holder_request(conn->trust->holder, clock_wall_ns(), &request);
    }
    conn->state = CLUSTER_CONN_GREETING;
    return cluster_conn_send_buf(conn, FRAME_HELLO, &request);
}

/* Continues after TLS, or after the reply if there is no TLS. */
static int dial_authenticate(struct cluster_conn *conn)
{
    if ((conn->flags & HANDSHAKE_KEY) == 0) {
        return dial_send_hello(conn);
    }
    conn->state = CLUSTER_CONN_PROVING;
    return 0;
}

static int dial_on_link_open(struct cluster_conn *conn, struct errmsg *e)
{
    (void)e;
    if (conn->state == CLUSTER_CONN_CONNECTING) {
        return dial_send_preamble(conn);
    }
    if (conn->state == CLUSTER_CONN_TLS) {
        tls_binding(conn->link.stream.tls, conn->talk.binding);
        return dial_authenticate(conn);
    }
    return conn->state == CLUSTER_CONN_ENCRYPTING ? dial_send_hello(conn) : E_PROTO;
}

static int dial_on_go(struct cluster_conn *conn, unsigned server_flags, struct errmsg *e)
{
    const char *mismatch =
        handshake_mismatch(conn->flags, server_flags, cluster_purpose_is_wan(conn->purpose));
    if (mismatch != NULL) {
        return err_set(e, E_DENIED, "%s", mismatch);
    }
    conn->flags &= server_flags;
    cluster_conn_set_deadline(conn, CLUSTER_HANDSHAKE_MS);
    if ((conn->flags & HANDSHAKE_TLS) == 0) {
        return dial_authenticate(conn);
    }
    conn->state = CLUSTER_CONN_TLS;
    return link_start_tls(&conn->link, conn->trust->tls, TLS_CLIENT);
}

static int dial_on_reply(struct cluster_conn *conn, struct slice bytes, struct errmsg *e)
{
    struct handshake_reply reply;
    const int rc = handshake_reply_decode(bytes, &reply);
    if (rc == E_UNSUPPORTED) {
        return err_set(e, rc, OLD_SERVER_HINT);
    }
    if (rc == 0 && reply.kind == HANDSHAKE_UNSUPPORTED && cluster_purpose_is_wan(conn->purpose)) {
        return err_set(e, E_UNSUPPORTED, "the server accepts no WAN connections; " NO_WAN_HINT);
    }
    if (rc != 0) {
        return err_set(e, rc,
                       "this address is not a server: another program responds there; use a "
                       "server's address and its ports.server (8300)");
    }
    if (reply.kind == HANDSHAKE_UNSUPPORTED) {
        return err_set(e, E_UNSUPPORTED,
                       "the server supports handshake version %u, but this agent uses %d; upgrade "
                       "the servers first",
                       reply.value, HANDSHAKE_VERSION);
    }
    if (reply.kind == HANDSHAKE_WAIT) {
        conn->retry_after_ms =
            reply.value < ADMISSION_DELAY_MAX_MS ? reply.value : ADMISSION_DELAY_MAX_MS;
        return err_set(e, E_BUSY, "the server is busy with other agents; retrying in %u ms",
                       conn->retry_after_ms);
    }
    return dial_on_go(conn, reply.value, e);
}

static int dial_on_challenge(struct cluster_conn *conn, struct slice challenge, struct errmsg *e)
{
    struct buf proof = BUF_INIT;
    const int rc = keyring_answer(conn->trust->keys, &conn->talk, challenge, &proof);
    /* An empty proof tells the server why the connection ends. */
    const int sent = cluster_conn_send_buf(conn, FRAME_PROOF, &proof);
    if (rc == E_DENIED && cluster_purpose_is_wan(conn->purpose)) {
        return err_set(e, rc, CLUSTER_WAN_KEYS_DIFFER);
    }
    if (rc == E_DENIED) {
        return err_set(e, rc,
                       CLUSTER_KEYS_DIFFER ", and delete serf/local.keyring in its data directory");
    }
    if (rc != 0 || sent != 0) {
        return rc != 0 ? rc : sent;
    }
    if (conn->link.stream.tls != NULL) {
        return dial_send_hello(conn);
    }
    conn->state = CLUSTER_CONN_ENCRYPTING;
    link_expect(&conn->link, conn->talk.secret);
    return 0;
}

static int dial_on_grant(struct cluster_conn *conn, struct slice payload)
{
    struct certificate_grant grant;
    if (certificate_grant_decode(payload, &grant) != 0) {
        return E_PROTO;
    }
    if (conn->trust->holder != NULL) {
        certificate_holder_receive(conn->trust->holder, &grant, clock_wall_ns());
    }
    return 0;
}

static int dial_on_welcome(struct cluster_conn *conn, struct slice payload)
{
    const int rc = dial_on_grant(conn, payload);
    if (rc != 0) {
        return rc;
    }
    cluster_conn_set_open(conn);
    cluster_conn_admit(conn);
    conn->events->open(conn->owner);
    return 0;
}

static int dial_on_keys(struct cluster_conn *conn, struct slice list, struct errmsg *e)
{
    struct keyring *keys = conn->trust->keys;
    if ((conn->flags & HANDSHAKE_KEY) == 0 || cluster_purpose_is_wan(conn->purpose)) {
        return 0;
    }
    const unsigned version = keyring_version(keys);
    const int rc = keyring_assign(keys, list, e);
    if (rc == E_PROTO) {
        return rc;
    }
    if (rc != 0) {
        log_error("agent.client",
                  "Cannot save the servers' keyring; the agent uses it and keeps retrying. Do not "
                  "restart the agent until its data directory is writable: error=\"%s\"",
                  e->text);
    } else if (keyring_version(keys) != version) {
        log_info("agent.client", "The keyring was updated by a server: address=%s", conn->peer);
    }
    return 0;
}

static int dial_on_frame(struct cluster_conn *conn,
                         uint8_t type,
                         struct slice payload,
                         struct errmsg *e)
{
    if (conn->state == CLUSTER_CONN_OPEN) {
        if (type == HANDSHAKE_KEYS) {
            return dial_on_keys(conn, payload, e);
        }
        return type == HANDSHAKE_CERTIFICATE ? dial_on_grant(conn, payload) : 0;
    }
    if (type == FRAME_REFUSED && payload.len > 0) {
        return err_set(e, E_DENIED, "the server refused the connection: %.*s",
                       payload.len < REFUSAL_TEXT_MAX ? (int)payload.len : REFUSAL_TEXT_MAX,
                       payload.p);
    }
    if (conn->state == CLUSTER_CONN_PROVING && type == FRAME_CHALLENGE) {
        return dial_on_challenge(conn, payload, e);
    }
    if (conn->state == CLUSTER_CONN_GREETING && type == FRAME_WELCOME) {
        return dial_on_welcome(conn, payload);
    }
    return err_set(e, E_PROTO, "the server sent an unexpected frame of type %u", type);
}

static void dial_explain(const struct cluster_conn *conn, struct cluster_conn_error *error)
{
    const struct errmsg cause = error->why;
    if (cluster_purpose_is_wan(conn->purpose)) {
        if (conn->state == CLUSTER_CONN_PREAMBLE && !error->silent) {
            (void)err_set(&error->why, 0,
                          "the server closed the connection: it may be starting or stopping, or "
                          "its version has no WAN federation");
        }
    } else if (conn->link.stream.sys == ECONNREFUSED) {
        (void)err_set(&error->why, 0,
                      "%s: the server is down, or this address is not a server (client agents do "
                      "not accept joins)",
                      cause.text);
    } else if (conn->state == CLUSTER_CONN_PREAMBLE && !error->silent) {
        (void)err_set(&error->why, 0, "the server closed the connection: " NO_AGENTS_HINT);
    } else if (conn->state == CLUSTER_CONN_TLS && error->status == E_DENIED) {
        (void)err_set(&error->why, 0,
                      "%s; check the server's certificate, and this agent's ca_file, datacenter "
                      "and domain",
                      cause.text);
    }
}

static void dial_maintain(struct cluster_conn *conn)
{
    struct certificate_holder *holder = conn->trust->holder;
    const int64_t now_ns = clock_wall_ns();
    struct buf request = BUF_INIT;
    if (holder == NULL || !certificate_holder_should_renew(holder, now_ns)) {
        return;
    }
    certificate_holder_request(holder, now_ns, &request);
    (void)cluster_conn_send_buf(conn, HANDSHAKE_RENEW, &request); /* it is retried */
}

static const struct cluster_role cluster_agent_role = {
    .link_open = dial_on_link_open,
    .preamble = dial_on_reply,
    .frame = dial_on_frame,
    .explain = dial_explain,
    .maintain = dial_maintain,
};

struct cluster_conn *cluster_conn_dial(uv_loop_t *loop,
                                       const struct cluster_trust *trust,
                                       const struct sockaddr *server,
                                       enum cluster_purpose purpose,
                                       const struct cluster_conn_events *events,
                                       void *owner)
{
    struct link_options options;
    struct cluster_conn *conn = cluster_conn_new(loop, &cluster_agent_role, trust, &options);
    if (conn == NULL) {
        return NULL;
    }
    conn->purpose = purpose;
    cluster_conn_own(conn, events, owner);
    (void)uv_ip_name(server, conn->peer, sizeof conn->peer); /* it stays empty otherwise */
    /* The timer reports an early failure, because no event may run inside this call. */
    cluster_conn_set_deadline(conn,
                              link_connect(&conn->link, &options, server) == 0 ? CONNECT_MS : 0);
    return conn;
}
