/* Each server has a keyring of its own; a change is made here, and every server that is alive is
 * asked to do the same. Nobody is told twice: who fails is named, and the operator tries again, as
 * with Consul.
 *
 * Keys travel sealed by the primary key, so that a new one does not become known to who listens. */
#include "raft/core.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/log/log.h"

/* One question to all. */
struct keys_round {
    struct reg_cluster_req *q;
    struct keyring *keys;
    unsigned left; /* answers that are still to come, and one until all were asked */
};

/* What one server was asked. */
struct keys_question {
    struct keys_round *round;
    char name[WIRE_NAME];
};

/* ---- one server's part ---- */

/* Change the ring, and append all its keys, the primary first. */
static int keys_change(struct keyring *k,
                       enum reg_keyring_op op,
                       struct slice key,
                       struct buf *list,
                       struct errmsg *e)
{
    char texts[KEYRING_MAX][KEYRING_TEXT];
    int rc = keyring_change(k, op, key, e);
    if (rc != 0) {
        return rc;
    }
    if (op != REG_KEYRING_LIST) {
        log_info("raft", "The keyring was changed: operation=%s",
                 op == REG_KEYRING_INSTALL ? "install"
                 : op == REG_KEYRING_USE   ? "use"
                                           : "remove");
    }
    unsigned n = keyring_list(k, texts);
    for (unsigned i = 0; i < n; i++) {
        buf_put_bytes(list, slice_str(texts[i]));
    }
    explicit_bzero(texts, sizeof texts);
    return 0;
}

void keys_call(struct repl *repl, struct peer_call *call, struct slice body)
{
    struct buf question = BUF_INIT;
    struct buf list = BUF_INIT;
    struct buf answer = BUF_INIT;
    struct errmsg e = {""};
    int rc = E_DENIED;
    if (keyring_unseal(repl->options.trust.keys, body, &question)) {
        struct rd rd = rd_of(buf_slice(&question));
        uint8_t op = rd_u8(&rd);
        struct slice key = rd_bytes(&rd);
        rc = !rd_done(&rd) || op > REG_KEYRING_REMOVE
                 ? E_PROTO
                 : keys_change(repl->options.trust.keys, (enum reg_keyring_op)op, key, &list, &e);
    }
    if (rc == 0) {
        keyring_seal(repl->options.trust.keys, buf_slice(&list), &answer);
    } else {
        buf_add_str(&answer, e.text[0] != '\0' ? e.text : err_text(rc));
    }
    peers_answer(call, buf_ok(&answer) ? rc : E_NOMEM, buf_slice(&answer));
    buf_fini(&question);
    buf_fini(&list);
    buf_fini(&answer);
}

/* ---- all of them ---- */

static void keys_note_failure(struct reg_keyring *to, const char *name, struct slice why)
{
    if (to->n_failed++ == 0) {
        (void)snprintf(to->failed, sizeof to->failed, "%s", name);
        (void)snprintf(to->why.text, sizeof to->why.text, "%.*s",
                       (int)(why.len < 256 ? why.len : 256), why.p == NULL ? "" : why.p);
    }
}

static void keys_note_key(struct reg_keyring *to, struct slice text, bool primary)
{
    unsigned i = 0;
    while (i < to->n_keys && !slice_is(text, to->keys[i].text)) {
        i++;
    }
    if (i == REG_KEYS_MAX || text.len >= REG_KEY_TEXT) {
        return; /* more than fit are not listed */
    }
    if (i == to->n_keys) {
        to->keys[to->n_keys++] = (struct reg_key){.servers = 0};
        memcpy(to->keys[i].text, text.p, text.len);
    }
    to->keys[i].servers++;
    to->keys[i].primaries += primary ? 1 : 0;
}

static void keys_note_list(struct reg_keyring *to, struct slice list)
{
    struct rd rd = rd_of(list);
    for (unsigned i = 0; i < KEYRING_MAX && rd_left(&rd) > 0 && rd_ok(&rd); i++) {
        struct slice text = rd_bytes(&rd);
        if (rd_ok(&rd) && text.len > 0) {
            keys_note_key(to, text, i == 0);
        }
    }
}

static void keys_one_less(struct keys_round *round)
{
    if (--round->left == 0) {
        members_reply(round->q, NULL, 0, "");
        free(round);
    }
}

static void on_answer(void *arg, int status, struct slice body)
{
    struct keys_question *a = arg;
    struct keys_round *round = a->round;
    struct buf list = BUF_INIT;
    if (status == 0 && keyring_unseal(round->keys, body, &list)) {
        keys_note_list(round->q->keyring, buf_slice(&list));
    } else {
        keys_note_failure(round->q->keyring, a->name,
                          body.len > 0 ? body : slice_str(err_text(status)));
    }
    buf_fini(&list);
    free(a);
    keys_one_less(round);
}

static void keys_ask(struct repl *repl,
                     struct keys_round *round,
                     const struct peer *p,
                     struct slice question)
{
    struct reg_keyring *to = round->q->keyring;
    struct keys_question *a = relay_reaches(repl, p) ? calloc(1, sizeof *a) : NULL;
    to->n_servers++;
    if (a == NULL) {
        keys_note_failure(to, p->hello.name, slice_str("the server is unreachable"));
        return;
    }
    a->round = round;
    memcpy(a->name, p->hello.name, sizeof a->name);
    round->left++;
    relay_send(repl, p->raft_id, CALL_KEYS, question, CORE_ASK_MS, on_answer, a);
}

static void keys_ask_all(struct repl *repl, struct keys_round *round)
{
    const struct reg_keyring *k = round->q->keyring;
    struct buf plain = BUF_INIT;
    struct buf question = BUF_INIT;
    const struct peer *p;
    buf_put_u8(&plain, (uint8_t)k->op);
    buf_put_bytes(&plain, k->key);
    keyring_seal(round->keys, buf_slice(&plain), &question);
    for (unsigned i = 0; buf_ok(&question) && (p = peers_at(repl->peers, i)) != NULL; i++) {
        if (p->has_hello && (p->state == PEER_ALIVE || p->state == PEER_LEAVING)) {
            keys_ask(repl, round, p, buf_slice(&question));
        }
    }
    buf_fini(&plain);
    buf_fini(&question);
}

void keys_serve(struct repl *repl, struct reg_cluster_req *q)
{
    struct reg_keyring *k = q->keyring;
    struct buf list = BUF_INIT;
    char none[KEYRING_MAX][KEYRING_TEXT];
    struct errmsg e = {""};
    struct keys_round *round = calloc(1, sizeof *round);
    if (round == NULL || keyring_list(repl->options.trust.keys, none) == 0) {
        free(round);
        members_reply(q, NULL, E_UNSUPPORTED, "no cluster encryption key is configured (encrypt)");
        return;
    }
    explicit_bzero(none, sizeof none);
    *round = (struct keys_round){.q = q, .keys = repl->options.trust.keys, .left = 1};
    /* The others first, whom the question reaches sealed by a key that they have. */
    if (repl->peers != NULL && !k->local) {
        keys_ask_all(repl, round);
    }
    k->n_servers++;
    if (keys_change(repl->options.trust.keys, k->op, k->key, &list, &e) == 0) {
        keys_note_list(k, buf_slice(&list));
    } else {
        keys_note_failure(k, repl->options.node_name, slice_str(e.text));
    }
    buf_fini(&list);
    keys_one_less(round);
}
