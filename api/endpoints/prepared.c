/* Prepared queries over HTTP (api/consul.md 1.4, 4.6). One endpoint serves query/:id,
 * query/:id/execute and query/:id/explain, as in Consul, and switches methods by itself.
 *
 * api/http/forward/query_failover.h handles an empty result, and corrects Failovers. */
#include <stdlib.h>

#include "api/endpoints/acl_secret.h"
#include "api/endpoints/client_address.h"
#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "api/json/prepared_body.h"
#include "api/json/render.h"
#include "base/clock.h"
#include "base/encoding.h"
#include "base/net/host.h"
#include "base/rand.h"
#include "registry/acl/acl_grant.h"
#include "registry/catalog/coord.h"
#include "registry/prepared/prepared_access.h"
#include "registry/prepared/prepared_run.h"
#include "registry/prepared/prepared_token.h"
#include "registry/query/visibility.h"
#include "registry/selection/candidate.h"
#include "registry/wan_address.h"
#include "registry/zones/zone.h"

/* ---- which of the three ---- */

enum ask { ASK_QUERY, ASK_EXECUTE, ASK_EXPLAIN };

/* As Consul: query/execute runs the query of that name. */
static enum ask ask_of(const struct api_req *r, struct slice *id)
{
    static const struct slice ends[] = {{"", 0}, {"/execute", 8}, {"/explain", 8}};
    for (int i = ASK_EXECUTE; i <= ASK_EXPLAIN; i++) {
        size_t n = ends[i].len;
        if (slice_eq(r->tail, slice_of(ends[i].p + 1, n - 1))) {
            *id = r->tail;
            return (enum ask)i;
        }
        if (r->tail.len >= n && slice_eq(slice_of(r->tail.p + r->tail.len - n, n), ends[i])) {
            *id = slice_of(r->tail.p, r->tail.len - n);
            return (enum ask)i;
        }
    }
    *id = r->tail;
    return ASK_QUERY;
}

unsigned prepared_methods(const struct api_req *r)
{
    struct slice id;
    return ask_of(r, &id) == ASK_QUERY ? API_GET | API_PUT | API_DELETE : API_GET;
}

/* ---- reading definitions ---- */

/* Who may write ACLs is shown the token. What cannot be told is "<hidden>", which keeps the
 * token when such a caller sends it back, and is refused from any other. */
static void show(struct api_req *r, struct json *j, const struct reg_prepared *q, struct buf *room)
{
    struct reg_acl a;
    struct slice token = q->token;
    if (token.len > 0) {
        const bool may = acl_may(r->acl, ACL_ACL, slice_of(NULL, 0), ACL_WRITE);
        buf_reset(room);
        token = prepared_token_accessor(r->reader, r->server->acl, q);
        token = !may                                                ? ACL_HIDDEN
                : prepared_token_open(r->server->acl, q, room)      ? buf_slice(room)
                : r->acl == NULL                                    ? ACL_HIDDEN
                : reg_acl_find(r->reader, REG_ACL_TOKEN, token, &a) ? acl_secret_shown(r, &a, room)
                                                                    : ACL_HIDDEN;
        token = token.len > 0 ? token : ACL_HIDDEN;
    }
    prepared_render(j, q, token);
}

void prepared_list_find(struct api_req *r, struct api_resource *res)
{
    handler_resource(r, res, REG_W_QUERIES, slice_of(NULL, 0));
}

void prepared_list_render(struct api_req *r, struct buf *out)
{
    struct json j = json_to(out);
    struct reg_iter it;
    struct reg_prepared q;
    struct buf *room = api_buf(r);
    json_arr(&j);
    reg_prepareds(r->reader, &it);
    while (reg_prepareds_next(&it, &q)) {
        show(r, &j, &q, room);
    }
    reg_iter_end(&it);
    json_arr_end(&j);
}

/* The state has refused it. */
static void query_fail(struct api_resource *res, int status, const char *error)
{
    res->status = status;
    res->error = error;
    res->failed = true;
}

static bool query_has_name(const struct reg_prepared *q)
{
    return q->name.len > 0 || q->template_type.len > 0;
}

/* Returns NULL if the caller may read or write @q. As in Consul, an unnamed query needs no
 * permission: its ID protects it. A token with acl:write can read every query. @stored is true if
 * the name is not part of the request. */
