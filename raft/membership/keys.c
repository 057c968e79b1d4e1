/* Changes and lists the cluster encryption keys of all servers.
 *
 * Each server has its own keyring. The server that receives the request changes its keyring, and
 * calls every live server once. As in Consul, the response names a server that failed, and the
 * operator repeats the request. Keys are sealed with the primary key, so that an eavesdropper does
 * not learn a new one. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/codec.h"
#include "base/log/log.h"
#include "raft/core.h"

enum { ERROR_TEXT_MAX = 256 };

/* One request to all servers. */
struct keys_round {
    struct reg_cluster_req *request;
    unsigned n_pending;               /* calls without a response */
    char names[PEERS_MAX][WIRE_NAME]; /* by the tag of a call */
};

struct key_change {
    enum reg_keyring_op op;
    struct slice key;
};

FIELDS(key_change, ENUM8(op), BYTES(key), CHECK(m->op <= REG_KEYRING_REMOVE));

/* ---- The keyring of this server ---- */

/* Changes the keyring, and appends all its keys to @list, with the primary key first. */
static int keys_change(struct repl *repl,
                       struct key_change change,
                       struct buf *list,
                       struct errmsg *e)
{
    static const char *const names[] = {[REG_KEYRING_INSTALL] = "install",
                                        [REG_KEYRING_USE] = "use",
                                        [REG_KEYRING_REMOVE] = "remove"};
    char texts[KEYRING_MAX][KEYRING_TEXT];
    struct keyring *ring = repl->options.trust.keys;
    keyring_sync_update_own(repl);
    const int rc = keyring_change(ring, change.op, change.key, e);
    keyring_sync_update_own(repl); /* the generation must be on disk before the response */
    if (rc != 0) {
        return rc;
    }
    if (change.op != REG_KEYRING_LIST) {
        log_info("raft", "The keyring was changed: operation=%s", names[change.op]);
    }
    const unsigned n = keyring_list(ring, texts);
    for (unsigned i = 0; i < n; i++) {
        buf_put_bytes(list, slice_str(texts[i]));
    }
    explicit_bzero(texts, sizeof texts);
    return 0;
}

int keys_serve(struct repl *repl, struct incoming_call *call)
{
    struct keyring *ring = repl->options.trust.keys;
    struct buf request = BUF_INIT;
    struct buf list = BUF_INIT;
    struct key_change change;
    struct errmsg e = {""};
    int rc = E_DENIED;
    if (keyring_unseal(ring, call->request, &request)) {
        const bool is_valid = key_change_unpack_row(buf_slice(&request), &change) == 0;
        rc = is_valid ? keys_change(repl, change, &list, &e) : E_PROTO;
    }
    if (rc == 0) {
        keyring_seal(ring, buf_slice(&list), &call->response);
    } else {
        buf_add_str(&call->response, e.text[0] != '\0' ? e.text : err_text(rc));
    }
    buf_fini(&request);
    buf_fini(&list);
    return rc;
}

/* ---- The keyrings of all servers ---- */

static void keys_add_failure(struct reg_keyring *result, const char *name, struct slice why)
{
    if (result->n_failed++ == 0) {
        (void)snprintf(result->failed, sizeof result->failed, "%s", name);
        (void)err_set(&result->why, 0, "%.*s", (int)MIN(why.len, ERROR_TEXT_MAX),
                      why.p == NULL ? "" : why.p);
    }
}

static void keys_add_key(struct reg_keyring *result, struct slice text, bool is_primary)
{
    unsigned i = 0;
    while (i < result->n_keys && !slice_is(text, result->keys[i].text)) {
        i++;
    }
    if (i == REG_KEYS_MAX || text.len >= REG_KEY_TEXT) {
        return; /* a key that does not fit is not listed */
    }
    if (i == result->n_keys) {
        result->keys[result->n_keys++] = (struct reg_key){.servers = 0};
        memcpy(result->keys[i].text, text.p, text.len);
    }
    result->keys[i].servers++;
    result->keys[i].primaries += is_primary ? 1 : 0;
}

