/* HELLO, WELCOME, REFUSED: who may talk to whom. Where there is a join secret, both sides prove
 * between HELLO and WELCOME that they know it (keyring.h), before anything else is looked at:
 *
 *     with certificates   HELLO ─►  ◄─ CHALLENGE  PROOF ─►  ◄─ WELCOME
 *     in the clear        HELLO ─►  ◄─ CHALLENGE  PROOF ─►  ◄─ TLS by what both know now ─►
 *                         HELLO ─►  ◄─ WELCOME
 *
 * The first HELLO in the clear only brings the random number: somebody may have altered it. The
 * side that is called decides first; the caller looks at the answer in the same way, since the two
 * may know different things.
 *
 * A server has one place: where its last HELLO said. A newcomer with the same id from elsewhere is
 * the same server after a move (a pod with a new address), unless the other one is well. */
#include <assert.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/log/log.h"
#include "raft/net/peers_parts.h"
#include "raft/net/shared.h"
#include "registry/feature.h"

static bool is_zero(const uint8_t id[WIRE_CLUSTER_ID])
{
    static const uint8_t zeros[WIRE_CLUSTER_ID];
    return memcmp(id, zeros, sizeof zeros) == 0;
}

static void hex(const uint8_t id[WIRE_CLUSTER_ID], char out[2 * WIRE_CLUSTER_ID + 1])
{
    for (unsigned i = 0; i < WIRE_CLUSTER_ID; i++) {
        (void)snprintf(out + 2 * (size_t)i, 3, "%02x", id[i]); /* always fits */
    }
}

int greet_foreign(const struct peers *p, const struct wire_hello *h, struct errmsg *text)
{
    if ((p->self.sole || h->sole) && h->raft_id != p->self.raft_id) {
        (void)err_set(text, E_DENIED,
                      "development servers cannot form a cluster: %s runs with -dev. Start it "
                      "without -dev, or remove its address from retry_join",
                      p->self.sole ? p->self.name : h->name);
        return WIRE_SOLE;
    }
    if (strcmp(p->self.datacenter, h->datacenter) != 0) {
        (void)err_set(
            text, E_DENIED,
            "datacenters differ: %s has %s, %s has %s; set the same datacenter on all servers",
            p->self.name, p->self.datacenter, h->name, h->datacenter);
        return WIRE_OTHER_DATACENTER;
    }
    if (!is_zero(p->self.cluster) && !is_zero(h->cluster) &&
        memcmp(p->self.cluster, h->cluster, WIRE_CLUSTER_ID) != 0) {
        char ours[2 * WIRE_CLUSTER_ID + 1];
        char theirs[2 * WIRE_CLUSTER_ID + 1];
        hex(p->self.cluster, ours);
        hex(h->cluster, theirs);
        (void)err_set(text, E_DENIED,
                      "the servers belong to different clusters: %s to %s, %s to %s; to move a "
                      "server, back up and empty its data directory",
                      p->self.name, ours, h->name, theirs);
        return WIRE_OTHER_CLUSTER;
    }
    if (h->rules < MIN(p->required_version, (uint8_t)FEATURE_FLOOR) && is_zero(p->self.cluster)) {
        (void)err_set(text, E_DENIED,
                      "%s runs an earlier release than %s supports; first install "
                      "Rollcall " FEATURE_FLOOR_RELEASE " in its cluster, and finalize",
                      h->name, p->self.name);
        return WIRE_OLD_RELEASE;
    }
    if (h->rules < p->required_version) {
        (void)err_set(text, E_DENIED,
                      "%s runs an earlier release with feature version %u, but the cluster needs "
                      "version %u; %sinstall Rollcall %s on it",
                      h->name, h->rules, p->required_version,
                      h->rules < FEATURE_FLOOR
                          ? "stop it, move raft/ and state/ out of its data directory, and "
                          : "",
                      p->self.release);
        return WIRE_OLD_RELEASE;
    }
    return 0;
}

