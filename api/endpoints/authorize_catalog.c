/* A check that is bound to a service belongs to the service, any other to its node. Who may write
 * the node may take away what is on it. */
#include "api/endpoints/authorize_catalog.h"

#include "registry/acl/visibility.h"
#include "registry/catalog/owned.h"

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

/* Does the registration change, or make, the node? */
static bool changes_node(struct api_req *r, const struct reg_register *c)
{
    struct reg_node was;
    if ((c->flags & REG_REG_NODE) == 0) {
        return false;
    }
    reg_read_begin(r->reader);
    bool same = reg_node_find(r->reader, c->node.name, &was) && reg_node_same(&was, &c->node);
    reg_read_end(r->reader);
    return !same;
}

/* A known id under another name renames its node: the old one is deleted with all that it carries.
 */
static const char *authorize_node(struct api_req *r, const struct reg_node *n)
{
    struct reg_node was;
    struct slice old = none;
    reg_read_begin(r->reader);
    if (n->id.len > 0 && reg_node_find_id(r->reader, n->id, &was)) {
        old = api_copy(r, was.name);
    }
    reg_read_end(r->reader);
    const char *denial = api_denial(r, ACL_NODE, n->name, ACL_WRITE);
    return denial != NULL || old.len == 0 ? denial : api_denial_stored(r, ACL_NODE, old, ACL_WRITE);
}

static const char *authorize_service(struct api_req *r,
                                     struct slice node,
                                     const struct reg_service *s)
{
    const char *denial = api_denial(r, ACL_SERVICE, s->name, ACL_WRITE);
    struct slice was = denial == NULL ? service_name(r, node, s->id) : none;
    return was.len == 0 ? denial : api_denial_stored(r, ACL_SERVICE, was, ACL_WRITE);
}

/* Is there such a check, and which service has it? An empty name: its node. */
static bool find_check(struct api_req *r, struct slice node, struct slice id, struct slice *service)
{
    struct reg_check c;
    *service = none;
    reg_read_begin(r->reader);
    bool found = id.len > 0 && reg_check_find(r->reader, node, id, &c);
    if (found) {
        *service = api_copy(r, c.service_name);
    }
    reg_read_end(r->reader);
    return found;
}

/* To register a check under the id of another takes that one away. */
static const char *authorize_taken_check(struct api_req *r, struct slice node, struct slice id)
{
    struct slice service;
    if (!find_check(r, node, id, &service)) {
        return NULL;
    }
    return service.len > 0 ? api_denial_stored(r, ACL_SERVICE, service, ACL_WRITE)
                           : api_denial(r, ACL_NODE, node, ACL_WRITE);
}

/* Returns a denial if @c uses the ID of a service or check that the token may not replace. Sets
 * *@replaces if it uses any such ID. Both results come from one read of the state: with two reads,
 * an ID that is deregistered between them would count as replaceable without a permission check. */
static const char *authorize_replacement(struct api_req *r,
                                         const struct reg_register *c,
                                         bool *replaces)
{
    struct reg_service s;
    struct reg_check k;
    const char *denial = NULL;
    reg_read_begin(r->reader);
    *replaces = (c->flags & REG_REG_SERVICE) != 0 &&
                reg_service_find(r->reader, c->node.name, c->service.id, &s) &&
                !slice_ieq(s.name, c->service.name);
    if (*replaces) {
        denial = api_denial_stored(r, ACL_SERVICE, s.name, ACL_WRITE);
    }
    for (unsigned i = 0; denial == NULL && i < c->n_checks; i++) {
        if (reg_check_find(r->reader, c->node.name, c->checks[i].check_id, &k) &&
            !slice_eq(k.service_id, c->checks[i].service_id)) {
            *replaces = true;
            denial = k.service_name.len > 0
                         ? api_denial_stored(r, ACL_SERVICE, k.service_name, ACL_WRITE)
                         : api_denial(r, ACL_NODE, c->node.name, ACL_WRITE);
        }
    }
    reg_read_end(r->reader);
    return denial;
}

