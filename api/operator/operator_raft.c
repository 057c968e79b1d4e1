/* operator/raft: who is in the Raft configuration, and changes of it (api/consul.md 1.5). */
#include <stdlib.h>

#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "api/endpoints/server_removal.h"
#include "base/text/json_emit.h"

static void render_server(struct json *j, const struct reg_server *s)
{
    json_emit(j, "{ID:?", J(s->node_id));
    json_put_cstr(j, "Node",
                  s->name[0] != '\0' ? s->name : "(unknown)"); /* never heard of since the start */
    json_emit(j, "Address:?,Leader:?,ProtocolVersion:'3',Voter:?,LastIndex:?}", J(s->address),
              J_BOOL(s->leader), J_BOOL(s->voter), J(s->last_index));
}

void operator_raft_configuration(struct api_req *r)
{
    if (handler_awaits_leader(r, operator_raft_configuration)) {
        return;
    }
    const struct reg_cluster_view *v = handler_cluster(r);
    struct json j = json_to(api_buf(r));
    json_emit(&j, "{Servers:[");
    for (unsigned i = 0; i < v->n; i++) {
        if (v->servers[i].configured) {
            render_server(&j, &v->servers[i]);
        }
    }
    json_arr_end(&j);
    json_put_u64(&j, "Index", 0); /* as Consul: it does not fill it in */
    json_obj_end(&j);
    api_reply_json(r, buf_slice(j.b));
}

static int address_cmp(const void *a, const void *b)
{
    const char *const *x = a;
    const char *const *y = b;
    return strcmp(*x, *y);
}

void status_peers(struct api_req *r)
{
    const struct reg_cluster_view *v = handler_cluster(r);
    const char *addresses[REG_SERVERS_MAX];
    unsigned n = 0;
    for (unsigned i = 0; i < v->n; i++) {
        if (v->servers[i].configured) {
            addresses[n++] = v->servers[i].address;
        }
    }
    qsort(addresses, n, sizeof addresses[0], address_cmp);
    struct json j = json_to(api_buf(r));
    json_arr(&j);
    for (unsigned i = 0; i < n; i++) {
        json_cstr(&j, addresses[i]);
    }
    json_arr_end(&j);
    api_reply_json(r, buf_slice(j.b));
}

/* ---- removing a peer ---- */

static void reply_no_peer(struct api_req *r, bool by_id, struct slice what)
{
    api_reply_error(r, 500, "%s \"%.*s\" was not found in the Raft configuration",
                    by_id ? "id" : "address", (int)what.len, what.p);
}

static void on_removed(struct api_req *r, const struct reg_cluster_req *q)
{
    if (q->code == E_NOTFOUND) {
        reply_no_peer(r, q->op == REG_CLUSTER_REMOVE_ID, q->target);
    } else {
        handler_on_cluster(r, q);
    }
}

/* The configured server that has this id or address; NULL when there is none. */
static const struct reg_server *find_peer(const struct reg_cluster_view *v,
                                          bool by_id,
                                          struct slice what)
{
    for (unsigned i = 0; i < v->n; i++) {
        const struct reg_server *s = &v->servers[i];
        if (s->configured && slice_is(what, by_id ? s->node_id : s->address)) {
            return s;
        }
    }
    return NULL;
}

static unsigned count_voters(const struct reg_cluster_view *v)
{
    unsigned n = 0;
    for (unsigned i = 0; i < v->n; i++) {
        n += v->servers[i].configured && v->servers[i].voter ? 1 : 0;
    }
    return n;
}

static void remove_peer(struct api_req *r, bool by_id, struct slice what)
{
    const struct reg_cluster_view *v = handler_cluster(r);
    const struct reg_server *s = find_peer(v, by_id, what);
    if (s != NULL && s->voter && count_voters(v) == 1) {
        api_reply_error(r, 500, "need at least one voter in configuration");
    } else if (r->server->cluster == NULL) {
        reply_no_peer(r, by_id, what);
    } else if (server_removal_allowed(r, what)) {
        /* Also when it is not in our view, which may be behind: the leader decides. */
        const struct reg_cluster_req q = {
            .op = by_id ? REG_CLUSTER_REMOVE_ID : REG_CLUSTER_REMOVE_ADDRESS, .target = what};
        api_cluster(r, &q, on_removed);
    }
}

void operator_raft_peer_delete(struct api_req *r)
{
    if (handler_awaits_leader(r, operator_raft_peer_delete)) {
        return;
    }
    struct slice id = {NULL, 0};
    struct slice address = {NULL, 0};
    bool by_id = api_param(r, "id", &id);
    bool by_address = api_param(r, "address", &address);
    if (!by_id && !by_address) {
        api_reply_error(r, 400,
                        "Must specify either ?id with the server's ID or ?address with IP:port of "
                        "peer to remove");
    } else if (by_id && by_address) {
        api_reply_error(r, 400, "Must specify only one of ?id or ?address");
    } else {
        remove_peer(r, by_id, by_id ? id : address);
    }
}

/* ---- leadership ---- */

static void reply_no_target(struct api_req *r, struct slice id)
{
    if (id.len == 0) {
        api_reply_error(r, 500, "cannot find peer"); /* nobody else votes */
    } else {
        api_reply_error(r, 500, "Could not find address for server id %.*s", (int)id.len, id.p);
    }
}

static void on_transferred(struct api_req *r, const struct reg_cluster_req *q)
{
    if (q->code == 0) {
        api_reply_json(r, SLICE_LIT("{\"Success\":true}"));
    } else if (q->code == E_NOTFOUND) {
        reply_no_target(r, q->target);
    } else {
        handler_cluster_failed(r, q);
    }
}

void operator_raft_transfer(struct api_req *r)
{
    if (handler_awaits_leader(r, operator_raft_transfer)) {
        return;
    }
    struct slice id = {NULL, 0};
    (void)api_param(r, "id", &id);
    if (r->server->cluster == NULL) {
        reply_no_target(r, id);
        return;
    }
    const struct reg_cluster_req q = {.op = REG_CLUSTER_TRANSFER, .target = id};
    api_cluster(r, &q, on_transferred);
}