/* Once a minute for each @key; and not too often in all, for strangers choose their names. */
static bool may_tell(struct peers *p, const char *key)
{
    const uint64_t now_ms = clock_mono_ms();
    if (now_ms >= p->told_ms + PEERS_LOGGED_MS) {
        p->told_ms = now_ms;
        p->told = 0;
    }
    return p->told < PEERS_TOLD_MAX && peers_may_log(p, PEERS_LOG_SETTING, key, now_ms) &&
           p->told++ < PEERS_TOLD_MAX;
}

static void tell_twin(struct peers *p, const struct wire_hello *h)
{
    if (strcasecmp(p->self.name, h->name) == 0 && may_tell(p, h->node_id)) {
        log_warn("raft",
                 "Two servers have the same name and cannot be in one cluster. Give each its own "
                 "node_name or -node=NAME: name=%s address=%s other_address=%s",
                 h->name, p->self.host, h->host);
    }
}

/* Both will serve, so somebody must learn that they do not answer alike. */
static void compare(struct peers *p, const struct wire_hello *h)
{
    struct slice ours = slice_str(p->self.shared);
    struct shared_setting s;
    tell_twin(p, h);
    while (shared_differs(&ours, slice_str(h->shared), &s)) {
        char key[WIRE_NAME + 64];
        (void)snprintf(key, sizeof key, "%.*s %s", (int)(s.key.len < 60 ? s.key.len : 60), s.key.p,
                       h->name); /* it fits */
        if (may_tell(p, key)) {
            log_warn("raft",
                     "A setting differs between servers. Set the same value on all servers and "
                     "restart the changed ones: key=%.*s server=%s value=\"%.*s\" other_server=%s "
                     "other_value=\"%.*s\"",
                     (int)s.key.len, s.key.p, p->self.name, (int)s.ours.len, s.ours.p, h->name,
                     (int)s.theirs.len, s.theirs.p);
        }
    }
}

/* Once a minute for each @key. @name: of the other one, "" if it has not said it. */
static void log_refusal(struct peers *p,
                        const char *key,
                        const char *address,
                        const char *name,
                        const char *text)
{
    if (peers_may_log(p, PEERS_LOG_REFUSAL, key, clock_mono_ms())) {
        log_warn("raft",
                 "Peer connection rejected: address=%s server=%s other_server=%s error=\"%s\"",
                 address, p->self.name, name[0] == '\0' ? "unknown" : name, text);
    }
}

int greet_send(struct conn *c, enum frame_type type)
{
    struct wire_hello h = c->p->self;
    h.purpose = type == FRAME_HELLO ? WIRE_PEER : 0;
    if (c->probed_id != 0) {
        probe_fill_hello(c, &h);
    }
    if (type == FRAME_HELLO && c->state == CONN_GREETING && !c->proven) {
        trust_nonce(&c->p->trust, c->talk.caller);
        memcpy(h.nonce, c->talk.caller, sizeof h.nonce);
        if (!keyring_nonce_is_none(h.nonce)) {
            h.shared[0] = '\0'; /* it has not proven who it is: the next one says it, or WELCOME */
        }
    }
    size_t at;
    wire_hello_encode(link_frame_begin(&c->link, type, &at), &h);
    return link_frame_end(&c->link, at);
}

void greet_again(struct conn *c)
{
    assert(c->outgoing);
    if (c->state == CONN_OPEN) {
        (void)greet_send(c, FRAME_HELLO); /* a full queue breaks by itself, and begins with HELLO */
    }
}

/* Say why, and leave the other side time to read it: closing at once might reset the connection
 * before it has. */
void greet_refuse(struct conn *c, enum wire_refusal why, const char *text)
{
    peers_conn_detach(c);
    size_t at;
    struct buf *b = link_frame_begin(&c->link, FRAME_REFUSED, &at);
    buf_put_u8(b, (uint8_t)why);
    buf_put_bytes(b, slice_str(text));
    (void)link_frame_end(&c->link, at); /* it is closed either way */
    c->state = CONN_REFUSING;
    c->deadline_ms = clock_mono_ms() + PEERS_REFUSING_MS;
    peers_due(c->p, c->deadline_ms);
}

