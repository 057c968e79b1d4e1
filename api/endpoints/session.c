/* Sessions (api/consul.md 1.4, 4.3). Creating and destroying are commands; renewing asks the
 * prober, which keeps the leases, and changes nothing that is stored. */
#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "api/endpoints/ownership.h"
#include "api/json/render.h"
#include "api/json/session_body.h"
#include "base/clock.h"
#include "base/rand.h"
#include "registry/catalog/continuity/receiver.h"
#include "registry/catalog/move.h"
#include "registry/cluster_session.h"

enum { RENEW_RETRIES_MAX = 3, SESSION_MOVES_MAX = 16 };

static const struct slice none = {NULL, 0};

/* ---- reading ---- */

static void find_all(struct api_req *r, struct api_resource *res)
{
    res->index = reg_index(r->reader, REG_W_SESSIONS, none);
    handler_watch(res, REG_W_SESSIONS, none);
}

void session_list_find(struct api_req *r, struct api_resource *res)
{
    find_all(r, res);
}

void session_info_find(struct api_req *r, struct api_resource *res)
{
    struct reg_session s;
    find_all(r, res);
    res->missing = !reg_session_find(r->reader, r->tail, &s);
    if (!res->missing) {
        res->reported = res->index;
        res->index = s.modify_index; /* others that come and go are no news */
    }
}

static void render_range(struct reg_iter *it, struct buf *out)
{
    struct json j = json_to(out);
    struct reg_session s;
    json_arr(&j);
    while (reg_sessions_next(it, &s)) {
        render_session(&j, &s);
    }
    json_arr_end(&j);
    reg_iter_end(it);
}

void session_list_render(struct api_req *r, struct buf *out)
{
    struct reg_iter it;
    reg_sessions(r->reader, &it);
    render_range(&it, out);
}

void session_node_render(struct api_req *r, struct buf *out)
{
    struct reg_iter it;
    reg_node_sessions(r->reader, &it, r->tail);
    render_range(&it, out);
}

void session_info_render(struct api_req *r, struct buf *out)
{
    struct json j = json_to(out);
    struct reg_session s;
    json_arr(&j);
    if (reg_session_find(r->reader, r->tail, &s)) {
        render_session(&j, &s);
    }
    json_arr_end(&j);
}

/* ---- creating and destroying ---- */

static void propose(struct api_req *r,
                    const struct reg_session_op *op,
                    void (*done)(struct api_req *r, int status, const struct reg_result *result))
{
    struct buf *cmd = api_buf(r);
    reg_command_session(cmd, op);
    api_propose(r, cmd, done);
}

/* Consul's prefix for what applying refused. True: the request was answered. */
static bool reply_refused(struct api_req *r, int status, const struct reg_result *result)
{
    if (status != 0) {
        api_reply_proposal_error(r, status, result);
    } else if (result->status != 0) {
        api_reply_error(r, 500, "apply failed: %s", result->text);
    }
    return status != 0 || result->status != 0;
}

/* A decoded session/create request. */
struct creation {
    struct reg_session session;
    bool names_node_checks;
    unsigned n_moves; /* of instances, for this session */
};

static void create(struct api_req *r);

static void on_created(struct api_req *r, int status, const struct reg_result *result)
{
    const struct creation *creation = r->user;
    bool missing = status == 0 && result->status == E_NOTFOUND;
    if (missing && r->server->cluster_owned && !r->has_passed_barrier) {
        ownership_await_barrier(r, create);
        return;
    }
    if (reply_refused(r, status, result)) {
        return;
    }
    struct buf *b = api_buf(r);
    struct json j = json_to(b);
    json_emit(&j, "{ID:?}", J(creation->session.id));
    api_reply_json(r, buf_slice(b));
}

/* @node becomes that of the first check in @list which is elsewhere. With @pairs a namespace stands
 * behind each id. */