static const char *query_denial(struct api_req *r,
                                const struct reg_prepared *q,
                                enum acl_access need,
                                bool stored)
{
    if (!query_has_name(q) || (need == ACL_READ && reg_prepared_shows(r->acl, q))) {
        return NULL;
    }
    return stored ? api_denial_stored(r, ACL_QUERY, q->name, need)
                  : api_denial(r, ACL_QUERY, q->name, need);
}

/* Returns NULL if the caller may explain @q, which needs the same permission as listing it. */
static const char *explain_denial(struct api_req *r, const struct reg_prepared *q)
{
    return query_has_name(q) ? query_denial(r, q, ACL_READ, true)
                             : api_denial(r, ACL_ACL, slice_of(NULL, 0), ACL_WRITE);
}

/* What execute and explain have found out. */
struct found {
    int64_t limit;
    struct slice id;
    struct slice service; /* empty unless the query is executed with the caller's token */
};

/* The refusal of a parameter of execute that @parser of Go cannot read. */
static void refuse_param(struct api_req *r,
                         struct api_resource *res,
                         const char *what,
                         const char *parser,
                         struct slice value)
{
    struct buf *text = api_buf(r);
    buf_printf(text, "%s: strconv.%s: parsing \"%.*s\": invalid syntax%c", what, parser,
               value.len > 64 ? 64 : (int)value.len, value.p, '\0');
    res->status = 500;
    res->error = text->p;
    res->bare = true;
}

/* As reg_prepared_begin(), but executes the definition that another datacenter has sent, if there
 * is one. api/http/forward/datacenter_route.h rejects it from all other callers. */
static int query_begin(struct api_req *r,
                       struct reg_prepared_run *run,
                       struct slice id,
                       struct errmsg *e)
{
    const struct slice text = api_value(r, QUERY_DEFINITION_PARAM);
    struct slice unused;
    if (text.len == 0 || ask_of(r, &unused) != ASK_EXECUTE || slice_eq(id, r->tail)) {
        return reg_prepared_begin(run, r->reader, id, e);
    }
    char *bytes = api_alloc(r, text.len);
    size_t size;
    run->blocks = NULL;
    if (!base64_decode(text, bytes, &size) ||
        reg_prepared_decode(slice_of(bytes, size), &run->q) != 0) {
        return err_set(e, E_INVAL, "The query definition is malformed");
    }
    return 0;
}

static struct prepared_access query_access(struct api_req *r, const struct reg_prepared *q)
{
    const bool is_from_failover = api_value(r, QUERY_DEFINITION_PARAM).len > 0;
    return prepared_access_check(r->reader, r->server->acl, q, handler_datacenter(r),
                                 is_from_failover, clock_wall_ns());
}

/* Returns NULL unless @q, which the request calls @id, has a token that does not work. Consul's
 * clients compare the first words. */
static const char *execute_denial(struct api_req *r, const struct reg_prepared *q, struct slice id)
{
    const enum prepared_fault fault =
        r->acl != NULL && q->token.len > 0 ? query_access(r, q).fault : PREPARED_TOKEN_WORKS;
    if (fault == PREPARED_TOKEN_WORKS) {
        return NULL;
    }
    struct buf *text = api_buf(r);
    buf_printf(text, "%s: %s; update the query's Token%c",
               fault == PREPARED_TOKEN_DENIED ? "Permission denied" : "ACL not found",
               prepared_access_describe(q, id, fault, handler_datacenter(r)).text, '\0');
    return buf_ok(text) ? text->p : "ACL not found";
}

/* For execute and explain: does the query exist, and can it be run? */
static void find_run(struct api_req *r, struct api_resource *res, struct slice id, bool explain)
{
    struct found *f = api_alloc(r, sizeof *f);
    struct slice limit = {NULL, 0};
    struct slice connect = {NULL, 0};
    bool mesh;
    struct reg_prepared_run run;
    struct errmsg e;
    *f = (struct found){.id = id};
    r->user = f;
    res->index = 1;
    res->at_once = true;
    res->private_body = true; /* each run is shuffled anew */
    res->cached = !explain;
    if (api_param(r, "limit", &limit) && limit.len > 0 &&
        !slice_to_i64(limit, INT64_MAX, &f->limit)) {
        refuse_param(r, res, "Bad limit", "Atoi", limit);
        return;
    }
    if (!explain && api_param(r, "connect", &connect) && connect.len > 0 &&
        !handler_bool(connect, &mesh)) {
        refuse_param(r, res, "Error parsing 'connect' value", "ParseBool", connect);
        return;
    }
    int rc = query_begin(r, &run, id, &e);
    const char *denied = rc != 0   ? NULL
                         : explain ? explain_denial(r, &run.q)
                                   : execute_denial(r, &run.q, id);
    if (rc == 0 && !explain && run.q.token.len == 0) {
        f->service = api_copy(r, run.q.service);
    }
    reg_prepared_end(&run);
    if (!api_find_allowed(res, denied)) {
        return;
    }
    if (rc == E_NOTFOUND) {
        query_fail(res, 404, "Query not found");
    } else if (rc != 0) {
        query_fail(res, 500, api_copy(r, slice_of(e.text, strlen(e.text) + 1)).p);
    }
}