/* Who called, without the port, which changes with each try. */
static void remote_host(const struct conn *c, char out[WIRE_ADDRESS])
{
    link_remote_text(&c->link, out, WIRE_ADDRESS);
    char *colon = strrchr(out, ':');
    if (colon != NULL) {
        *colon = '\0';
    }
}

static void refuse_logged(struct conn *c,
                          const struct wire_hello *h,
                          enum wire_refusal why,
                          const char *text)
{
    char from[WIRE_ADDRESS];
    /* A probe has no purpose, and the address of this server. */
    if (h->purpose == 0 || h->host[0] == '\0' || !address_text(h->host, h->port, from)) {
        link_remote_text(&c->link, from, sizeof from);
    }
    /* What it says of itself may change with each try, too: the first words of @text tell the
     * reasons apart and have nothing of that. */
    char host[WIRE_ADDRESS];
    char key[WIRE_ADDRESS + 24];
    remote_host(c, host);
    (void)snprintf(key, sizeof key, "%s %.16s", host, text);
    log_refusal(c->p, key, from, h->name, text);
    if (why == WIRE_SAME_ID && h->purpose == WIRE_PEER) { /* its credentials were accepted */
        rejection_add_clone(c->p, host, h->name, text);
    } else {
        rejection_add(c->p, true, host, h->name, text);
    }
    greet_refuse(c, why, text);
}

static void same_id_text(struct errmsg *text, const char *name, const char *other)
{
    (void)err_set(text, 0,
                  "two servers have the same node ID, %s and %s; give each its own node_id, and if "
                  "a data directory was copied, empty the copy",
                  name, other);
}

static void refuse_same_id(struct conn *c, const struct wire_hello *h, const char *name)
{
    struct errmsg text;
    same_id_text(&text, name, h->name);
    refuse_logged(c, h, WIRE_SAME_ID, text.text);
}

/* Returns true if the failed connection @c may come from a server, unlike a port scan or an HTTP
 * request. */
static bool greet_may_be_server(struct conn *c, int status)
{
    if (c->link.stream.tls != NULL) {
        return status == E_DENIED || strstr(c->link.why.text, "remote error") != NULL;
    }
    return status == E_PROTO ||
           slice_starts(stream_input(&c->link.stream), SLICE_LIT(FRAME_SERVER_MAGIC));
}

void greet_stranger(struct conn *c, int status)
{
    char from[WIRE_ADDRESS];
    remote_host(c, from);
    /* Many may stand behind one address, so each reason counts. */
    char key[WIRE_ADDRESS + 64];
    (void)snprintf(key, sizeof key, "%s %.60s", from,
                   c->link.why.text + strlen(c->link.why.text) / 2);
    log_refusal(c->p, key, from, "", c->link.why.text);
    if (greet_may_be_server(c, status)) {
        rejection_add(c->p, true, from, "", c->link.why.text);
    }
    if (status == E_DENIED && c->link.stream.tls == NULL) {
        greet_refuse(c, WIRE_NO_TLS, "this server accepts only TLS connections (verify_incoming)");
    } else if (status == E_PROTO && c->link.stream.tls == NULL) {
        /* The caller's handshake fails on this frame, so it sees a refusal instead of an outage. */
        greet_refuse(c, WIRE_NO_TLS, "this server has no certificate");
    } else {
        peers_conn_close(c);
    }
}

/* We ourselves, not another server that has our id by mistake. */
static bool is_ourselves(const struct peers *p, const struct wire_hello *h)
{
    return h->raft_id == p->self.raft_id && strcmp(h->node_id, p->self.node_id) == 0 &&
           strcmp(h->host, p->self.host) == 0 && h->port == p->self.port;
}