static void seek_host(struct api_req *r, struct reg_list list, bool pairs, struct slice *node)
{
    const struct slice asked = *node;
    struct rd it = reg_list_iter(list);
    struct slice id;
    struct slice ns;
    while (slice_eq(*node, asked) && reg_list_next(&it, &id)) {
        ownership_locate_check(r, node, id);
        (void)(pairs && reg_list_next(&it, &ns)); /* there is one */
    }
}

/* Does it hang on more than its server? */
static bool has_checks_of_services(const struct reg_session *s)
{
    struct rd it = reg_list_iter(s->node_checks);
    struct slice id;
    bool has = reg_list_count(s->service_checks) > 0;
    while (!has && reg_list_next(&it, &id)) {
        has = !slice_is(id, "serfHealth");
    }
    return has;
}

/* The checks in @list as the caller means them, by the ids that they are listed with. */
static struct reg_list listed(struct api_req *r, struct reg_list list, bool pairs)
{
    struct reg_list_builder out;
    struct rd it = reg_list_iter(list);
    struct slice id;
    if (reg_list_absent(list)) {
        return list;
    }
    const struct resolver_caller caller = ownership_caller(r);
    struct shared_id_text storage;
    reg_list_begin(&out, api_buf(r));
    reg_read_begin(r->reader);
    while (reg_list_next(&it, &id)) {
        reg_list_add(&out, resolver_check_id(r->reader, &caller, id, &storage));
        if (pairs && reg_list_next(&it, &id)) {
            reg_list_add(&out, id);
        }
    }
    reg_read_end(r->reader);
    return reg_list_end(&out);
}

/* Returns true if the client does not depend on this server's machine. That includes every client
 * behind an HTTP proxy: the header may name a loopback address of another machine, and the proxy
 * can send the renewals to any server. */
static bool is_remote_client(struct api_req *r)
{
    return api_header(r, "X-Forwarded-For").len > 0 || ownership_is_remote_client(r, api_client(r));
}

/* Returns true if every service check of @s belongs to a cluster-owned instance on its node. */
static bool has_only_cluster_owned_checks(struct api_req *r, const struct reg_session *s)
{
    struct rd it = reg_list_iter(s->service_checks);
    struct slice id;
    struct slice ns;
    struct reg_check check;
    struct reg_service service;
    bool owned = true;
    reg_read_begin(r->reader);
    while (owned && reg_list_next(&it, &id) && reg_list_next(&it, &ns)) {
        owned = reg_check_find(r->reader, s->node, id, &check) &&
                reg_service_find(r->reader, s->node, check.service_id, &service) &&
                service.origin == REG_ORIGIN_CLUSTER;
    }
    reg_read_end(r->reader);
    return owned;
}

/* Returns true if @s, which names no node checks, is to be cluster-owned. Clients often copy Node
 * from agent/self, so naming a server there makes no difference. */
static bool belongs_to_cluster(struct api_req *r, const struct reg_session *s)
{
    return s->ttl_ns > 0 && r->server->cluster_owned && r->agent_node.len == 0 &&
           is_remote_client(r) &&
           (slice_ieq(s->node, handler_node(r)) || ownership_is_server_node(r, s->node)) &&
           has_only_cluster_owned_checks(r, s);
}

/* Returns true if @node has every check in @list, whose format is that of seek_host(). */
static bool node_has_checks(struct api_req *r, struct slice node, struct reg_list list, bool pairs)
{
    struct rd it = reg_list_iter(list);
    struct slice id;
    struct reg_check check;
    bool has = true;
    reg_read_begin(r->reader);
    while (has && reg_list_next(&it, &id)) {
        has = reg_check_find(r->reader, node, id, &check);
        (void)(pairs && reg_list_next(&it, &id)); /* the namespace */
    }
    reg_read_end(r->reader);
    return has;
}

