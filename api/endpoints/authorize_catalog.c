/* The rules for writes to the catalog are in registry/catalog/catalog_acl.h. This file applies them
 * to requests, and adds the rules for transactions and for the agent's IDs. */
#include "api/endpoints/authorize_catalog.h"

#include "api/endpoints/route_keys.h"
#include "api/endpoints/split_guard.h"
#include "registry/acl/acl_alias.h"
#include "registry/catalog/catalog_acl.h"
#include "registry/catalog/owned.h"
#include "registry/kv/reserved_keys.h"
#include "registry/query/visibility.h"
#include "registry/routes/route_split.h"

static const struct slice none = {NULL, 0};

bool authorize_change(struct api_req *r, const char *denial)
{
    if (denial != NULL) {
        api_reply_denied(r, denial);
    }
    return denial == NULL;
}

/* The name of an instance, in the request's memory; empty: there is none. */
static struct slice service_name(struct api_req *r, struct slice node, struct slice id)
{
    struct reg_service s;
    struct slice name = none;
    reg_read_begin(r->reader);
    if (reg_service_find(r->reader, node, id, &s)) {
        name = api_copy(r, s.name);
    }
    reg_read_end(r->reader);
    return name;
}

static const char *authorize_deny(void *arg,
                                  enum acl_resource resource,
                                  struct slice name,
                                  bool stored)
{
    return stored ? api_denial_stored(arg, resource, name, ACL_WRITE)
                  : api_denial(arg, resource, name, ACL_WRITE);
}

static struct catalog_caller authorize_caller(struct api_req *r)
{
    return (struct catalog_caller){.store = r->server->store,
                                   .reader = r->reader,
                                   .acl = r->acl,
                                   .deny = authorize_deny,
                                   .arg = r};
}

const char *authorize_ids(struct api_req *r, struct reg_register *c)
{
    const struct catalog_caller caller = authorize_caller(r);
    return catalog_acl_ids(&caller, c);
}

const char *authorize_register(struct api_req *r, const struct reg_register *c)
{
    const struct catalog_caller caller = authorize_caller(r);
    const char *denial = catalog_acl_register(&caller, c);
    if (denial != NULL && (c->flags & REG_REG_SERVICE) != 0) {
        /* The node is checked first. This suggests the rule for the service as well. */
        (void)api_denial(r, ACL_SERVICE, c->service.name, ACL_WRITE);
    }
    return denial;
}

const char *authorize_deregister(struct api_req *r, const struct reg_deregister *c)
{
    const struct catalog_caller caller = authorize_caller(r);
    return catalog_acl_deregister(&caller, c);
}

const char *authorize_reserved_key(const struct api_req *r, const struct reg_kv_op *op)
{
    const bool deletes = op->verb == REG_KV_DELETE || op->verb == REG_KV_DELETE_CAS ||
                         op->verb == REG_KV_DELETE_TREE;
    /* Without route_fallback, the leader does not remove the keys that are left. */
    if (kv_sets_reserved(op) ||
        (deletes && r->server->has_route_fallback && kv_is_reserved(op->key))) {
        return "Permission denied: only the leader writes the keys under " ROUTE_FALLBACK_PREFIX;
    }
    return NULL;
}

const char *authorize_split_value(struct api_req *r, const struct reg_kv_op *op)
{
    struct slice service;
    struct route_split split;
    struct route_verdict verdict;
    struct errmsg e;
    if (!kv_sets_value(op) || !route_split_is_key(op->key, &service)) {
        return NULL;
    }
    if (route_split_parse(op->value, &split, &e) == 0) {
        return route_split_option(op->value) == SPLIT_OPTION_INVALID ? SPLIT_LOOKUPS_INVALID : NULL;
    }
    const struct route_sink sink = handler_judge_routes(&verdict);
    const struct route_about about = {
        .where = "", .id = SLICE_LIT(ROUTE_SPLIT_ID), .source = ROUTE_KV};
    (void)route_text(op->value, &about, &sink);      /* the verdict has the result */
    return verdict.routes > 0 && verdict.errors == 0 /* a pinned route can have this ID */
               ? NULL
               : handler_printf(r, "Invalid split: %s", e.text);
}

/* ---- transactions ---- */