static void keys_add_list(struct reg_keyring *result, struct slice list)
{
    struct rd in = rd_of(list);
    for (unsigned i = 0; i < KEYRING_MAX && rd_left(&in) > 0 && rd_ok(&in); i++) {
        const struct slice text = rd_bytes(&in);
        if (rd_ok(&in) && text.len > 0) {
            keys_add_key(result, text, i == 0);
        }
    }
}

static void keys_reply_when_complete(struct keys_round *round)
{
    if (round->n_pending == 0) {
        admin_reply(round->request, 0, "");
        free(round);
    }
}

static void on_keys_response(const struct outgoing_call *call, int status, struct slice body)
{
    struct keys_round *round = call->arg;
    struct buf list = BUF_INIT;
    if (status == 0 && keyring_unseal(call->repl->options.trust.keys, body, &list)) {
        keys_add_list(round->request->keyring, buf_slice(&list));
    } else if (status == 0 || status == E_DENIED) { /* one side could not unseal the message */
        keys_add_failure(round->request->keyring, round->names[call->tag],
                         slice_str("the servers have different primary keys; repeat keyring "
                                   "-install and -use on the server that missed the rotation"));
    } else {
        const char *reason = status == E_NOTLEADER
                                 ? "the server is stopping or has stalled; try again"
                                 : err_text(status);
        keys_add_failure(round->request->keyring, round->names[call->tag],
                         body.len > 0 ? body : slice_str(reason));
    }
    buf_fini(&list);
    round->n_pending--;
    keys_reply_when_complete(round);
}

static void keys_send_to_all(struct repl *repl, struct keys_round *round, struct key_change change)
{
    struct reg_keyring *result = round->request->keyring;
    struct outgoing_call call = {.kind = CALL_KEYS, .done = on_keys_response, .arg = round};
    struct buf plain = BUF_INIT;
    struct buf sealed = BUF_INIT;
    const struct peer *peer;
    key_change_pack(&plain, &change);
    keyring_seal(repl->options.trust.keys, buf_slice(&plain), &sealed);
    for (unsigned i = 0; buf_ok(&sealed) && (peer = peers_at(repl->peers, i)) != NULL; i++) {
        if (!peer->has_hello || (peer->state != PEER_ALIVE && peer->state != PEER_LEAVING)) {
            continue;
        }
        result->n_servers++;
        if (relay_reaches(repl, peer)) {
            call.to = peer->raft_id;
            call.tag = round->n_pending++;
            memcpy(round->names[call.tag], peer->hello.name, WIRE_NAME);
            call_send(repl, call, buf_slice(&sealed));
        } else {
            keys_add_failure(result, peer->hello.name, slice_str("the server is unreachable"));
        }
    }
    buf_fini(&plain);
    buf_fini(&sealed);
}

void keys_start(struct repl *repl, struct reg_cluster_req *request)
{
    struct reg_keyring *result = request->keyring;
    const struct key_change change = {result->op, result->key};
    struct keyring *ring = repl->options.trust.keys;
    struct keys_round *round = keyring_is_empty(ring) ? NULL : calloc(1, sizeof *round);
    if (round == NULL) {
        admin_reply(request, E_UNSUPPORTED, "no cluster encryption key is configured (encrypt)");
        return;
    }
    round->request = request;
    /* A rejected server may change its keys, because that is how it returns after a missed
     * rotation. */
    if (change.op != REG_KEYRING_LIST && !keyring_sync_reaches_majority(repl) &&
        !keyring_sync_is_rejected(repl)) {
        result->n_servers++;
        keys_add_failure(result, repl->options.node_name,
                         slice_str("this server does not reach a majority of the voters, so it "
                                   "has changed no keys; restore the quorum first"));
        keys_reply_when_complete(round);
        return;
    }
    /* The calls are sent first, so that they are sealed with a key that the other servers have. */
    if (repl->peers != NULL && !result->local) {
        keys_send_to_all(repl, round, change);
    }
    struct buf list = BUF_INIT;
    struct errmsg e = {""};
    result->n_servers++;
    if (keys_change(repl, change, &list, &e) == 0) {
        keys_add_list(result, buf_slice(&list));
    } else {
        keys_add_failure(result, repl->options.node_name, slice_str(e.text));
    }
    buf_fini(&list);
    keys_reply_when_complete(round);
}
