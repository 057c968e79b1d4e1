/* The server's side of the handshake (handshake.h).
 *
 * TLS accepts any client certificate, or none. The decision follows with the HELLO, because an
 * agent without a valid certificate may ask for one there. */
#include <string.h>

#include "base/clock.h"
#include "cluster/connection_parts.h"

enum { RENEW_INTERVAL_MS = 10000 }; /* more frequent requests on one connection are ignored */

static unsigned accept_own_flags(const struct cluster_trust *trust)
{
    unsigned flags = cluster_key_flags(trust, true);
    if (trust->tls != NULL) {
        const struct tls_rules rules = tls_identity_rules(trust->tls);
        flags |= rules.accepts ? HANDSHAKE_TLS : 0U;
        flags |= rules.demands ? HANDSHAKE_TLS_REQUIRED : 0U;
    }
    return flags;
}

/* Sends the reason in @why to the agent, and returns E_DENIED. */
static int accept_refuse(struct cluster_conn *conn, const struct errmsg *why)
{
    struct buf text = BUF_INIT;
    buf_add_str(&text, why->text);
    (void)cluster_conn_send_buf(conn, FRAME_REFUSED, &text); /* it is closed either way */
    return E_DENIED;
}

static int accept_reply(struct cluster_conn *conn, enum handshake_reply_kind kind, uint32_t value)
{
    struct buf bytes = BUF_INIT;
    handshake_reply_encode(&bytes, &(struct handshake_reply){(uint8_t)kind, value});
    return cluster_conn_send_raw(conn, &bytes);
}

/* Continues after TLS, or after the reply if there is no TLS. */
static int accept_authenticate(struct cluster_conn *conn)
{
    struct buf challenge = BUF_INIT;
    if ((conn->flags & HANDSHAKE_KEY) == 0) {
        conn->state = CLUSTER_CONN_GREETING;
        return 0;
    }
    conn->state = CLUSTER_CONN_PROVING;
    keyring_challenge(conn->trust->keys, &conn->talk, &challenge);
    return cluster_conn_send_buf(conn, FRAME_CHALLENGE, &challenge);
}

static int accept_on_preamble(struct cluster_conn *conn, struct slice bytes, struct errmsg *e)
{
    struct handshake_preamble preamble;
    if (handshake_preamble_decode(bytes, &preamble) != 0) {
        return err_set(e, E_PROTO, "malformed preamble");
    }
    if (preamble.version != HANDSHAKE_VERSION || preamble.purpose < CLUSTER_CONTROL ||
        preamble.purpose > CLUSTER_WAN_DNS_TUNNEL) {
        (void)accept_reply(conn, HANDSHAKE_UNSUPPORTED, HANDSHAKE_VERSION); /* it is closed */
        return err_set(e, E_UNSUPPORTED,
                       "unsupported handshake version %u or purpose %u; upgrade the servers first",
                       preamble.version, preamble.purpose);
    }
    conn->purpose = (enum cluster_purpose)preamble.purpose;
    const bool is_wan = cluster_purpose_is_wan(conn->purpose);
    if (is_wan && conn->trust->wan == NULL) {
        (void)accept_reply(conn, HANDSHAKE_UNSUPPORTED, HANDSHAKE_VERSION); /* it is closed */
        return err_set(e, E_UNSUPPORTED, "ports.serf_wan is -1 on this server");
    }
    if (is_wan) {
        conn->trust = conn->trust->wan;
    }
    conn->keyring_corrections = keyring_corrections(conn->trust->keys);
    const unsigned own_flags = accept_own_flags(conn->trust);
    const int rc = accept_reply(conn, HANDSHAKE_GO, own_flags);
    if (rc != 0) {
        return rc;
    }
    const char *mismatch = handshake_mismatch(preamble.flags, own_flags, is_wan);
    if (mismatch != NULL) { /* the agent derives the same text from the reply */
        return err_set(e, E_DENIED, "%s", mismatch);
    }
    conn->flags = (preamble.flags & own_flags) | (own_flags & HANDSHAKE_TLS_REQUIRED);
    memcpy(conn->talk.caller, preamble.nonce, sizeof preamble.nonce);
    if ((conn->flags & HANDSHAKE_TLS) == 0) {
        return accept_authenticate(conn);
    }
    conn->state = CLUSTER_CONN_TLS;
    return link_start_tls(&conn->link, conn->trust->tls, TLS_SERVER);
}