/* Returns 0 if this server admits the host of @c, which has introduced itself with @h. A member is
 * recognized by the cluster ID, so call this before any reply that contains the ID. */
static int greet_check_host(const struct conn *c,
                            const struct wire_hello *h,
                            bool has_key,
                            struct errmsg *text)
{
    const struct peers *p = c->p;
    const bool is_member =
        !is_zero(h->cluster) && memcmp(p->self.cluster, h->cluster, WIRE_CLUSTER_ID) == 0;
    return peer_filter_check(p->trust.filter, stream_fd(&c->link.stream), has_key || is_member,
                             text);
}

/* ---- the accepting side ---- */

/* Another one that has the id of @r is there, and not long ago it was well. */
static bool is_taken(const struct row *r, const struct wire_hello *h, uint64_t now_ms)
{
    const struct wire_hello *old = &r->pub.hello;
    bool elsewhere = strcmp(old->host, h->host) != 0 || old->port != h->port;
    return r->pub.has_hello && elsewhere && (r->in != NULL || r->pub.connected) &&
           now_ms < r->pub.heard_ms + PEERS_SAME_ID_MS;
}

static int accept_peer(struct conn *c, const struct wire_hello *h)
{
    struct peers *p = c->p;
    uint64_t now_ms = clock_mono_ms();
    char address[WIRE_ADDRESS];
    if (h->host[0] == '\0' || h->port == 0 || !address_text(h->host, h->port, address)) {
        return E_PROTO;
    }
    struct row *r = row_find(p, h->raft_id);
    r = r != NULL ? r : row_add(p, h->raft_id, address);
    if (r == NULL) {
        refuse_logged(c, h, WIRE_BUSY, "the limit of known servers is reached");
        return 0;
    }
    if (is_taken(r, h, now_ms)) {
        refuse_same_id(c, h, r->pub.hello.name);
        return 0;
    }
    peers_conn_open_as(c, r);
    bool moved = row_introduced(p, r, h, now_ms);
    compare(p, h);
    (void)greet_send(c, FRAME_WELCOME); /* the queue is empty; without memory, it times out */
    peers_send_status(p, c);
    if (moved && r->out != NULL) {
        peers_conn_close(r->out);
    }
    if (r->out == NULL) {
        dial_now(p, r);
    }
    return 0;
}

/* Nothing of the stream may be read here, so reading ends. */
static int accept_stream(struct conn *c, const struct wire_hello *h)
{
    stream_pause(&c->link.stream, true);
    c->hello = *h;
    c->state = CONN_HANDING;
    c->deadline_ms = clock_mono_ms() + c->p->stall_ms;
    peers_due(c->p, c->deadline_ms);
    return greet_send(c, FRAME_WELCOME);
}

/* It knows the join secret, or need not. */
static int accept_hello(struct conn *c, const struct wire_hello *h, bool has_key)
{
    struct peers *p = c->p;
    struct errmsg text;
    if (!trust_is_sufficient(&p->trust, &c->talk)) { /* it became required in mid-handshake */
        refuse_logged(c, h, WIRE_NO_SECRET, trust_mismatch(&p->trust, &c->talk, true));
        return 0;
    }
    if (greet_check_host(c, h, has_key, &text) != 0) {
        refuse_logged(c, h, WIRE_NO_SECRET, text.text);
        return 0;
    }
    int why = greet_foreign(p, h, &text);
    if (why != 0) {
        refuse_logged(c, h, (enum wire_refusal)why, text.text);
        return 0;
    }
    if (is_ourselves(p, h)) { /* the dialing end, which is ours, hangs up */
        return greet_send(c, FRAME_WELCOME);
    }
    if (h->raft_id == p->self.raft_id) {
        refuse_same_id(c, h, p->self.name);
        return 0;
    }
    switch (h->purpose) {
        case WIRE_PEER:
            return accept_peer(c, h);
        case WIRE_STREAM:
            return accept_stream(c, h);
        default:
            return E_PROTO;
    }
}