const char *authorize_ids(struct api_req *r, struct reg_register *c)
{
    bool replaces = false;
    if (r->acl == NULL) {
        return NULL;
    }
    const uint64_t index = reg_published_index(r->server->store); /* at most that of the read */
    const char *denial = authorize_replacement(r, c, &replaces);
    if (!replaces) {
        c->flags |= REG_REG_FREE_IDS;
    } else if (reg_rules(r->server->store) >= FEATURE_AUTHORIZED_INDEX) {
        c->flags |= REG_REG_FREE_IDS | REG_REG_REPLACE_AUTHORIZED;
        c->authorized_index = index;
    }
    return denial;
}

static const char *authorize_check(struct api_req *r, struct slice node, const struct reg_check *c)
{
    const char *denial = authorize_taken_check(r, node, c->check_id);
    if (denial != NULL || c->service_id.len == 0) {
        return denial != NULL ? denial : api_denial(r, ACL_NODE, node, ACL_WRITE);
    }
    struct slice name = service_name(r, node, c->service_id);
    return name.len == 0 ? api_denial(r, ACL_NODE, node, ACL_WRITE)
                         : api_denial_stored(r, ACL_SERVICE, name, ACL_WRITE);
}

const char *authorize_register(struct api_req *r, const struct reg_register *c)
{
    const char *denial = NULL;
    if (r->acl == NULL) {
        return NULL;
    }
    bool has_service = (c->flags & REG_REG_SERVICE) != 0;
    if (changes_node(r, c) || (!has_service && c->n_checks == 0)) {
        denial = authorize_node(r, &c->node);
    }
    if (denial == NULL && has_service) {
        denial = authorize_service(r, c->node.name, &c->service);
    }
    for (unsigned i = 0; denial == NULL && i < c->n_checks; i++) {
        const struct reg_check *check = &c->checks[i];
        bool own = has_service && slice_eq(check->service_id, c->service.id);
        denial = own ? authorize_taken_check(r, c->node.name, check->check_id)
                     : authorize_check(r, c->node.name, check);
    }
    return denial;
}