static int accept_on_link_open(struct cluster_conn *conn, struct errmsg *e)
{
    (void)e;
    tls_binding(conn->link.stream.tls, conn->talk.binding);
    return accept_authenticate(conn);
}

static int accept_on_proof(struct cluster_conn *conn, struct slice proof, struct errmsg *e)
{
    if (!keyring_accepts(conn->trust->keys, &conn->talk, proof)) {
        (void)err_set(
            e, E_DENIED, "%s",
            cluster_purpose_is_wan(conn->purpose) ? CLUSTER_WAN_KEYS_DIFFER : CLUSTER_KEYS_DIFFER);
        return accept_refuse(conn, e);
    }
    conn->state = CLUSTER_CONN_GREETING;
    return conn->link.stream.tls != NULL ? 0 : link_encrypt(&conn->link, conn->talk.secret);
}

/* Returns 0 if the agent has presented a valid automatic or manual certificate. */
static int accept_verify_certificate(struct cluster_conn *conn, struct errmsg *e)
{
    if ((conn->flags & HANDSHAKE_TLS) == 0) {
        return err_set(e, E_DENIED, "the connection does not use TLS");
    }
    struct x509_st *certificate = tls_peer_certificate(conn->link.stream.tls);
    if (certificate != NULL && conn->trust->signer != NULL &&
        certificate_signer_verify(conn->trust->signer, certificate, clock_wall_ns(),
                                  conn->certified_node)) {
        return 0;
    }
    return tls_peer_verify(conn->link.stream.tls, e);
}

/* Appends a grant for @request to @out. Returns 0, or the error that the grant contains. */
static int accept_issue(struct cluster_conn *conn,
                        const struct certificate_request *request,
                        struct buf *out,
                        struct errmsg *e)
{
    struct buf chain = BUF_INIT;
    int rc;
    if (conn->trust->signer == NULL || (conn->flags & HANDSHAKE_TLS) == 0) {
        rc = err_set(e, E_DENIED,
                     "this server does not issue certificates; set auto_encrypt.allow_tls on all "
                     "servers");
    } else {
        rc = certificate_signer_issue(conn->trust->signer, request,
                                      (conn->flags & HANDSHAKE_KEY) != 0, clock_wall_ns(), &chain,
                                      e);
    }
    const struct certificate_grant issued = {.chain = buf_slice(&chain)};
    const struct certificate_grant denied = {.error = slice_str(e->text)};
    certificate_grant_encode(out, rc == 0 ? &issued : &denied);
    buf_fini(&chain);
    return rc;
}

/* Appends the WELCOME's grant to @out. Returns 0 if the agent has a valid certificate now. */
static int accept_certify(struct cluster_conn *conn,
                          const struct certificate_request *request,
                          struct buf *out,
                          struct errmsg *e)
{
    struct errmsg why = {""};
    const bool valid = accept_verify_certificate(conn, &why) == 0;
    if (request == NULL || (valid && !request->due)) {
        certificate_grant_encode(out, &(struct certificate_grant){{NULL, 0}, {NULL, 0}});
        const char *advice =
            cluster_purpose_is_wan(conn->purpose)
                ? "the servers of all datacenters need certificates from a common CA"
                : "give the client agent a certificate from the servers' CA, or use auto_encrypt";
        return valid ? 0 : err_set(e, E_DENIED, "%s; %s", why.text, advice);
    }
    if (accept_issue(conn, request, out, e) != 0) {
        return valid ? 0 : E_DENIED;
    }
    memcpy(conn->certified_node, request->node.p, request->node.len); /* the signer checked it */
    conn->certified_node[request->node.len] = '\0';
    return 0;
}