/* Proofs in a session with certificates hold for that one only. */
static void bind_proofs(struct conn *c)
{
    if (c->link.stream.tls != NULL) {
        tls_binding(c->link.stream.tls, c->talk.binding);
    }
}

int greet_on_hello(struct conn *c, struct slice payload)
{
    const struct trust *trust = &c->p->trust;
    struct wire_hello h;
    if (wire_hello_decode(payload, &h) != 0 || h.raft_id == 0) {
        return E_PROTO;
    }
    if (c->proven) {
        return accept_hello(c, &h, true);
    }
    memcpy(c->talk.caller, h.nonce, sizeof h.nonce);
    struct keyring *keys = trust_choose_ring(trust, &c->talk);
    if (keyring_is_empty(keys)) { /* we know no secret, either */
        return accept_hello(c, &h, false);
    }
    if (keyring_nonce_is_none(h.nonce) && !trust_asks(trust, true)) {
        return accept_hello(c, &h, false);
    }
    if (trust_caller_lacks_key(&c->talk)) {
        refuse_logged(c, &h, WIRE_NO_SECRET, trust_mismatch(trust, &c->talk, true));
        return 0;
    }
    c->hello = h;
    c->state = CONN_PROVING;
    bind_proofs(c);
    size_t at;
    keyring_challenge(keys, &c->talk, link_frame_begin(&c->link, FRAME_CHALLENGE, &at));
    return link_frame_end(&c->link, at);
}

int greet_on_proof(struct conn *c, struct slice payload)
{
    const struct wire_hello h = c->hello;
    if (!trust_accepts(&c->p->trust, &c->talk, payload)) {
        refuse_logged(c, &h, WIRE_NO_SECRET, trust_mismatch(&c->p->trust, &c->talk, false));
        return 0;
    }
    if (c->link.stream.tls != NULL) {
        return accept_hello(c, &h, true);
    }
    c->proven = true;
    c->state = CONN_GREETING;
    return link_encrypt(&c->link, c->talk.secret);
}

/* It has something new to say of itself: that it is a member of a cluster now. */
int greet_on_hello_again(struct conn *c, struct slice payload)
{
    struct wire_hello h;
    struct errmsg text;
    const struct wire_hello *old = &c->row->pub.hello;
    if (wire_hello_decode(payload, &h) != 0 || h.raft_id != old->raft_id ||
        h.purpose != WIRE_PEER || strcmp(h.host, old->host) != 0 || h.port != old->port) {
        return E_PROTO;
    }
    int why = greet_foreign(c->p, &h, &text);
    if (why == 0) {
        (void)row_introduced(c->p, c->row, &h, clock_mono_ms()); /* it has not moved */
        return 0;
    }
    struct conn *out = c->row->out;
    if (out != NULL) {
        peers_conn_close(out);
        dial_now(c->p, c->row); /* it is refused, and stays a row that fails */
    }
    refuse_logged(c, &h, (enum wire_refusal)why, text.text);
    return 0;
}

/* ---- the dialing side ---- */

/* Who answers is not whom @c was dialed for: move to the right row. NULL: there is no room. */
static struct row *rebind(struct conn *c, const struct wire_hello *h)
{
    struct peers *p = c->p;
    struct row *was = c->row;
    struct row *r = row_find(p, h->raft_id);
    if (r == NULL && was->pub.raft_id == 0) {
        was->pub.raft_id = h->raft_id;
        return was;
    }
    r = r != NULL ? r : row_add(p, h->raft_id, was->pub.address);
    if (r == NULL) {
        return NULL;
    }
    peers_conn_detach(c);
    list_splice(&r->joins, &was->joins);
    if (was->pub.raft_id == 0) {
        dial_spread(p, was);
        row_remove(p, was);
    } else {
        was->suspect = false;
        was->next_ms = clock_mono_ms() + PEERS_BACKOFF_MAX_MS;
    }
    return r;
}

