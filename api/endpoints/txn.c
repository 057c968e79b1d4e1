/* Transactions (api/consul.md 4.4): the request, keys, the answer; txn_catalog.c has nodes,
 * services and checks. One that only reads does not go through the log, and answers in Consul's
 * other form, with the query's metadata. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "api/endpoints/authorize_catalog.h"
#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "api/endpoints/ownership.h"
#include "api/endpoints/split_guard.h"
#include "api/endpoints/txn_catalog.h"
#include "api/json/render.h"
#include "registry/acl/acl_rules.h"
#include "registry/txn/txn_read.h"

#define COUNT(a) (sizeof(a) / sizeof(a)[0])

struct kv_op {
    struct slice verb, key, value, session;
    uint64_t flags, index;
};

/* Of several in one operation Consul takes the first in this order. */
struct op {
    const struct kv_op *kv;
    const struct txn_node_op *node;
    const struct txn_service_op *service;
    const struct txn_check_op *check;
};

static const struct decode_field kv_fields[] = {
    DECODE_FIELD("Verb", STR, struct kv_op, verb),
    DECODE_FIELD("Key", TEXT, struct kv_op, key),
    DECODE_FIELD("Value", BASE64, struct kv_op, value),
    DECODE_FIELD("Flags", U64, struct kv_op, flags),
    DECODE_FIELD("Index", U64, struct kv_op, index),
    DECODE_FIELD("Session", STR, struct kv_op, session),
    DECODE_SKIP("LockIndex"),
    DECODE_SKIP("CreateIndex"),
    DECODE_SKIP("ModifyIndex"),
    DECODE_SKIP("Namespace"),
    DECODE_SKIP("Partition"),
};
static const struct decode_object kv_object = {
    "KVTxnOp", sizeof(struct kv_op), kv_fields, COUNT(kv_fields), false, false};

static const struct decode_field op_fields[] = {
    DECODE_SUB("KV", OBJECT, struct op, kv, &kv_object),
    DECODE_SUB("Node", OBJECT, struct op, node, &txn_node_object),
    DECODE_SUB("Service", OBJECT, struct op, service, &txn_service_object),
    DECODE_SUB("Check", OBJECT, struct op, check, &txn_check_object),
};
static const struct decode_object op_object = {
    "TxnOp", sizeof(struct op), op_fields, COUNT(op_fields), false, false};

static const struct {
    const char *name;
    uint8_t verb;
    bool writes;
} verbs[] = {
    {"set", REG_KV_SET, true},
    {"cas", REG_KV_CAS, true},
    {"lock", REG_KV_LOCK, true},
    {"unlock", REG_KV_UNLOCK, true},
    {"get", REG_KV_GET, false},
    {"get-or-empty", REG_KV_GET_OR_EMPTY, false},
    {"get-tree", REG_KV_GET_TREE, false},
    {"check-index", REG_KV_CHECK_INDEX, false},
    {"check-session", REG_KV_CHECK_SESSION, false},
    {"check-not-exists", REG_KV_CHECK_NOT_EXISTS, false},
    {"delete", REG_KV_DELETE, true},
    {"delete-cas", REG_KV_DELETE_CAS, true},
    {"delete-tree", REG_KV_DELETE_TREE, true},
};

/* The request as it goes on; api_req.user. */
struct txn {
    struct reg_txn_op *ops; /* room for one for each element of the body */
    unsigned n;
    bool writes;
    bool filtered;        /* ACLs have removed a result */
    bool behind;          /* what it writes to may have moved, and this store not know */
    unsigned sent;        /* commands before this one: handler_deletes_more() */
    struct slice results; /* as struct reg_result says */
    struct advice advice;
};

static void add_kv(struct txn *t, const struct kv_op *in)
{
    struct reg_kv_op *op = &t->ops[t->n++].kv;
    /* A verb that nobody knows is told by the command, in its place among the errors. */
    *op = (struct reg_kv_op){.key = in->key, .value = in->verb};
    for (size_t i = 0; i < COUNT(verbs); i++) {
        if (slice_is(in->verb, verbs[i].name)) {
            *op = (struct reg_kv_op){.verb = verbs[i].verb,
                                     .key = in->key,
                                     .value = in->value,
                                     .flags = in->flags,
                                     .index = in->index,
                                     .session = in->session};
            t->writes = t->writes || verbs[i].writes;
        }
    }
}

/* ---- answering ---- */

static void open_results(struct json *j)
{
    json_emit(j, "{Results:");
}

/* What follows the results; @t only read: the metadata of the query behind it. @looked: the state
 * was asked. What is refused before that knows of no index and no leader. */