const char *authorize_deregister(struct api_req *r, const struct reg_deregister *c)
{
    if (acl_may(r->acl, ACL_NODE, c->node, ACL_WRITE)) {
        return NULL;
    }
    if (c->service_id.len > 0) {
        struct slice name = service_name(r, c->node, c->service_id);
        return name.len > 0 ? api_denial_stored(r, ACL_SERVICE, name, ACL_WRITE)
                            : api_denial(r, ACL_NODE, c->node, ACL_WRITE);
    }
    struct slice service;
    (void)find_check(r, c->node, c->check_id, &service); /* without one it is the node's matter */
    return service.len > 0 ? api_denial_stored(r, ACL_SERVICE, service, ACL_WRITE)
                           : api_denial(r, ACL_NODE, c->node, ACL_WRITE);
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
            return api_denial(r, ACL_KEY, op->key, ACL_WRITE);
        case REG_KV_DELETE_TREE:
            return acl_check_tree(r->acl, op->key) ? NULL : api_denial_tree(r, op->key);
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

/* Is the service of @c registered by one of the operations before it? */
static bool brings_service(const struct reg_txn_op *ops, unsigned n, const struct reg_check *c)
{
    for (unsigned i = 0; i < n; i++) {
        const struct reg_service *s = &ops[i].service;
        if (ops[i].kind == REG_TXN_SERVICE &&
            (ops[i].verb == REG_TXN_SET || ops[i].verb == REG_TXN_CAS) &&
            slice_ieq(s->node, c->node) && slice_eq(s->id, c->service_id)) {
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
    bool deletes = op->verb == REG_TXN_DELETE || op->verb == REG_TXN_DELETE_CAS;
    switch ((enum reg_txn_kind)op->kind) {
        case REG_TXN_KV:
            return authorize_kv(r, &op->kv);
        case REG_TXN_NODE:
            return authorize_node(r, &op->node);
        case REG_TXN_SERVICE:
            return deletes ? authorize_deregister(
                                 r, &(struct reg_deregister){.node = op->service.node,
                                                             .service_id = op->service.id})
                           : authorize_service(r, op->service.node, &op->service);
        case REG_TXN_CHECK:
            if (!deletes && brings_service(ops, n - 1, &op->check)) {
                return authorize_taken_check(r, op->check.node, op->check.check_id);
            }
            return deletes ? authorize_deregister(
                                 r, &(struct reg_deregister){.node = op->check.node,
                                                             .check_id = op->check.check_id})
                           : authorize_check(r, op->check.node, &op->check);
    }
    return NULL;
}

const char *authorize_txn_op(struct api_req *r, struct reg_txn_op *ops, unsigned n)
{
    struct reg_txn_op *op = &ops[n - 1];
    if (r->acl == NULL || (op->kind != REG_TXN_KV && op->verb <= REG_TXN_GET)) {
        return NULL;
    }
    const char *denial = authorize_op(r, ops, n);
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
    reg_read_begin(r->reader);
    const struct acl *as =
        reg_read_as(r->reader, NULL); /* also those that the caller may not see */
    reg_owned_names(r->reader, c->probe.target, names);
    (void)reg_read_as(r->reader, as);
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

const char *authorize_agent_probe(struct api_req *r, struct slice node, const struct reg_check *c)
{
    if (r->acl == NULL) {
        return NULL;
    }
    const char *denial = authorize_taken_check(r, node, c->check_id);
    return denial == NULL && c->probe.kind == REG_PROBE_ALIAS ? authorize_alias(r, node, c)
                                                              : denial;
}

const char *authorize_agent_register(struct api_req *r, const struct reg_register *c)
{
    if (r->acl == NULL) {
        return NULL;
    }
    const char *denial = authorize_service(r, c->node.name, &c->service);
    for (unsigned i = 0; denial == NULL && i < c->n_checks; i++) {
        denial = authorize_agent_probe(r, c->node.name, &c->checks[i]);
    }
    struct buf *names = api_buf(r);
    if (r->server->cluster_owned) {
        reg_read_begin(r->reader);
        reg_owned_rivals(r->reader, &c->service, names);
        reg_read_end(r->reader);
    }
    struct rd it = rd_of(buf_slice(names));
    while (denial == NULL && rd_left(&it) > 0) {
        denial = api_denial_stored(r, ACL_SERVICE, rd_bytes(&it), ACL_WRITE);
    }
    return denial;
}

bool authorize_agent_service(struct api_req *r, struct slice *id, struct slice *host)
{
    struct reg_service s;
    struct slice name = none;
    *host = none;
    reg_read_begin(r->reader);
    if (owned_service(r, *id, &s)) {
        *id = api_copy(r, s.id);
        name = api_copy(r, s.name);
        *host = api_copy(r, s.node);
    }
    reg_read_end(r->reader);
    return host->len == 0 ||
           authorize_change(r, api_denial_stored(r, ACL_SERVICE, name, ACL_WRITE));
}

bool authorize_agent_check(struct api_req *r, struct slice *id, struct slice *host)
{
    struct reg_check c;
    struct slice service = none;
    *host = none;
    reg_read_begin(r->reader);
    if (owned_check(r, *id, &c)) {
        *id = api_copy(r, c.check_id);
        service = api_copy(r, c.service_name);
        *host = api_copy(r, c.node);
    }
    reg_read_end(r->reader);
    if (host->len == 0) {
        return true;
    }
    return authorize_change(r, service.len > 0
                                   ? api_denial_stored(r, ACL_SERVICE, service, ACL_WRITE)
                                   : api_denial_stored(r, ACL_NODE, *host, ACL_WRITE));
}