void prepared_scope(struct api_req *r, struct api_scope *scope)
{
    struct slice id;
    const struct found *f = r->method == API_GET && ask_of(r, &id) == ASK_EXECUTE ? r->user : NULL;
    if (f == NULL || f->service.len == 0) {
        scope->required = 0;
        return;
    }
    scope->names[ACL_SERVICE] = f->service; /* the response shows this name to every caller */
}

void prepared_find(struct api_req *r, struct api_resource *res)
{
    struct slice id;
    struct reg_prepared q;
    if (ask_of(r, &id) != ASK_QUERY) {
        find_run(r, res, id, ask_of(r, &id) == ASK_EXPLAIN);
        return;
    }
    handler_resource(r, res, REG_W_QUERIES, slice_of(NULL, 0));
    if (id.len != 36) {
        res->status = 500;
        res->error = "failed prepared query lookup: index error: UUID must be 36 characters";
    } else if (!reg_prepared_find(r->reader, id, &q)) {
        query_fail(res, 404, "Query not found");
    } else if (api_find_allowed(res, query_denial(r, &q, ACL_READ, true))) {
        res->index = q.modify_index;
    }
}

/* ---- executing ---- */

struct row {
    double distance;
    size_t place; /* in the shuffled order */
    struct slice node;
    struct slice service_id;
};

/* Whoever runs a query that was stored with a token sees what that token may see. */
static void read_as_query(struct api_req *r, const struct reg_prepared *q)
{
    if (r->acl != NULL && q->token.len > 0) {
        const struct acl *a = query_access(r, q).acl;
        (void)reg_read_as(r->reader, a != NULL ? a : api_empty_acl(r));
    }
}

/* Returns the caller's zone if the query prefers it, or an empty slice. */
static struct slice query_preferred_zone(struct api_req *r, const struct reg_prepared *q)
{
    const struct slice none = {NULL, 0};
    const struct slice zone =
        zone_service_is_aware(r->reader, q->service) ? api_caller_zone(r) : none;
    if (zone.len == 0) {
        return none;
    }
    struct candidate_reader candidates = {.rd = r->reader};
    struct candidate candidate;
    struct selector selector;
    struct selection selection;
    struct reg_iter it;
    struct reg_service s;
    struct reg_node n;
    selector_init(&selector, NULL, zone);
    reg_instances(r->reader, &it, q->service);
    while (reg_instances_next(&it, &s)) {
        (void)candidate_read(&candidates, &s, false, &candidate); /* the query judges its health */
        if (candidate.node != NULL && reg_prepared_takes(r->reader, q, &s, &n)) {
            candidate_read_zone(&candidate, &s);
            selector_add(&selector, &candidate.member);
        }
    }
    reg_iter_end(&it);
    selector_finish(&selector, &selection);
    return selection.groups[0].zone.preferred ? zone : none;
}

/* The rows that @q takes, shuffled. The caller frees @rows. */
static size_t gather(struct api_req *r, const struct reg_prepared *q, struct buf *rows)
{
    struct reg_iter it;
    struct reg_service s;
    struct reg_node n;
    const struct slice zone = query_preferred_zone(r, q);
    reg_instances(r->reader, &it, q->service);
    while (reg_instances_next(&it, &s)) {
        if (reg_prepared_takes(r->reader, q, &s, &n) &&
            (zone.len == 0 || slice_eq(zone_of_instance(&s, &n), zone))) {
            struct row row = {.node = s.node, .service_id = s.id};
            buf_add(rows, &row, sizeof row);
        }
    }
    reg_iter_end(&it);
    size_t n_rows = buf_ok(rows) ? rows->len / sizeof(struct row) : 0;
    struct row *p = (struct row *)(void *)rows->p;
    for (size_t i = n_rows; i > 1; i--) {
        size_t k = (size_t)rng_below(api_rng(r), i);
        struct row swap = p[i - 1];
        p[i - 1] = p[k];
        p[k] = swap;
    }
    return n_rows;
}