/* Finds an instance on move->from that has a check in @list, and whose receiver is move->to. */
static bool find_received(struct api_req *r,
                          struct reg_list list,
                          bool pairs,
                          struct reg_move *move)
{
    struct rd it = reg_list_iter(list);
    struct slice id;
    struct reg_check check;
    struct reg_service instance;
    reg_read_begin(r->reader);
    while (move->service_id.len == 0 && reg_list_next(&it, &id)) {
        if (reg_check_find(r->reader, move->from, id, &check) && check.service_id.len > 0 &&
            reg_service_find(r->reader, move->from, check.service_id, &instance) &&
            slice_ieq(reg_receiver_of(r->reader, &instance), move->to)) {
            move->service_id = api_copy(r, instance.id);
        }
        (void)(pairs && reg_list_next(&it, &id)); /* the namespace */
    }
    reg_read_end(r->reader);
    return move->service_id.len > 0;
}

static void on_instance_moved(struct api_req *r, int status, const struct reg_result *result)
{
    struct creation *creation = r->user;
    if (status != 0) {
        api_reply_proposal_error(r, status, result);
        return;
    }
    creation->n_moves = result->status == 0 ? creation->n_moves + 1 : SESSION_MOVES_MAX;
    create(r);
}

/* An instance can stay on its owning server when a client registers it through another one. If
 * the session @s would fail there, this moves the instance to that other server, which the client
 * has named, and returns true. */
static bool moves_instance(struct api_req *r, const struct reg_session *s)
{
    const struct creation *creation = r->user;
    struct reg_move move = {.from = s->node, .to = creation->session.node};
    if (slice_eq(move.from, move.to) || creation->n_moves == SESSION_MOVES_MAX ||
        !acl_may(r->acl, ACL_SESSION, move.to, ACL_WRITE)) {
        return false;
    }
    const bool is_possible = acl_may(r->acl, ACL_SESSION, s->node, ACL_WRITE) &&
                             node_has_checks(r, s->node, s->service_checks, true) &&
                             node_has_checks(r, s->node, s->node_checks, false);
    if (is_possible || !(find_received(r, s->service_checks, true, &move) ||
                         find_received(r, s->node_checks, false, &move))) {
        return false;
    }
    struct buf *cmd = api_buf(r);
    reg_command_move(cmd, &move);
    api_propose(r, cmd, on_instance_moved);
    return true;
}

/* Checks of a service live where it does, which the caller need not know: so does the session. */
static void create(struct api_req *r)
{
    const struct creation *creation = r->user;
    const struct reg_session *s = &creation->session;
    struct reg_session_op op = {.verb = REG_SESSION_CREATE, .session = *s};
    if (has_checks_of_services(s) && ownership_may_lag(r)) {
        ownership_await_barrier(r, create);
        return; /* these ids may have been another host's */
    }
    op.session.service_checks = listed(r, s->service_checks, true);
    op.session.node_checks = listed(r, s->node_checks, false);
    seek_host(r, op.session.service_checks, true, &op.session.node);
    if (slice_eq(op.session.node, s->node)) {
        seek_host(r, op.session.node_checks, false, &op.session.node);
    }
    if (moves_instance(r, &op.session) ||
        !api_allowed(r, ACL_SESSION, op.session.node, ACL_WRITE)) {
        return;
    }
    if (!creation->names_node_checks && belongs_to_cluster(r, &op.session) &&
        reg_session_make_cluster_owned(&op.session, api_buf(r)) != 0) {
        api_reply_error(r, 500, "Cannot create the session: %s", err_text(E_NOMEM));
        return;
    }
    propose(r, &op, on_created);
}

void session_create(struct api_req *r)
{
    struct decode_memory m = handler_memory(r);
    struct define_session_rules rules = {.node = handler_node(r),
                                         .ttl_min_ns = r->server->settings.session_ttl_min_ns};
    struct define_error e;
    struct creation *creation = api_alloc(r, sizeof *creation);
    /* As Consul: a body without a length in the head is not looked at. */
    struct slice body = r->has_length ? r->body : none;
    if (define_session(&m, &rules, body, &creation->session, &creation->names_node_checks, &e) !=
        0) {
        handler_refuse(r, &e);
        return;
    }
    char *id = api_alloc(r, UUID_LEN + 1);
    uuid_make(id);
    creation->session.id = slice_of(id, UUID_LEN);
    creation->n_moves = 0;
    r->user = creation;
    create(r);
}

