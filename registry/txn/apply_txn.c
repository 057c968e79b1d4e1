/* Transactions (api/consul.md 4.4): all operations take place in a nested transaction of
 * LMDB, each seeing what those before it did. If one of them fails the others are still tried, so
 * that all errors are told; then everything is undone, announcements too. */
#include <stdlib.h>

#include "registry/catalog/commands.h"
#include "registry/gc/dead_session.h"
#include "registry/gc/live.h"
#include "registry/kv/apply_kv.h"
#include "registry/kv/kube_heartbeat.h"
#include "registry/kv/kv_state.h"
#include "registry/kv/sessions.h"
#include "registry/query/rows.h"
#include "registry/routes/routes_state.h"
#include "registry/txn/apply_txn.h"

static void add_error(struct txn *t, unsigned op, const struct reg_result *fault)
{
    buf_put_u32(&t->errors, op);
    buf_put_bytes(&t->errors, slice_str(fault->text));
}

static void add_result(struct txn *t, const struct reg_kv *e, bool with_value)
{
    struct reg_kv shown = *e;
    if (!with_value) {
        shown.value = slice_of(NULL, 0);
    }
    struct buf *b = t->scratch;
    buf_reset(b);
    reg_kv_encode(b, &shown);
    stored_must(buf_ok(b) ? 0 : E_NOMEM, "record");
    buf_put_u8(&t->results, REG_TXN_KV);
    buf_put_bytes(&t->results, buf_slice(b));
}

/* Entries below @prefix, by stored key; keys above 440 bytes that share those are in no order. */
static void get_tree(struct txn *t, struct slice prefix)
{
    struct key from;
    struct slice k;
    struct slice v;
    key_kv(&from, slice_of(prefix.p, prefix.len > KV_PLAIN_MAX ? KV_PLAIN_MAX : prefix.len));
    struct live l = live_begin(t->tx, T_KV, key_slice(&from));
    bool more = live_seek(&l, key_slice(&from), &k, &v);
    while (more && buf_ok(&t->results) && t->goes_on(t)) {
        struct reg_kv e;
        struct range_tombstone unused;
        stored_must(reg_kv_decode(v, &e), "key");
        if (slice_starts(e.key, prefix) && dead_session_view_key(t->tx, &e, &unused)) {
            add_result(t, &e, true);
        }
        more = live_next(&l, &k, &v);
    }
    live_end(&l);
}

#define KEY_ARGS(c) (int)(c)->key.len, (c)->key.p

static void get(struct txn *t, const struct reg_kv_op *c, struct reg_result *out)
{
    struct reg_kv e = {.key = c->key};
    bool found = kv_get_entry(t->tx, c->key, &e);
    if (found || c->verb == REG_KV_GET_OR_EMPTY) {
        add_result(t, &e, true);
    } else {
        result_fail(out, E_NOTFOUND, "key \"%.*s\" doesn't exist", KEY_ARGS(c));
    }
}

static void check_index(struct txn *t, const struct reg_kv_op *c, struct reg_result *out)
{
    struct reg_kv e;
    if (!kv_get_entry(t->tx, c->key, &e)) {
        result_fail(out, E_NOTFOUND, "failed index check for key \"%.*s\", key doesn't exist",
                    KEY_ARGS(c));
    } else if (e.modify_index != c->index) {
        result_fail(out, E_INVAL,
                    "failed index check for key \"%.*s\", current modify index %llu != %llu",
                    KEY_ARGS(c), (unsigned long long)e.modify_index, (unsigned long long)c->index);
    } else {
        add_result(t, &e, false);
    }
}

static void check_session(struct txn *t, const struct reg_kv_op *c, struct reg_result *out)
{
    struct reg_kv e;
    if (!kv_get_entry(t->tx, c->key, &e)) {
        result_fail(out, E_NOTFOUND, "failed session check for key \"%.*s\", key doesn't exist",
                    KEY_ARGS(c));
    } else if (!slice_ieq(e.session, c->session)) {
        result_fail(out, E_INVAL,
                    "failed session check for key \"%.*s\", current session \"%.*s\" != \"%.*s\"",
                    KEY_ARGS(c), (int)e.session.len, e.session.p, (int)c->session.len,
                    c->session.p);
    } else {
        add_result(t, &e, false);
    }
}

/* What it means that apply_kv() said false. */
static void refused(const struct reg_kv_op *c, struct reg_result *out)
{
    if (c->verb == REG_KV_LOCK) {
        result_fail(out, E_INVAL, "failed to lock key \"%.*s\", lock is already held", KEY_ARGS(c));
    } else if (c->verb == REG_KV_UNLOCK) {
        result_fail(out, E_INVAL,
                    "failed to unlock key \"%.*s\", lock isn't held, or is held by another session",
                    KEY_ARGS(c));
    } else {
        result_fail(out, E_INVAL, "failed to %s key \"%.*s\", index is stale",
                    c->verb == REG_KV_DELETE_CAS ? "delete" : "set", KEY_ARGS(c));
    }
}

static void change(struct txn *t, const struct reg_kv_op *c, struct reg_result *out)
{
    struct reg_kv e;
    apply_kv(t->r, c, out);
    if (out->status == 0 && !out->ok) {
        refused(c, out);
    }
    bool shows = c->verb == REG_KV_SET || c->verb == REG_KV_CAS || c->verb == REG_KV_LOCK ||
                 c->verb == REG_KV_UNLOCK;
    if (out->status == 0 && shows && kv_get_entry(t->tx, c->key, &e)) {
        add_result(t, &e, false);
    }
}