/* The node whose address the client has; empty when there is none. */
static struct slice node_of_client(struct api_req *r)
{
    struct slice from = api_client(r);
    struct slice name = {NULL, 0};
    struct reg_iter it;
    struct reg_node n;
    reg_nodes(r->reader, &it);
    while (from.len > 0 && name.len == 0 && reg_nodes_next(&it, &n)) {
        name = slice_eq(host_of(n.address), from) ? n.name : name;
    }
    reg_iter_end(&it);
    return name;
}

static int query_row_cmp(const void *a, const void *b)
{
    const struct row *x = a;
    const struct row *y = b;
    if (x->distance != y->distance) {
        return x->distance < y->distance ? -1 : 1;
    }
    return (x->place > y->place) - (x->place < y->place);
}

/* By distance from ?near= or the query's own Near, if that node has coordinates. */
static void sort_near(struct api_req *r, const struct reg_prepared *q, struct row *rows, size_t n)
{
    struct slice near = {NULL, 0};
    struct reg_coord_set from;
    if (!api_param(r, "near", &near) || near.len == 0) {
        near = q->near;
    }
    if (slice_is(near, "_agent")) {
        near = handler_node(r);
    } else if (slice_is(near, "_ip")) {
        near = node_of_client(r);
    }
    from.n = 0;
    if (near.len > 0) {
        reg_coord_set_read(r->reader, near, &from);
    }
    if (from.n == 0 || n < 2) {
        return;
    }
    for (size_t i = 0; i < n; i++) {
        struct reg_coord_set to;
        reg_coord_set_read(r->reader, rows[i].node, &to);
        rows[i].distance = reg_coord_set_distance(&from, &to);
        rows[i].place = i;
    }
    qsort(rows, n, sizeof *rows, query_row_cmp);
}

static void query_checks(struct json *j, struct reg_iter *it)
{
    struct reg_check c;
    while (reg_checks_next(it, &c)) {
        render_check(j, &c, false);
    }
    reg_iter_end(it);
}

static void render_row(struct api_req *r, struct json *j, const struct row *row)
{
    struct reg_node n;
    struct reg_service s;
    struct reg_iter it;
    if (!reg_node_find(r->reader, row->node, &n) ||
        !reg_service_find(r->reader, row->node, row->service_id, &s)) {
        return; /* cannot be: the bracket has not ended since it was gathered */
    }
    struct buf tagged = BUF_INIT;
    client_address_show_on_node(r, &s, &n, &tagged);
    if (handler_translates(r)) {
        wan_address_of_node(&n);
        wan_address_of_instance(&s);
    }
    json_emit(j, "{Node:");
    render_node(j, handler_datacenter(r), &n);
    buf_fini(&tagged);
    json_key(j, "Service");
    render_node_service(j, &s);
    json_emit(j, "Checks:[");
    reg_host_checks(r->reader, &it, &s);
    query_checks(j, &it);
    reg_instance_checks(r->reader, &it, row->node, row->service_id);
    query_checks(j, &it);
    json_emit(j, "]}");
}

struct query_selection {
    struct reg_reader *reader;
    const struct reg_prepared *query;
};

static bool query_selects(void *arg, struct slice node, const struct reg_service *instance)
{
    const struct query_selection *selection = arg;
    struct reg_node unused;
    (void)node;
    return instance != NULL &&
           reg_prepared_takes(selection->reader, selection->query, instance, &unused);
}

static void render_execute(struct api_req *r, struct reg_prepared *q, struct buf *out)
{
    const struct found *f = r->user;
    struct slice connect = {NULL, 0};
    struct json j = json_to(out);
    struct buf rows = BUF_INIT;
    bool mesh = false;
    if (api_param(r, "connect", &connect) && handler_bool(connect, &mesh)) {
        q->connect = q->connect || mesh;
    }
    struct query_selection selection = {r->reader, q};
    read_as_query(r, q);
    reg_read_select(r->reader, query_selects, &selection);
    size_t n = gather(r, q, &rows);
    struct row *p = (struct row *)(void *)rows.p;
    sort_near(r, q, p, n);
    reg_read_select(r->reader, NULL, NULL);
    json_emit(&j, "{Service:?,Nodes:[", J(q->service));
    for (size_t i = 0; i < n && (f->limit <= 0 || i < (uint64_t)f->limit); i++) {
        render_row(r, &j, &p[i]);
    }
    json_emit(&j, "],DNS:{TTL:?},Datacenter:?,Failovers:0", J(q->ttl), J(handler_datacenter(r)));
    handler_query_meta(r, &j, 1); /* as Consul: it has no index of its own, and none is 0 */
    json_obj_end(&j);
    out->failed = out->failed || !buf_ok(&rows);
    buf_fini(&rows);
    (void)reg_read_as(r->reader, r->acl);
}