static const char *authorize_kv(struct api_req *r, struct reg_kv_op *op)
{
    switch ((enum reg_kv_verb)op->verb) {
        case REG_KV_SET:
        case REG_KV_CAS:
        case REG_KV_DELETE:
        case REG_KV_DELETE_CAS:
        case REG_KV_LOCK:
        case REG_KV_UNLOCK:
            return acl_check(r->acl, ACL_KEY, op->key, ACL_WRITE)
                       ? route_keys_denial(r, op)
                       : api_denial(r, ACL_KEY, op->key, ACL_WRITE);
        case REG_KV_DELETE_TREE:
            return acl_check_tree(r->acl, op->key) ? route_keys_denial(r, op)
                                                   : api_denial_tree(r, op->key, ACL_WRITE);
        case REG_KV_CHECK_INDEX:
        case REG_KV_CHECK_SESSION:
        case REG_KV_CHECK_NOT_EXISTS:
            return api_denial(r, ACL_KEY, op->key, ACL_READ);
        case REG_KV_GET:
            if (!acl_check(r->acl, ACL_KEY, op->key, ACL_READ)) {
                op->verb = REG_KV_GET_OR_EMPTY; /* the other fails if there is no such key */
            }
            break;
        case REG_KV_GET_OR_EMPTY:
        case REG_KV_GET_TREE:
            break; /* what they find is left out of the answer */
    }
    return NULL;
}

/* Is the service of @c registered by an earlier operation, under a name that @acl may write? */
static bool brings_service(const struct acl *acl,
                           const struct reg_txn_op *ops,
                           unsigned n,
                           const struct reg_check *c)
{
    for (unsigned i = 0; i < n; i++) {
        const struct reg_service *s = &ops[i].service;
        if (ops[i].kind == REG_TXN_SERVICE &&
            (ops[i].verb == REG_TXN_SET || ops[i].verb == REG_TXN_CAS) &&
            slice_ieq(s->node, c->node) && slice_eq(s->id, c->service_id) &&
            acl_may(acl, ACL_SERVICE, s->name, ACL_WRITE)) {
            return true;
        }
    }
    return false;
}

/* As authorize_ids(), for what @op registers. */
static const char *authorize_op_ids(struct api_req *r, struct reg_txn_op *op)
{
    struct reg_register c = {.flags = 0};
    if (op->kind == REG_TXN_SERVICE) {
        c.flags = REG_REG_SERVICE;
        c.node.name = op->service.node;
        c.service = op->service;
    } else {
        c.node.name = op->check.node;
        c.checks = &op->check;
        c.n_checks = 1;
    }
    const char *denial = authorize_ids(r, &c);
    op->free_ids = (c.flags & (REG_REG_FREE_IDS | REG_REG_REPLACE_AUTHORIZED)) == REG_REG_FREE_IDS;
    return denial;
}

static const char *authorize_op(struct api_req *r, struct reg_txn_op *ops, unsigned n)
{
    struct reg_txn_op *op = &ops[n - 1];
    const struct catalog_caller caller = authorize_caller(r);
    bool deletes = op->verb == REG_TXN_DELETE || op->verb == REG_TXN_DELETE_CAS;
    switch ((enum reg_txn_kind)op->kind) {
        case REG_TXN_KV:
            return authorize_kv(r, &op->kv);
        case REG_TXN_NODE:
            return catalog_acl_node(&caller, &op->node);
        case REG_TXN_SERVICE:
            return deletes ? authorize_deregister(
                                 r, &(struct reg_deregister){.node = op->service.node,
                                                             .service_id = op->service.id})
                           : catalog_acl_service(&caller, op->service.node, &op->service);
        case REG_TXN_CHECK:
            if (!deletes && brings_service(r->acl, ops, n - 1, &op->check)) {
                return catalog_acl_replace_check(&caller, op->check.node, op->check.check_id);
            }
            return deletes ? authorize_deregister(
                                 r, &(struct reg_deregister){.node = op->check.node,
                                                             .check_id = op->check.check_id})
                           : catalog_acl_check(&caller, op->check.node, &op->check);
    }
    return NULL;
}

const char *authorize_txn_op(struct api_req *r, struct reg_txn_op *ops, unsigned n)
{
    struct reg_txn_op *op = &ops[n - 1];
    const char *denial = op->kind == REG_TXN_KV ? authorize_reserved_key(r, &op->kv) : NULL;
    denial = denial == NULL && op->kind == REG_TXN_KV ? authorize_split_value(r, &op->kv) : denial;
    if (denial != NULL || r->acl == NULL || (op->kind != REG_TXN_KV && op->verb <= REG_TXN_GET)) {
        return denial;
    }
    denial = authorize_op(r, ops, n);
    bool registers = (op->kind == REG_TXN_SERVICE || op->kind == REG_TXN_CHECK) &&
                     op->verb != REG_TXN_DELETE && op->verb != REG_TXN_DELETE_CAS;
    return denial == NULL && registers ? authorize_op_ids(r, op) : denial;
}

