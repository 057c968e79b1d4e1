/* catalog/register and catalog/deregister: records of nodes and services that somebody else looks
 * after. The body decides which node; nothing here is bound to this server. */
#include "api/endpoints/authorize_catalog.h"
#include "api/endpoints/handlers.h"
#include "api/endpoints/ownership.h"
#include "api/endpoints/route_warning.h"
#include "base/log/log.h"
#include "registry/machine/write_scope.h"

#define ARGS(s) (int)(s).len, (s).len == 0 ? "" : (s).p

/* A body for a known datacenter has been forwarded already. ?dc= is not looked at. */
static bool other_datacenter(struct api_req *r, struct slice dc)
{
    bool other = dc.len > 0 && !slice_eq(dc, handler_datacenter(r));
    if (other) {
        api_reply_error(r, 500, "No path to datacenter");
    }
    return other;
}

/* Is @n what is stored, but for the case of letters in its name? That is no change. */
static bool node_is_respelled(struct reg_node n, const struct reg_node *stored)
{
    bool respelled = !slice_eq(n.name, stored->name);
    n.name = stored->name;
    return respelled && reg_node_same(&n, stored);
}

/* With SkipNodeUpdate a node that exists stays as it is; one that does not is made all the same. */
static bool writes_node(struct api_req *r,
                        const struct define_register *d,
                        const struct reg_node *n)
{
    struct reg_node stored;
    reg_read_begin(r->reader);
    bool known = reg_node_find(r->reader, d->node, &stored) &&
                 (d->skip_node_update || node_is_respelled(*n, &stored));
    reg_read_end(r->reader);
    return !known;
}

/* All checks of the body, "Check" first as in Consul. Returns 0, or E_INVAL with @e set. */
static int gather_checks(struct api_req *r,
                         const struct define_register *d,
                         struct reg_register *c,
                         struct define_error *e)
{
    struct decode_memory m = handler_memory(r);
    unsigned room = d->checks.n + 1;
    if (d->checks.n + (d->check != NULL ? 1 : 0) > REG_CHECKS_MAX) {
        e->status = 400;
        return err_set(&e->text, E_INVAL, "A registration cannot have more than %d checks",
                       REG_CHECKS_MAX);
    }
    struct reg_check *checks = api_alloc(r, room * sizeof *checks);
    const struct define_catalog_check *items = d->checks.items;
    if (d->check != NULL &&
        define_catalog_check(&m, d->check, d->node, &checks[c->n_checks++], e) != 0) {
        return E_INVAL;
    }
    for (unsigned i = 0; i < d->checks.n; i++) {
        if (define_catalog_check(&m, &items[i], d->node, &checks[c->n_checks++], e) != 0) {
            return E_INVAL;
        }
    }
    c->checks = checks;
    return 0;
}

/* Scripts write down on which server they saw an instance, and it moves. What they say of the node
 * is then about another one. */
static void go_to_host(struct api_req *r, struct reg_register *c)
{
    const struct slice asked = c->node.name;
    if ((c->flags & REG_REG_SERVICE) != 0) {
        ownership_locate_service(r, &c->node.name, c->service.id, c->service.address);
    } else if (c->n_checks > 0) {
        ownership_locate_check(r, &c->node.name, c->checks[0].check_id);
    }
    if (!slice_ieq(asked, c->node.name)) {
        c->flags &= ~(uint32_t)REG_REG_NODE;
    }
}

static void on_catalog_registered(struct api_req *r, int status, const struct reg_result *result)
{
    const struct slice *service = r->user;
    if (status == 0 && result->status == 0 && service->len > 0) {
        route_warning_set(r, *service, result->index);
    }
    handler_on_true(r, status, result);
}

void catalog_register(struct api_req *r)
{
    struct define_register *d = api_alloc(r, sizeof *d);
    struct decode_memory m = handler_memory(r);
    struct define_error e;
    struct reg_register c = {.flags = 0};
    if (!handler_decode(r, &define_register_body, d) || other_datacenter(r, d->datacenter)) {
        return;
    }
    if (define_catalog_node(d, &c.node, &e) != 0) {
        handler_refuse(r, &e);
        return;
    }
    bool of_services = d->service != NULL || d->check != NULL || d->checks.n > 0;
    const bool on_server = of_services && ownership_is_server_node(r, c.node.name);
    if (on_server && ownership_may_lag(r)) {
        ownership_await_barrier(r, catalog_register);
        return;
    }
    if (d->service != NULL) {
        c.flags |= REG_REG_SERVICE;
        if (define_catalog_service(&m, d->service, d->node, &c.service, &e) != 0) {
            handler_refuse(r, &e);
            return;
        }
        handler_tell_route_errors(r, &c.service);
    }
    if (gather_checks(r, d, &c, &e) != 0) {
        handler_refuse(r, &e);
        return;
    }
    c.flags |= writes_node(r, d, &c.node) ? REG_REG_NODE : 0;
    if (on_server) {
        go_to_host(r, &c);
    }
    if (authorize_change(r, authorize_register(r, &c)) &&
        authorize_change(r, authorize_ids(r, &c))) {
        handler_advise(r, &c);
        r->user =
            memcpy(api_alloc(r, sizeof c.service.name), &c.service.name, sizeof c.service.name);
        handler_register(r, &c, on_catalog_registered);
    }
}