void prepared_get_render(struct api_req *r, struct buf *out)
{
    struct slice id;
    struct json j = json_to(out);
    struct reg_prepared_run run = {.blocks = NULL};
    struct errmsg e;
    enum ask ask = ask_of(r, &id);
    if (ask == ASK_QUERY) {
        json_arr(&j);
        if (reg_prepared_find(r->reader, id, &run.q)) {
            show(r, &j, &run.q, api_buf(r));
        }
        json_arr_end(&j);
    } else if (query_begin(r, &run, id, &e) != 0) {
        json_nil(&j); /* cannot be: it was found in this bracket */
    } else if (ask == ASK_EXECUTE) {
        render_execute(r, &run.q, out);
    } else {
        json_emit(&j, "{Query:");
        show(r, &j, &run.q, api_buf(r));
        handler_query_meta(r, &j, 1); /* as Consul: it has no index of its own, and none is 0 */
        json_obj_end(&j);
    }
    reg_prepared_end(&run);
}

/* ---- writing ---- */

static void propose(struct api_req *r,
                    const struct reg_prepared_op *op,
                    void (*done)(struct api_req *r, int status, const struct reg_result *result))
{
    struct buf *cmd = api_buf(r);
    reg_command_prepared(cmd, op);
    api_propose(r, cmd, done);
}

/* Decode the body; there may be none if it is @optional. NULL: the request was answered. */
static const void *take_body(struct api_req *r, bool optional, struct reg_prepared *q)
{
    void *body = api_alloc(r, prepared_body_size());
    bool none = optional && r->body.len == 0;
    if (!none && !handler_decode(r, &prepared_body, body)) {
        return NULL;
    }
    prepared_from_body(body, q, api_buf(r));
    return body;
}

/* What is stored of the token that the query @q, whose id is there, is to be run with. False: the
 * request was answered. */
static bool take_token(struct api_req *r, struct reg_prepared *q)
{
    struct acl_who *who;
    struct buf *sealed = api_buf(r);
    if (q->token.len == 0) {
        return true;
    }
    if (r->acl != NULL && api_find_token(r, q->token, &who) == 0) {
        prepared_token_from_hash(slice_of((const char *)who->hash, sizeof who->hash), sealed);
        (void)prepared_token_seal(r->server->acl, q->id, q->token, sealed); /* else only the hash */
        q->token = buf_ok(sealed) ? buf_slice(sealed) : api_copy(r, slice_str(who->accessor));
        acl_who_unref(who);
    } else if (prepared_token_seal(r->server->acl, q->id, q->token, sealed)) {
        q->token = buf_slice(sealed);
    } else if (r->acl == NULL) {
        q->token = SLICE_LIT("unknown"); /* there are no tokens; it shows as hidden */
    } else {
        api_reply_denied(r, "ACL not found: the query's Token does not exist");
        return false;
    }
    return true;
}

/* Rejects a new unnamed query whose session does not exist, with the error of the state machine.
 * Such a request needs no permission, so it must not reach the log. Returns false after replying.
 */
static bool query_check_session(struct api_req *r, const struct reg_prepared *q)
{
    if (r->acl == NULL || query_has_name(q)) {
        return true;
    }
    struct reg_session session;
    reg_read_begin(r->reader);
    const struct acl *filter = reg_read_as(r->reader, NULL); /* session:read is not required */
    const bool found = reg_session_find(r->reader, q->session, &session);
    (void)reg_read_as(r->reader, filter);
    reg_read_end(r->reader);
    if (!found) {
        api_reply_error(r, 500, "raft apply failed: invalid session \"%.*s\"",
                        SLICE_ARGS(q->session));
    }
    return found;
}

/* Returns true if the caller may write a query with the name of @q. Otherwise it replies. As in
 * Consul, this denial takes precedence over an invalid definition and a missing query. */
static bool query_check_name(struct api_req *r, const struct reg_prepared *q)
{
    const char *denied = query_denial(r, q, ACL_WRITE, false);
    if (denied != NULL) {
        api_reply_denied(r, denied);
    }
    return denied == NULL;
}