bool authorize_shows(const struct api_req *r, uint8_t kind, struct slice record)
{
    struct reg_kv e;
    struct reg_node n;
    struct reg_service s;
    struct reg_check c;
    if (r->acl == NULL) {
        return true;
    }
    switch ((enum reg_txn_kind)kind) {
        case REG_TXN_KV:
            return reg_kv_decode(record, &e) == 0 && acl_check(r->acl, ACL_KEY, e.key, ACL_READ);
        case REG_TXN_NODE:
            return reg_node_decode(record, &n) == 0 &&
                   acl_check(r->acl, ACL_NODE, n.name, ACL_READ);
        case REG_TXN_SERVICE:
            return reg_service_decode(record, &s) == 0 &&
                   acl_check(r->acl, ACL_SERVICE, s.name, ACL_READ);
        case REG_TXN_CHECK:
            return reg_check_decode(record, &c) == 0 &&
                   reg_check_is_visible_on_any_node(r->acl, &c);
    }
    return false;
}

/* ---- by the agent's ids ---- */

/* An alias repeats what the checks of another service say, which may live on another server. Whose
 * the id will be that nobody has yet cannot be known: that takes who sees services whatever their
 * name. */
static const char *authorize_alias(struct api_req *r, struct slice host, const struct reg_check *c)
{
    struct slice node = c->probe.alias_node;
    const char *denial = node.len == 0 ? NULL : api_denial(r, ACL_NODE, node, ACL_READ);
    if (denial != NULL || c->probe.target.len == 0) {
        return denial;
    }
    struct buf *names = api_buf(r);
    struct slice name = service_name(r, node.len == 0 ? host : node, c->probe.target);
    struct shared_id_iter targets;
    struct reg_service target;
    reg_read_begin(r->reader);
    shared_id_search(r->reader, &targets, c->probe.target, SHARED_ID_ALL);
    while (shared_id_next(&targets, &target)) {
        buf_put_bytes(names, target.name);
    }
    shared_id_end(&targets);
    reg_read_end(r->reader);
    if (name.len > 0 || names->len == 0) {
        denial = api_denial_stored(r, ACL_SERVICE, name, ACL_READ);
    }
    struct rd it = rd_of(buf_slice(names));
    while (denial == NULL && rd_left(&it) > 0) {
        denial = api_denial_stored(r, ACL_SERVICE, rd_bytes(&it), ACL_READ);
    }
    return denial;
}

void authorize_bind_aliases(struct api_req *r, struct reg_check *checks, unsigned n)
{
    if (r->who == NULL || r->server->client != NULL) {
        return;
    }
    for (unsigned i = 0; i < n; i++) {
        if (checks[i].probe.kind == REG_PROBE_ALIAS) {
            acl_alias_set_hash(&checks[i].probe, r->who->hash, api_buf(r));
        }
    }
}

const char *authorize_agent_probe(struct api_req *r, struct slice node, const struct reg_check *c)
{
    if (r->acl == NULL) {
        return NULL;
    }
    const struct catalog_caller caller = authorize_caller(r);
    const char *denial = catalog_acl_replace_check(&caller, node, c->check_id);
    return denial == NULL && c->probe.kind == REG_PROBE_ALIAS ? authorize_alias(r, node, c)
                                                              : denial;
}

const char *authorize_agent_register(struct api_req *r, const struct reg_register *c)
{
    if (r->acl == NULL) {
        return NULL;
    }
    const struct catalog_caller caller = authorize_caller(r);
    const char *denial = catalog_acl_service(&caller, c->node.name, &c->service);
    for (unsigned i = 0; denial == NULL && i < c->n_checks; i++) {
        denial = authorize_agent_probe(r, c->node.name, &c->checks[i]);
    }
    struct buf *names = api_buf(r);
    if (r->server->cluster_owned) {
        reg_read_begin(r->reader);
        reg_owned_displaced_names(r->reader, &c->service, names);
        reg_read_end(r->reader);
    }
    struct rd it = rd_of(buf_slice(names));
    while (denial == NULL && rd_left(&it) > 0) {
        denial = api_denial_stored(r, ACL_SERVICE, rd_bytes(&it), ACL_WRITE);
    }
    return denial;
}
