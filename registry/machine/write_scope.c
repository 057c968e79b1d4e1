/* The sender and the state machine run the same walk over the affected records. The sender asks its
 * token for each name, and the state machine asks the scope. All operations of a transaction refer
 * to the state before it. The walk decides the result of log entries, so a change of it needs a
 * feature version.
 *
 * A scope is a list of u8 enum acl_resource and name, followed by its u32 size. */
#include "registry/machine/write_scope.h"

#include <assert.h>

#include "registry/catalog/owned_move.h"
#include "registry/core/reader_state.h"
#include "registry/machine/command_type.h"
#include "registry/prepared/prepared.h"

enum { TYPE_OFFSET = 4 };

static_assert(ACL_NODE == 9 && ACL_QUERY == 10 && ACL_SERVICE == 11, "the log has these numbers");
static_assert((int)REG_CMD_RESTORE_END < (int)WRITE_SCOPE_BIT, "no command type has the bit");

/* The sender recognizes a rejection by these texts. */
static const char service_text[] =
    "Permission denied: another service has registered an ID that this request uses";
static const char other_text[] =
    "Permission denied: the request would change a node or query that the token cannot write";

struct scope_walk {
    struct reg_reader *reader;
    struct slice scope;
    const char *denial;
    unsigned operation; /* of a transaction, which has the denial */
    struct reg *writer; /* only in the state machine */
    /* Only on the sender: */
    const struct acl *acl;
    struct buf collected;
};

static bool scope_allows(struct scope_walk *walk, enum acl_resource resource, struct slice name)
{
    for (struct rd in = rd_of(walk->scope); rd_ok(&in) && rd_left(&in) > 0;) {
        const bool has_resource = rd_u8(&in) == resource;
        if (slice_eq(rd_bytes(&in), name) && has_resource) {
            return true;
        }
    }
    if (walk->acl == NULL || !acl_check(walk->acl, resource, name, ACL_WRITE)) {
        return false;
    }
    buf_put_u8(&walk->collected, (uint8_t)resource);
    buf_put_bytes(&walk->collected, name);
    walk->scope = buf_slice(&walk->collected);
    return true;
}

static void scope_require(struct scope_walk *walk, enum acl_resource resource, struct slice name)
{
    if (walk->denial == NULL && !scope_allows(walk, resource, name)) {
        walk->denial = resource == ACL_SERVICE ? service_text : other_text;
    }
}

/* ---- records ---- */

/* With @node_suffices, write access to the node also permits the change. */
static void scope_require_service(struct scope_walk *walk,
                                  struct slice node,
                                  struct slice name,
                                  bool node_suffices)
{
    if (!scope_allows(walk, ACL_SERVICE, name) &&
        !(node_suffices && scope_allows(walk, ACL_NODE, node))) {
        scope_require(walk, ACL_SERVICE, name);
    }
}

static void scope_instance(struct scope_walk *walk,
                           struct slice node,
                           struct slice id,
                           bool node_suffices)
{
    struct reg_service stored;
    if (id.len > 0 && reg_service_find(walk->reader, node, id, &stored)) {
        scope_require_service(walk, node, stored.name, node_suffices);
    }
}

/* A check can keep its service name when its instance is renamed. Either name permits a change. */
static void scope_check(struct scope_walk *walk,
                        struct slice node,
                        struct slice id,
                        bool node_suffices)
{
    struct reg_check stored;
    struct reg_service instance;
    if (id.len == 0 || !reg_check_find(walk->reader, node, id, &stored)) {
        return;
    }
    if (stored.service_name.len == 0) {
        scope_require(walk, ACL_NODE, node);
    } else if (!scope_allows(walk, ACL_SERVICE, stored.service_name)) {
        const bool is_bound = reg_service_find(walk->reader, node, stored.service_id, &instance);
        scope_require_service(walk, node, is_bound ? instance.name : stored.service_name,
                              node_suffices);
    }
}

/* Writing a node with a known ID deletes the node that had this ID. */
static void scope_node(struct scope_walk *walk, const struct reg_node *node)
{
    struct reg_node stored;
    if (reg_node_find(walk->reader, node->name, &stored) && reg_node_same(&stored, node)) {
        return;
    }
    scope_require(walk, ACL_NODE, node->name);
    if (node->id.len > 0 && reg_node_find_id(walk->reader, node->id, &stored)) {
        scope_require(walk, ACL_NODE, stored.name);
    }
}