static void close_results(struct api_req *r, const struct txn *t, bool looked, struct json *j)
{
    if (!t->writes) {
        bool known_leader = looked; /* the leader has vouched for the state */
        uint64_t contact_ms = 0;
        char digits[24];
        if (looked && api_consistency(r) == API_STALE) {
            api_contact(r, &known_leader, &contact_ms);
        }
        json_emit(j, "Index:?,LastContact:?,KnownLeader:?", J(looked ? 1 : 0),
                  J(contact_ms * 1000000) /* a Go duration */, J_BOOL(known_leader));
        json_emit(j, "ConsistencyLevel:'',NotModified:false,Backend:0");
        json_emit(j, "ResultsFilteredByACLs:?", J_BOOL(t->filtered && !r->who->anonymous));
        (void)snprintf(digits, sizeof digits, "%" PRIu64, contact_ms);
        api_set_header(r, "X-Consul-Knownleader", slice_str(known_leader ? "true" : "false"));
        api_set_header(r, "X-Consul-Lastcontact", slice_str(digits));
    }
    json_obj_end(j);
}

static void add_error(struct json *j, uint32_t op, struct slice what)
{
    json_emit(j, "{OpIndex:?,What:?}", J(op), J(what));
}

static void begin_errors(struct json *j)
{
    open_results(j);
    json_emit(j, "null,Errors:[");
}

static void reply_errors(struct api_req *r, struct json *j, const struct buf *b)
{
    json_arr_end(j);
    close_results(r, r->user, false, j);
    api_reply(r, 409, "application/json", buf_slice(b));
}

static void render_failed(struct api_req *r, struct slice payload, struct buf *out)
{
    struct json j = json_to(out);
    struct rd it = rd_of(payload);
    begin_errors(&j);
    while (rd_ok(&it) && rd_left(&it) > 0) {
        uint32_t op = rd_u32(&it);
        add_error(&j, op, rd_bytes(&it));
    }
    json_arr_end(&j);
    close_results(r, r->user, true, &j);
}

/* One result that the command gave; through another server, so that it may be anything. */
static void render_result(struct api_req *r, struct json *j, uint8_t kind, struct slice record)
{
    struct reg_kv e;
    json_obj(j);
    if (kind != REG_TXN_KV) {
        txn_render_catalog(j, handler_datacenter(r), kind, record);
    } else if (reg_kv_decode(record, &e) == 0) {
        json_key(j, "KV");
        render_kv(j, &e);
    }
    json_obj_end(j);
}

/* Returns true, and sets @rule, if @op gets a key that the caller cannot read. Its result is then
 * omitted, whether or not the key exists. */
static bool gets_hidden_key(const struct api_req *r,
                            const struct reg_txn_op *op,
                            struct acl_rule *rule)
{
    if (op->kind != REG_TXN_KV ||
        (op->kv.verb != REG_KV_GET && op->kv.verb != REG_KV_GET_OR_EMPTY)) {
        return false;
    }
    *rule = (struct acl_rule){.resource = ACL_KEY, .name = op->kv.key, .access = ACL_READ};
    return !acl_may(r->acl, ACL_KEY, op->kv.key, ACL_READ);
}

/* Names the rule for the first omitted key in the successful response to @t. */
static void name_missing_rule(struct api_req *r, const struct txn *t)
{
    enum { RULE_MAX = 1024 }; /* bytes; proxies limit the size of the headers */
    struct acl_rule rule;
    for (unsigned i = 0; i < t->n; i++) {
        if (gets_hidden_key(r, &t->ops[i], &rule)) {
            struct buf *text = api_buf(r);
            if (acl_rule_suggest(&rule, text) && buf_ok(text) && text->len <= RULE_MAX) {
                api_set_header(r, "X-Acl-Missing-Rule", buf_slice(text));
            }
            return;
        }
    }
}

static void render_done(struct api_req *r, struct buf *out)
{
    struct txn *t = r->user;
    struct json j = json_to(out);
    struct rd it = rd_of(t->results);
    open_results(&j);
    json_arr(&j);
    while (rd_ok(&it) && rd_left(&it) > 0) {
        uint8_t kind = rd_u8(&it);
        struct slice record = rd_bytes(&it);
        if (rd_ok(&it) && authorize_shows(r, kind, record)) {
            render_result(r, &j, kind, record);
        } else if (r->acl != NULL) {
            t->filtered = true;
        }
    }
    json_emit(&j, "],Errors:null");
    name_missing_rule(r, t);
    close_results(r, t, true, &j);
}

static void propose_txn(struct api_req *r);