/* By our will: it is no server of ours. */
static int turn_away(struct conn *c, const char *text)
{
    if (c->row != NULL) {
        log_refusal(c->p, c->row->pub.address, c->row->pub.address, c->row->pub.hello.name, text);
    }
    peers_conn_failed(c, E_DENIED, text);
    return 0;
}

int greet_on_challenge(struct conn *c, struct slice payload)
{
    size_t at;
    bind_proofs(c);
    struct buf *b = link_frame_begin(&c->link, FRAME_PROOF, &at);
    int rc = c->proven ? E_PROTO : trust_answer(&c->p->trust, &c->talk, payload, b);
    /* Who has another secret gets an empty proof, and so learns why this ends. */
    int sent = link_frame_end(&c->link, at);
    c->proven = rc == 0;
    if (rc == 0 && c->link.stream.tls == NULL) {
        c->state = CONN_PROVING;
        link_expect(&c->link, c->talk.secret);
    }
    if (rc == E_DENIED) {
        return turn_away(c, trust_mismatch(&c->p->trust, &c->talk, false));
    }
    return rc != 0 ? rc : sent;
}

int greet_on_welcome(struct conn *c, struct slice payload)
{
    struct peers *p = c->p;
    struct row *r = c->row;
    struct wire_hello h;
    struct errmsg text;
    if (wire_hello_decode(payload, &h) != 0 || h.raft_id == 0) {
        return E_PROTO;
    }
    if ((!c->proven && trust_asks(&p->trust, false)) || !trust_is_sufficient(&p->trust, &c->talk)) {
        return turn_away(c, trust_mismatch(&p->trust, &c->talk, true));
    }
    if (greet_check_host(c, &h, c->proven, &text) != 0) {
        return turn_away(c, text.text);
    }
    if (c->probed_id != 0) {
        probe_finish(c, NULL, false);
        peers_conn_close(c);
        return 0;
    }
    refusal_remove(&p->census, c->target);
    if (is_ourselves(p, &h)) {
        char at[WIRE_ADDRESS];
        link_remote_text(&c->link, at, sizeof at);
        peers_conn_close(c);
        dial_ourselves(p, r, at);
        return 0;
    }
    if (greet_foreign(p, &h, &text) != 0) {
        return turn_away(c, text.text);
    }
    if (h.raft_id == p->self.raft_id) {
        same_id_text(&text, p->self.name, h.name);
        peers_conn_failed(c, E_EXISTS, text.text);
        return 0;
    }
    r = r->pub.raft_id == h.raft_id ? r : rebind(c, &h);
    if (r == NULL) {
        peers_conn_failed(c, E_FULL, "the limit of known servers is reached");
        return 0;
    }
    peers_conn_open_as(c, r);
    (void)row_introduced(p, r, &h, clock_mono_ms()); /* we have just reached it where it is */
    compare(p, &h);
    refusal_remove(&p->census, r->pub.address); /* a connected server is not asked there again */
    dial_done(p, r);
    peers_send_status(p, c);
    return 0;
}

/* The text may hold anything; the log escapes it. */
int greet_on_refused(struct conn *c, struct slice payload)
{
    struct rd rd = rd_of(payload);
    uint8_t why = rd_u8(&rd);
    struct slice said = rd_bytes(&rd);
    struct errmsg text;
    if (!rd_ok(&rd)) {
        return E_PROTO;
    }
    (void)err_set(&text, E_DENIED, "refused (%u): %.*s", why,
                  (int)(said.len < 400 ? said.len : 400), said.p == NULL ? "" : said.p);
    if (c->row != NULL) {
        log_refusal(c->p, c->row->pub.address, c->row->pub.address, c->row->pub.hello.name,
                    text.text);
    }
    c->is_unrelated = why == WIRE_OTHER_DATACENTER || why == WIRE_SOLE;
    peers_conn_failed(c, why == WIRE_BUSY ? E_BUSY : E_DENIED, text.text);
    return 0;
}
