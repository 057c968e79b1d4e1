/* What a cluster seals with when nobody gave it a join secret: keys that it makes itself.
 *
 * A leader that has none makes one. Every other server tells its leader those that it has, and gets
 * all, the leader's first: when it has a new leader, and once a minute. So servers that began apart
 * come to know the keys of both, and the one that leads decides which of them is used. Keys go the
 * way that log entries go: in the clear where servers have neither certificates nor a join secret.
 */
#include "raft/core.h"

#include "base/log/log.h"

enum { AGAIN_MS = 60000, RETRY_MS = 2000 };

static void tell_failure(const struct errmsg *e)
{
    log_warn("raft", "Cannot store a key shared by the servers: error=\"%s\"", e->text);
}

/* Only where there is no join secret to seal with. */
static void make(struct repl *repl)
{
    const struct trust *trust = &repl->options.trust;
    struct errmsg e = {""};
    const bool given = trust->server_key != NULL || !keyring_is_empty(trust->keys);
    if (!given && keyring_begin(repl->options.own_keys, &e) != 0) {
        tell_failure(&e);
    }
}

static void on_answer(const struct outgoing_call *call, int status, struct slice body)
{
    struct repl *repl = call->repl;
    struct errmsg e = {""};
    repl->own_keys.asking = false;
    if (status == 0 && keyring_merge(repl->options.own_keys, body, true, &e) != 0) {
        tell_failure(&e);
    }
    if (status == E_UNSUPPORTED) {
        make(repl); /* whoever leads next learns it */
    }
    const bool done = status == 0 || status == E_UNSUPPORTED;
    repl->own_keys.due_ms = core_now_ms(repl) + (done ? AGAIN_MS : RETRY_MS);
}

static void ask(struct repl *repl, uint64_t leader)
{
    struct buf body = BUF_INIT;
    keyring_export(repl->options.own_keys, &body);
    repl->own_keys.asking = true;
    repl->own_keys.asked = leader;
    const struct outgoing_call call = {.kind = CALL_OWN_KEYS, .to = leader, .done = on_answer};
    call_send(repl, call, buf_slice(&body));
    buf_fini(&body);
}

void own_keys_step(struct repl *repl)
{
    struct own_keys *o = &repl->own_keys;
    const uint64_t now_ms = core_now_ms(repl);
    if (repl->options.own_keys == NULL || !repl->running || o->asking ||
        atomic_load(&repl->stopping)) {
        return;
    }
    if (raft_state(&repl->raft) == RAFT_LEADER) {
        if (o->asked != repl->options.id || now_ms >= o->due_ms) {
            o->asked = repl->options.id;
            o->due_ms = now_ms + AGAIN_MS;
            make(repl);
        }
        return;
    }
    const uint64_t leader = core_leader(repl);
    if (leader != 0 && (leader != o->asked || now_ms >= o->due_ms)) {
        ask(repl, leader);
    }
}

int own_keys_serve(struct repl *repl, struct incoming_call *call)
{
    struct errmsg e = {""};
    int rc = repl->options.own_keys == NULL           ? E_UNSUPPORTED
             : raft_state(&repl->raft) != RAFT_LEADER ? E_NOTLEADER
                                                      : 0;
    rc = rc == 0 ? keyring_merge(repl->options.own_keys, call->request, false, &e) : rc;
    if (rc == 0) {
        keyring_export(repl->options.own_keys, &call->response);
    }
    return rc;
}