/* Nothing was deleted: is it there all the same? */
static bool is_kept(struct api_req *r, const struct reg_deregister *c)
{
    struct reg_node n;
    struct reg_service s;
    struct reg_check k;
    reg_read_begin(r->reader);
    bool there = c->service_id.len > 0 ? reg_service_find(r->reader, c->node, c->service_id, &s)
                 : c->check_id.len > 0 ? reg_check_find(r->reader, c->node, c->check_id, &k)
                                       : reg_node_find(r->reader, c->node, &n);
    reg_read_end(r->reader);
    return there;
}

/* What is to be deleted. */
struct deletion {
    struct reg_deregister c;
    struct reg_txn_op op;
    unsigned sent; /* commands before this one */
};

static void propose_deletion(struct api_req *r);

/* A transaction of one deletion fails if it exceeds its scope. */
static void on_deleted(struct api_req *r, int status, const struct reg_result *result)
{
    struct deletion *d = r->user;
    const struct reg_deregister *c = &d->c;
    if (status == 0 && result->status == 0 && handler_deletes_more(r, &d->op, result, &d->sent)) {
        propose_deletion(r);
        return;
    }
    if (status != 0 || result->status != 0 || result->ok) {
        if (status == 0 && !result->changed && d->sent == 0 && is_kept(r, c)) {
            log_info("agent",
                     "Ignored a catalog deregistration of an entry that its agent owns: node=%.*s "
                     "service=%.*s check=%.*s",
                     ARGS(c->node), ARGS(c->service_id), ARGS(c->check_id));
        }
        handler_on_true(r, status, result);
        return;
    }
    struct rd it = rd_of(slice_of(result->payload, result->payload_len));
    (void)rd_u32(&it); /* which operation */
    struct slice text = rd_bytes(&it);
    api_reply_error(r, write_scope_was_exceeded(result) ? 403 : 500, "%.*s", ARGS(text));
}

static void propose_deletion(struct api_req *r)
{
    const struct deletion *d = r->user;
    struct buf *cmd = api_buf(r);
    reg_command_txn(cmd, &(struct reg_txn){.ops = &d->op, .n = 1});
    api_propose(r, cmd, on_deleted);
}

/* As an operation of a transaction, the log tells it from what an agent deregisters: the catalog
 * deletes only what nobody looks after (registry/README.md). */
static void delete_entry(struct api_req *r, const struct reg_deregister *c)
{
    struct deletion *d = api_alloc(r, sizeof *d);
    *d = (struct deletion){.c = *c, .op = {.kind = REG_TXN_NODE, .verb = REG_TXN_DELETE}};
    if (c->service_id.len > 0) {
        d->op.kind = REG_TXN_SERVICE;
        d->op.service = (struct reg_service){.node = c->node, .id = c->service_id};
    } else if (c->check_id.len > 0) {
        d->op.kind = REG_TXN_CHECK;
        d->op.check = (struct reg_check){.node = c->node, .check_id = c->check_id};
    } else {
        d->op.node = (struct reg_node){.name = c->node};
    }
    handler_delete_in_parts(&d->op);
    r->user = d;
    propose_deletion(r);
}

void catalog_deregister(struct api_req *r)
{
    struct define_deregister *d = api_alloc(r, sizeof *d);
    struct define_error e;
    if (!handler_decode(r, &define_deregister_body, d) || other_datacenter(r, d->datacenter)) {
        return;
    }
    if (d->node.len == 0) {
        api_reply_error(r, 500, "Must provide node");
        return;
    }
    if (define_peer_check(d->peer, "deregister", &e) != 0) {
        handler_refuse(r, &e);
        return;
    }
    struct reg_deregister c = {
        .node = d->node,
        .service_id = d->service_id,
        .check_id = d->service_id.len > 0 ? slice_of(NULL, 0) : d->check_id,
    };
    if (authorize_change(r, authorize_deregister(r, &c))) {
        delete_entry(r, &c);
    }
}