static void on_applied(struct api_req *r, int status, const struct reg_result *result)
{
    struct txn *asked = r->user;
    if (status != 0 || result->status != 0) {
        api_reply_proposal_error(r, status, result);
        return;
    }
    if (asked->n == 1 && handler_deletes_more(r, &asked->ops[0], result, &asked->sent)) {
        propose_txn(r);
        return;
    }
    struct slice payload = slice_of(result->payload, result->payload_len);
    if (result->ok) {
        struct txn *t = r->user;
        t->results = payload;
        api_reply_render(r, render_done);
    } else {
        struct buf *b = api_buf(r);
        render_failed(r, payload, b);
        api_reply(r, 409, "application/json", buf_slice(b));
    }
}

/* Returns true if @t has a get-tree of an unreadable prefix. Its result always counts as filtered,
 * so that the response does not reveal whether such keys exist. */
static bool reads_hidden_tree(const struct api_req *r, const struct txn *t)
{
    for (const struct reg_txn_op *op = t->ops; op < t->ops + t->n; op++) {
        if (op->kind == REG_TXN_KV && op->kv.verb == REG_KV_GET_TREE &&
            !acl_may(r->acl, ACL_KEY, op->kv.key, ACL_READ)) {
            return true;
        }
    }
    return false;
}

/* One that only reads is evaluated and answered from one state of the store. */
static void render_read(struct api_req *r, struct buf *out)
{
    struct txn *t = r->user;
    struct reg_result result;
    reg_txn_read(r->reader, &(struct reg_txn){.ops = t->ops, .n = t->n}, &result);
    t->filtered = result.ok && reads_hidden_tree(r, t);
    r->status = result.ok ? 200 : 409;
    t->results = slice_of(result.payload, result.payload_len);
    if (result.ok) {
        render_done(r, out);
    } else {
        render_failed(r, t->results, out);
    }
    free(result.payload);
}

static void reply_read(struct api_req *r)
{
    api_reply_render(r, render_read);
}

/* ---- asking ---- */

/* False: the request was answered. */
static bool parse(struct api_req *r, struct decode_array *ops)
{
    struct decode_memory m = handler_memory(r);
    struct errmsg e;
    if (r->body.len > r->server->settings.txn_body_max) {
        api_reply_error(r, 413,
                        "Request body(%zu bytes) too large, max size: %llu bytes. See "
                        "https://www.consul.io/docs/agent/config/config-files#txn_max_req_len.",
                        r->body.len, (unsigned long long)r->server->settings.txn_body_max);
        return false;
    }
    if (decode_array_body(&m, r->body, &op_object, "api.TxnOps", "api.TxnOp", ops, &e) != 0) {
        api_reply_error(r, 400, "Failed to parse body: %s", e.text);
        return false;
    }
    if (ops->n > REG_TXN_OPS_MAX) {
        api_reply_error(r, 413, "Transaction contains too many operations (%u > %d)", ops->n,
                        REG_TXN_OPS_MAX);
        return false;
    }
    return true;
}

/* Does @op write something that cannot work? */
static void advise(struct txn *t, const struct reg_txn_op *op)
{
    if (op->verb != REG_TXN_SET && op->verb != REG_TXN_CAS) {
        return;
    }
    if (op->kind == REG_TXN_NODE) {
        advise_node(&t->advice, &op->node);
    } else if (op->kind == REG_TXN_SERVICE) {
        advise_service(&t->advice, &op->service);
    } else {
        advise_check(&t->advice, &op->check);
    }
}

/* As catalog/register: what is written of an instance, or of its check, follows it to its host. */
static void go_to_host(struct api_req *r, struct txn *t, struct reg_txn_op *op)
{
    if (op->verb == REG_TXN_SET && op->kind != REG_TXN_NODE && !t->behind) {
        const bool service = op->kind == REG_TXN_SERVICE;
        t->behind = ownership_is_server_node(r, service ? op->service.node : op->check.node);
    }
    if (op->verb == REG_TXN_SET && op->kind == REG_TXN_SERVICE) {
        ownership_locate_service(r, &op->service.node, op->service.id, op->service.address);
    } else if (op->verb == REG_TXN_SET && op->kind == REG_TXN_CHECK) {
        ownership_locate_check(r, &op->check.node, op->check.check_id);
    }
}

/* The next operation of @t, from @in, which has one. False: Consul refuses it before it looks at
 * the state, with @e. Every operation on keys but delete-tree needs a key. */
static bool add(struct api_req *r, struct txn *t, const struct op *in, struct define_error *e)
{
    struct decode_memory m = handler_memory(r);
    if (in->kv != NULL) {
        struct slice key = in->kv->key;
        add_kv(t, in->kv);
        if (key.len == 0 && t->ops[t->n - 1].kv.verb != REG_KV_DELETE_TREE) {
            (void)err_set(&e->text, E_INVAL, "Must provide key"); /* the text is what is wanted */
            return false;
        }
        return true;
    }
    struct reg_txn_op *op = &t->ops[t->n++];
    int rc = in->node != NULL      ? txn_node(in->node, op, e)
             : in->service != NULL ? txn_service(&m, in->service, op, e)
                                   : txn_check(&m, in->check, op, e);
    t->writes = t->writes || op->verb != REG_TXN_GET;
    if (rc == 0) {
        go_to_host(r, t, op);
        advise(t, op);
    }
    return rc == 0;
}