static int accept_on_hello(struct cluster_conn *conn, struct slice payload, struct errmsg *e)
{
    struct certificate_request request;
    struct buf grant = BUF_INIT;
    if (cluster_conn_key_is_outdated(conn)) {
        return err_set(e, E_CONN, "this server's keyring was corrected");
    }
    if (payload.len > 0 && certificate_request_decode(payload, &request) != 0) {
        return err_set(e, E_PROTO, "malformed certificate request");
    }
    /* A forbidden address gets no certificate and no keys. The owner checks the membership. */
    if (cluster_conn_check_peer(conn, true, e) != 0) {
        return accept_refuse(conn, e);
    }
    if (accept_certify(conn, payload.len > 0 ? &request : NULL, &grant, e) != 0 &&
        (conn->flags & HANDSHAKE_TLS_REQUIRED) != 0) {
        buf_fini(&grant);
        return accept_refuse(conn, e);
    }
    const int rc = cluster_conn_send_buf(conn, FRAME_WELCOME, &grant);
    if (rc != 0) {
        return err_set(e, rc, "%s", err_text(rc));
    }
    cluster_conn_set_open(conn);
    cluster_conn_send_keys(conn);
    cluster_acceptor_finish(conn);
    return 0;
}

static int accept_on_renew(struct cluster_conn *conn, struct slice payload, struct errmsg *e)
{
    struct certificate_request request;
    struct buf grant = BUF_INIT;
    struct errmsg why = {""};
    const uint64_t now_ms = clock_mono_ms();
    if (certificate_request_decode(payload, &request) != 0) {
        return err_set(e, E_PROTO, "malformed certificate request");
    }
    if (now_ms < conn->renew_after_ms) {
        return 0;
    }
    conn->renew_after_ms = now_ms + RENEW_INTERVAL_MS;
    (void)accept_issue(conn, &request, &grant, &why); /* the agent logs the error */
    return cluster_conn_send_buf(conn, HANDSHAKE_CERTIFICATE, &grant);
}

static int accept_on_frame(struct cluster_conn *conn,
                           uint8_t type,
                           struct slice payload,
                           struct errmsg *e)
{
    if (conn->state == CLUSTER_CONN_OPEN) {
        return type == HANDSHAKE_RENEW ? accept_on_renew(conn, payload, e) : 0;
    }
    if (conn->state == CLUSTER_CONN_PROVING && type == FRAME_PROOF) {
        return accept_on_proof(conn, payload, e);
    }
    if (conn->state == CLUSTER_CONN_GREETING && type == FRAME_HELLO) {
        return accept_on_hello(conn, payload, e);
    }
    return err_set(e, E_PROTO, "unexpected frame of type %u in the handshake", type);
}

bool cluster_conn_key_is_outdated(const struct cluster_conn *conn)
{
    return conn->keyring_corrections != keyring_corrections(conn->trust->keys);
}

void cluster_conn_send_keys(struct cluster_conn *conn)
{
    struct buf list = BUF_INIT;
    if (conn->state != CLUSTER_CONN_OPEN || conn->purpose != CLUSTER_CONTROL ||
        (conn->flags & HANDSHAKE_KEY) == 0) {
        return;
    }
    keyring_export(conn->trust->keys, &list);
    if (cluster_conn_key_is_outdated(conn)) { /* the acceptor is about to close it */
        buf_fini(&list);
        return;
    }
    (void)cluster_conn_send_buf(conn, HANDSHAKE_KEYS, &list); /* a new connection repeats it */
}

const struct cluster_role cluster_server_role = {
    .link_open = accept_on_link_open,
    .preamble = accept_on_preamble,
    .frame = accept_on_frame,
};