static void scope_on_replaced(void *walk, const struct reg_service *old)
{
    scope_require(walk, ACL_SERVICE, old->name);
}

/* A registration on a server can replace instances on the other servers. */
static void scope_other_servers(struct scope_walk *walk, const struct reg_register *c)
{
    struct reg_service server;
    if ((c->flags & REG_REG_UNIQUE_ID) != 0) {
        reg_each_replaced(walk->reader, &c->service, scope_on_replaced, walk);
    }
    if ((c->flags & REG_REG_MOVE) == 0 ||
        !reg_service_find(walk->reader, c->node.name, SLICE_LIT("consul"), &server) ||
        server.origin != REG_ORIGIN_SYSTEM) {
        return;
    }
    struct buf names = BUF_INIT;
    reg_owned_displaced_names(walk->reader, &c->service, &names);
    stored_must(buf_ok(&names) ? 0 : E_NOMEM, "list of services");
    for (struct rd in = rd_of(buf_slice(&names)); rd_left(&in) > 0;) {
        scope_require(walk, ACL_SERVICE, rd_bytes(&in));
    }
    buf_fini(&names);
}

/* ---- commands ---- */

static void scope_registration(struct scope_walk *walk, const struct reg_register *c)
{
    const bool has_service = (c->flags & REG_REG_SERVICE) != 0;
    const uint8_t check_origin = c->n_checks > 0 ? c->checks[0].origin : REG_ORIGIN_CATALOG;
    /* The agent endpoints add their own node if it is missing, which needs no permission. */
    if ((c->flags & REG_REG_NODE) != 0 &&
        (has_service ? c->service.origin : check_origin) == REG_ORIGIN_CATALOG) {
        scope_node(walk, &c->node);
    }
    if (has_service) {
        scope_require(walk, ACL_SERVICE, c->service.name);
        scope_instance(walk, c->node.name, c->service.id, false);
        scope_other_servers(walk, c);
    }
    for (unsigned i = 0; i < c->n_checks; i++) {
        scope_check(walk, c->node.name, c->checks[i].check_id, false);
        if (!has_service || !slice_eq(c->checks[i].service_id, c->service.id)) {
            scope_instance(walk, c->node.name, c->checks[i].service_id, false);
        }
    }
}

/* The state machine follows an instance that has moved, as apply_register() does. */
bool scope_of_registration(struct scope_walk *walk, const struct reg_decoded *d)
{
    struct reg_register c = d->reg;
    struct buf host = BUF_INIT;
    if (walk->writer != NULL && (c.flags & REG_REG_SERVICE) != 0 &&
        owned_has_moved(walk->writer, c.node.name, &c.service, &host)) {
        c.node.name = buf_slice(&host);
        c.flags &= ~(uint32_t)REG_REG_NODE;
    }
    scope_registration(walk, &c);
    buf_fini(&host);
    return true;
}

bool scope_of_deregistration(struct scope_walk *walk, const struct reg_decoded *d)
{
    if (d->dereg.service_id.len > 0) {
        scope_instance(walk, d->dereg.node, d->dereg.service_id, false);
    } else {
        scope_check(walk, d->dereg.node, d->dereg.check_id, false);
    }
    return true;
}

/* Returns false if @op changes no record of the catalog. */
static bool scope_operation(struct scope_walk *walk, const struct reg_txn_op *op)
{
    const bool deletes = op->verb == REG_TXN_DELETE || op->verb == REG_TXN_DELETE_CAS;
    if (op->kind == REG_TXN_KV || op->verb <= REG_TXN_GET) {
        return false;
    }
    if (op->kind == REG_TXN_SERVICE) {
        scope_instance(walk, op->service.node, op->service.id, deletes);
    } else if (op->kind == REG_TXN_CHECK) {
        scope_check(walk, op->check.node, op->check.check_id, deletes);
        if (!deletes) {
            scope_instance(walk, op->check.node, op->check.service_id, false);
        }
    } else if (!deletes) {
        scope_node(walk, &op->node);
    }
    return true;
}