/* All operations of the body, but for empty ones. False: the request was answered. */
static bool gather(struct api_req *r, struct txn *t, const struct decode_array *ops)
{
    struct buf *b = api_buf(r);
    struct json j = json_to(b);
    const struct op *in = ops->items;
    bool refused = false;
    t->ops = api_alloc(r, (ops->n + 1) * sizeof *t->ops);
    begin_errors(&j);
    for (unsigned i = 0; i < ops->n; i++) {
        struct define_error e;
        bool empty =
            in[i].kv == NULL && in[i].node == NULL && in[i].service == NULL && in[i].check == NULL;
        if (!empty && !add(r, t, &in[i], &e)) {
            add_error(&j, t->n - 1, slice_str(e.text.text));
            refused = true;
            continue;
        }
        const char *denial = empty ? NULL : authorize_txn_op(r, t->ops, t->n);
        if (denial != NULL) {
            add_error(&j, t->n - 1, slice_str(denial));
            refused = true;
        }
        struct acl_rule rule;
        if (!empty && gets_hidden_key(r, &t->ops[t->n - 1], &rule)) {
            api_suggest_rule(r, &rule); /* it is sent if another operation fails */
        }
    }
    if (refused) {
        reply_errors(r, &j, b);
    }
    return !refused;
}

static void propose_txn(struct api_req *r)
{
    const struct txn *t = r->user;
    struct buf *cmd = api_buf(r);
    reg_command_txn(cmd, &(struct reg_txn){.ops = t->ops, .n = t->n});
    api_propose(r, cmd, on_applied);
}

/* The largest size of the values that @t can return. A transaction that writes reserves this much.
 * Such reservations share half of the memory held for clients, and further ones wait in order. */
static size_t values_max(const struct api_req *r, const struct txn *t)
{
    uint64_t bytes = 0;
    for (unsigned i = 0; i < t->n; i++) {
        const struct reg_txn_op *op = &t->ops[i];
        if (op->kind != REG_TXN_KV) {
            continue;
        }
        if (op->kv.verb == REG_KV_GET_TREE) {
            return TXN_RESULTS_MAX;
        }
        if (op->kv.verb == REG_KV_GET || op->kv.verb == REG_KV_GET_OR_EMPTY) {
            bytes += r->server->settings.kv_value_max;
        }
    }
    return bytes < TXN_RESULTS_MAX ? (size_t)bytes : TXN_RESULTS_MAX;
}

/* Returns true if an operation of @t would stop a service with its traffic split. It has then
 * responded, or repeats the request on a fresh store. */
static bool txn_refuse_split(struct api_req *r, const struct txn *t)
{
    bool has_catalog_op = false; /* it may register or repair the instances that a split needs */
    for (unsigned i = 0; i < t->n; i++) {
        has_catalog_op = has_catalog_op || t->ops[i].kind != REG_TXN_KV;
    }
    for (unsigned i = 0; i < t->n; i++) {
        if (t->ops[i].kind != REG_TXN_KV) {
            continue;
        }
        const char *refusal = has_catalog_op ? split_guard_option_refusal(r, &t->ops[i].kv)
                                             : split_guard_refusal(r, &t->ops[i].kv);
        if (refusal != NULL && ownership_may_lag(r)) {
            ownership_await_barrier(r, txn_put);
            return true;
        }
        if (refusal != NULL) {
            struct buf *body = api_buf(r);
            struct json j = json_to(body);
            begin_errors(&j);
            add_error(&j, i, slice_str(refusal));
            reply_errors(r, &j, body);
            return true;
        }
    }
    return false;
}

void txn_put(struct api_req *r)
{
    struct decode_array ops;
    struct txn *t = api_alloc(r, sizeof *t);
    t->advice.reap_min_ns = r->server->reap_min_ns;
    r->user = t;
    if (!parse(r, &ops) || !gather(r, t, &ops)) {
        return;
    }
    if (!t->writes) {
        api_await_read(r, reply_read);
        return;
    }
    if (t->behind && ownership_may_lag(r)) {
        ownership_await_barrier(r, txn_put);
        return;
    }
    if (txn_refuse_split(r, t)) {
        return;
    }
    handler_tell_advice(r, &t->advice);
    if (t->n == 1) {
        handler_delete_in_parts(&t->ops[0]);
    }
    api_await_memory(r, values_max(r, t), propose_txn);
}