static void run_kv(struct txn *t, const struct reg_kv_op *c, struct reg_result *out)
{
    struct reg_kv e;
    switch (c->verb) {
        case 0:
            result_fail(out, E_PROTO, "unknown KV verb \"%.*s\"", (int)c->value.len,
                        c->value.len == 0 ? "" : c->value.p);
            return;
        case REG_KV_GET:
        case REG_KV_GET_OR_EMPTY:
            get(t, c, out);
            return;
        case REG_KV_GET_TREE:
            get_tree(t, c->key);
            return;
        case REG_KV_CHECK_INDEX:
            check_index(t, c, out);
            return;
        case REG_KV_CHECK_SESSION:
            check_session(t, c, out);
            return;
        case REG_KV_CHECK_NOT_EXISTS:
            if (kv_get_entry(t->tx, c->key, &e)) {
                result_fail(out, E_EXISTS, "key \"%.*s\" exists", KEY_ARGS(c));
            }
            return;
        default: /* enum reg_kv_verb; apply_kv() refuses what is beyond it */
            change(t, c, out);
            return;
    }
}

/* Consul asks for lock delays before anything else. */
static void check_delays(struct txn *t, const struct reg_txn *c)
{
    for (unsigned i = 0; i < c->n; i++) {
        const struct reg_kv_op *op = &c->ops[i].kv;
        if (c->ops[i].kind == REG_TXN_KV && op->verb == REG_KV_LOCK &&
            lock_is_delayed(t->r, op->key)) {
            struct reg_result fault;
            result_fail(&fault, E_INVAL, "failed to lock key \"%.*s\" due to lock delay",
                        KEY_ARGS(op));
            add_error(t, i, &fault);
        }
    }
}

void txn_run(struct txn *t, const struct reg_txn *c)
{
    for (unsigned i = 0; i < c->n && *t->steps <= STEPS_MAX; i++) {
        struct reg_result one = {.ok = true};
        if (c->ops[i].kind == REG_TXN_KV) {
            run_kv(t, &c->ops[i].kv, &one);
        } else {
            txn_catalog(t, &c->ops[i], &one);
        }
        if (one.status == 0 && !buf_ok(&t->results)) {
            result_fail(&one, E_TOOBIG, "the results of the transaction are too large");
        }
        if (*t->steps > STEPS_MAX) {
            result_fail(&one, E_TOOBIG,
                        "the transaction reads or deletes too much data; split it into smaller "
                        "transactions");
        }
        if (one.status != 0) {
            add_error(t, i, &one);
        }
    }
}

void txn_end(struct txn *t, struct reg_result *out)
{
    stored_must(buf_ok(&t->errors) ? 0 : E_NOMEM, "list of errors");
    out->ok = t->errors.len == 0;
    out->payload = buf_take(out->ok ? &t->results : &t->errors, &out->payload_len);
    buf_fini(&t->results);
    buf_fini(&t->errors);
}

static bool on_row(struct txn *t)
{
    return txn_goes_on(t->r, STEPS_LOOK);
}

/* A transaction can fail, and so be tried again for free: that is why its work is bounded. One that
 * only deletes one entry does not fail (catalog/deregister). */
static bool is_bounded(const struct reg_txn *c)
{
    return c->n != 1 || c->ops[0].kind == REG_TXN_KV || c->ops[0].verb != REG_TXN_DELETE;
}

/* Refreshes the checks of the written instances. This follows all operations, because it changes
 * the ModifyIndex that a check-and-set among them can expect. */
static void txn_refresh_checks(const struct txn *t, const struct reg_txn *c)
{
    for (unsigned i = 0; t->errors.len == 0 && i < c->n; i++) {
        const struct reg_txn_op *op = &c->ops[i];
        if (op->kind == REG_TXN_SERVICE && (op->verb == REG_TXN_SET || op->verb == REG_TXN_CAS)) {
            catalog_refresh_checks(t->r, op->service.node, &op->service);
        }
    }
}

void apply_txn(struct reg *r, const struct reg_txn *c, struct reg_result *out)
{
    struct txn t = {.r = r,
                    .tx = r->tx,
                    .scratch = &r->scratch,
                    .steps = &r->txn_steps,
                    .goes_on = on_row,
                    .results = BUF_INIT,
                    .errors = BUF_INIT};
    t.results.max = TXN_RESULTS_MAX;
    const struct state state = r->state;
    const size_t hashes = r->hashes.len;
    const size_t keys = r->keys.len;
    const size_t routes = routes_pending(r)->text.len;
    const size_t nodes = r->changed_nodes.text.len;
    const uint64_t touches = r->touches;
    const bool all = r->all_changed;
    const struct kube_heartbeat_txn heartbeat = kube_heartbeat_begin(r, c);
    check_delays(&t, c);
    tx_nest_begin(r->tx);
    if (t.errors.len == 0) {
        r->in_txn = is_bounded(c);
        r->txn_steps = 0;
        txn_run(&t, c);
        txn_refresh_checks(&t, c);
        r->in_txn = false;
    }
    txn_end(&t, out);
    tx_nest_end(r->tx, out->ok);
    if (out->ok) {
        kube_heartbeat_end(r, &heartbeat);
    } else {
        r->state = state;
        tx_set_lag(r->tx, state_lags(&state));
        r->hashes.len = hashes;
        r->keys.len = keys;
        name_set_truncate(routes_pending(r), routes);
        name_set_truncate(&r->changed_nodes, nodes);
        kv_discard_ended_sessions(r);
        r->touches = touches;
        r->all_changed = all;
    }
}