bool scope_of_txn(struct scope_walk *walk, const struct reg_decoded *d)
{
    bool needs_scope = false;
    for (unsigned i = 0; i < d->txn.n && walk->denial == NULL; i++) {
        walk->operation = i;
        needs_scope = scope_operation(walk, &d->txn.ops[i]) || needs_scope;
    }
    return needs_scope;
}

bool scope_of_prepared(struct scope_walk *walk, const struct reg_decoded *d)
{
    struct reg_prepared query;
    if (reg_prepared_find(walk->reader, d->prepared.q.id, &query) &&
        (query.name.len > 0 || query.template_type.len > 0)) {
        scope_require(walk, ACL_QUERY, query.name);
    }
    return true;
}

/* Returns true if a command of @type can affect a record that @acl may not write. */
static bool scope_restricts(const struct acl *acl, const struct command_type *type)
{
    for (unsigned resource = 0; type->scope_resources >> resource != 0; resource++) {
        if ((type->scope_resources >> resource & 1) != 0 &&
            !acl_check_all(acl, (enum acl_resource)resource, ACL_WRITE)) {
            return true;
        }
    }
    return false;
}

bool write_scope_attach(struct reg_reader *reader,
                        const struct acl *acl,
                        struct reg_decoded *room,
                        struct buf *command)
{
    struct reg_command parts;
    if (acl == NULL || !buf_ok(command)) {
        return true;
    }
    const struct command_type *type = command_type_of((uint8_t)command->p[TYPE_OFFSET]);
    if (!scope_restricts(acl, type)) {
        return true;
    }
    if (reg_command_open(buf_slice(command), &parts) != 0 || command_decode(room, &parts) != 0) {
        command->failed = true;
        return true;
    }
    struct scope_walk walk = {.reader = reader, .acl = acl, .collected = BUF_INIT};
    reg_read_begin(reader);
    const struct acl *filter = reg_read_as(reader, NULL);
    const bool needs_scope = type->scope(&walk, room);
    (void)reg_read_as(reader, filter);
    reg_read_end(reader);
    if (needs_scope) {
        command->p[TYPE_OFFSET] = (char)(command->p[TYPE_OFFSET] | WRITE_SCOPE_BIT);
        buf_add_slice(command, walk.scope);
        buf_put_u32(command, (uint32_t)walk.scope.len);
        command->failed = command->failed || !buf_ok(&walk.collected);
        reg_command_end(command, 0);
    }
    buf_fini(&walk.collected);
    return walk.denial == NULL;
}

bool write_scope_rejects(struct reg *r, struct slice scope, struct reg_result *out)
{
    const struct command_type *type = command_type_of(r->command_type);
    if (scope.p == NULL || type->scope == NULL) {
        return false;
    }
    /* This reader sees the earlier commands of the open transaction. */
    struct reg_reader reader = {
        .reg = r, .tx = r->tx, .use = READER_READS, .rows_left = UINT64_MAX};
    struct scope_walk walk = {.reader = &reader, .scope = scope, .writer = r};
    (void)type->scope(&walk, r->decoded); /* the command has a scope */
    if (walk.denial != NULL && r->command_type == REG_CMD_TXN) {
        struct buf errors = BUF_INIT;
        buf_put_u32(&errors, walk.operation);
        buf_put_bytes(&errors, slice_str(walk.denial));
        stored_must(buf_ok(&errors) ? 0 : E_NOMEM, "list of errors");
        out->ok = false;
        out->payload = buf_take(&errors, &out->payload_len);
    } else if (walk.denial != NULL) {
        result_fail(out, E_DENIED, "%s", walk.denial);
    }
    return walk.denial != NULL;
}

bool write_scope_was_exceeded(const struct reg_result *result)
{
    struct slice text = slice_str(result->status == E_DENIED ? result->text : "");
    if (result->status == 0 && !result->ok && result->payload_len > 0) {
        struct rd errors = rd_of(slice_of(result->payload, result->payload_len));
        (void)rd_u32(&errors); /* the operation */
        text = rd_bytes(&errors);
    }
    return slice_is(text, service_text) || slice_is(text, other_text);
}