static void on_created(struct api_req *r, int status, const struct reg_result *result)
{
    if (status != 0 || result->status != 0) {
        api_reply_proposal_error(r, status, result);
        return;
    }
    struct buf *b = api_buf(r);
    struct json j = json_to(b);
    json_emit(&j, "{ID:?}", J((const char *)r->user));
    api_reply_json(r, buf_slice(b));
}

static void create(struct api_req *r)
{
    struct reg_prepared_op op = {.verb = REG_PREPARED_CREATE};
    struct errmsg e;
    const void *body = take_body(r, false, &op.q);
    if (body == NULL) {
        return;
    }
    if (op.q.id.len > 0) {
        api_reply_error(r, 500, "ID must be empty when creating a new prepared query");
        return;
    }
    if (!query_check_name(r, &op.q)) {
        return;
    }
    if (prepared_check(body, &op.q, &e) != 0) {
        api_reply_error(r, 500, "%s", e.text);
        return;
    }
    char *uuid = api_alloc(r, UUID_LEN + 1);
    uuid_make(uuid);
    op.q.id = slice_of(uuid, UUID_LEN);
    r->user = uuid;
    if (query_check_session(r, &op.q) && take_token(r, &op.q)) {
        propose(r, &op, on_created);
    }
}

/* Whether there is such a token only a fresh store knows; without ACLs nobody asks. */
void prepared_create(struct api_req *r)
{
    if (r->acl == NULL) {
        create(r);
    } else {
        api_await_fresh(r, false, create);
    }
}

/* There is such a query to change. False: the request was answered. */
static bool exists(struct api_req *r)
{
    struct reg_prepared q;
    if (r->tail.len != 36) {
        api_reply_error(r, 500,
                        "Prepared Query lookup failed: failed prepared query lookup: index error: "
                        "UUID must be 36 characters");
        return false;
    }
    reg_read_begin(r->reader);
    bool found = reg_prepared_find(r->reader, r->tail, &q);
    const char *denied = found ? query_denial(r, &q, ACL_WRITE, true) : NULL;
    reg_read_end(r->reader);
    if (denied != NULL) {
        api_reply_denied(r, denied);
        return false;
    }
    if (!found) {
        api_reply_error(r, 500, "Cannot modify non-existent prepared query: '%.*s'",
                        (int)r->tail.len, r->tail.p);
    }
    return found;
}

/* Replaces the Token "<hidden>" of @q with the stored token, and returns true if it did. This needs
 * acl:write, because the caller could otherwise run another query with that token. */
static bool query_keep_hidden_token(struct api_req *r, struct reg_prepared *q)
{
    struct reg_prepared stored;
    if (!slice_eq(q->token, ACL_HIDDEN) || r->acl == NULL ||
        !acl_may(r->acl, ACL_ACL, slice_of(NULL, 0), ACL_WRITE)) {
        return false;
    }
    reg_read_begin(r->reader);
    const bool found = reg_prepared_find(r->reader, q->id, &stored) && stored.token.len > 0;
    if (found) {
        q->token = api_copy(r, stored.token);
    }
    reg_read_end(r->reader);
    return found;
}

static void update(struct api_req *r)
{
    struct reg_prepared_op op = {.verb = REG_PREPARED_UPDATE};
    struct errmsg e;
    const void *body = take_body(r, true, &op.q); /* as Consul; so its lack is the query's fault */
    if (body == NULL || !query_check_name(r, &op.q) || !exists(r)) {
        return;
    }
    op.q.id = r->tail; /* the path's id counts, not the body's */
    const bool keeps_token = query_keep_hidden_token(r, &op.q);
    if (prepared_check(body, &op.q, &e) != 0) {
        api_reply_error(r, 500, "%s", e.text);
    } else if (keeps_token || take_token(r, &op.q)) {
        propose(r, &op, handler_on_empty);
    }
}

/* Whether there is such a query only a fresh store knows. */
void prepared_put(struct api_req *r)
{
    api_await_fresh(r, false, update);
}

static void destroy(struct api_req *r)
{
    struct reg_prepared_op op = {.verb = REG_PREPARED_DELETE, .q = {.id = r->tail}};
    if (exists(r)) {
        propose(r, &op, handler_on_empty);
    }
}

void prepared_delete(struct api_req *r)
{
    api_await_fresh(r, false, destroy);
}