static void on_destroyed(struct api_req *r, int status, const struct reg_result *result)
{
    if (!reply_refused(r, status, result)) {
        api_reply_json(r, SLICE_LIT("true"));
    }
}

/* The session of the path belongs to a node that the caller may write, or there is none. False: the
 * request was answered. */
static bool may_end(struct api_req *r)
{
    struct reg_session s;
    struct slice node = none;
    if (r->acl == NULL) {
        return true;
    }
    reg_read_begin(r->reader);
    if (reg_session_find(r->reader, r->tail, &s) &&
        !reg_session_is_allowed(r->acl, &s, ACL_WRITE)) {
        node = api_copy(r, s.node);
    }
    reg_read_end(r->reader);
    const char *denial = node.len == 0 ? NULL : api_denial_stored(r, ACL_SESSION, node, ACL_WRITE);
    if (denial != NULL) {
        api_reply_denied(r, denial);
    }
    return denial == NULL;
}

static void destroy(struct api_req *r)
{
    struct reg_session_op op = {.verb = REG_SESSION_DESTROY, .session.id = r->tail};
    struct reg_result fault;
    if (!reg_session_id_ok(r->tail, &fault)) {
        api_reply_json(r, SLICE_LIT("true")); /* no session has such an id */
    } else if (may_end(r)) {
        propose(r, &op, on_destroyed);
    }
}

/* Whose it is only a fresh store knows; without ACLs nobody asks. */
void session_destroy(struct api_req *r)
{
    if (r->acl == NULL) {
        destroy(r);
    } else {
        api_await_fresh(r, false, destroy);
    }
}

/* ---- renewing ---- */

/* 404 when it is gone; true and the answer in @out otherwise. */
static bool render_one(struct api_req *r, struct buf *out, bool *has_ttl)
{
    struct reg_session s;
    struct json j = json_to(out);
    reg_read_begin(r->reader);
    bool found = reg_session_find(r->reader, r->tail, &s);
    if (found) {
        *has_ttl = s.ttl_ns > 0;
        json_arr(&j);
        render_session(&j, &s);
        json_arr_end(&j);
    }
    reg_read_end(r->reader);
    if (!found) {
        api_reply_error(r, 404, "Session id '%.*s' not found", (int)r->tail.len, r->tail.p);
    }
    return found;
}

static void renew(struct api_req *r);

/* Returns true if the renewal reached this server just as it gained or lost leadership. A renewal
 * that has waited for a leader in vain is not repeated. */
static bool met_leader_change(const struct reg_probe_req *q)
{
    return q->code == E_NOTLEADER && clock_mono_ms() - q->submitted_ms < REG_STALL_MS;
}

static void on_renewed(struct api_req *r, struct reg_probe_req *q)
{
    static const struct reg_result nothing;
    if (q->code == 0) {
        api_reply_json(r, buf_slice(r->user));
    } else if (q->code == E_NOTFOUND) {
        api_reply_error(r, 404, "Session id '%.*s' not found", (int)r->tail.len, r->tail.p);
    } else if (met_leader_change(q) && r->retries++ < RENEW_RETRIES_MAX) {
        api_await_fresh(r, true, renew);
    } else {
        api_reply_proposal_error(r, q->code, &nothing);
    }
}

static void renew(struct api_req *r)
{
    struct buf *b = api_buf(r);
    bool has_ttl;
    if (!may_end(r) || !render_one(r, b, &has_ttl)) {
        return;
    }
    if (!has_ttl) {
        api_reply_json(r, buf_slice(b));
        return;
    }
    r->user = b;
    struct reg_probe_req q = {.op = REG_PROBE_REQ_RENEW, .session = r->tail};
    api_probe(r, &q, on_renewed);
}

/* It may have been created through another server just now. */
void session_renew(struct api_req *r)
{
    if (api_check_read_options(r)) {
        api_await_fresh(r, false, renew);
    }
}
