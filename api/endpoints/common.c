/* What handlers share: small adapters around the request. */
#include "api/endpoints/common.h"

#include <stdarg.h>
#include <stdio.h>

#include "api/endpoints/reported_index.h"
#include "api/endpoints/key_listing.h"
#include "base/text/json_emit.h"
#include "registry/query/visibility.h"
#include "registry/routes/route_import.h"
#include "registry/routes/route_message.h"

static void *alloc_from_request(void *arg, size_t n)
{
    return api_alloc(arg, n);
}

struct decode_memory handler_memory(struct api_req *r)
{
    return (struct decode_memory){alloc_from_request, r};
}

bool handler_decode(struct api_req *r, const struct decode_object *o, void *out)
{
    struct errmsg e;
    struct decode_memory m = handler_memory(r);
    if (decode_body(&m, r->body, o, out, &e) == 0) {
        return true;
    }
    api_reply_error(r, 400, "Request decode failed: %s", e.text);
    return false;
}

void handler_refuse(struct api_req *r, const struct define_error *e)
{
    api_reply_error(r, e->status, "%s", e->text.text);
}

void handler_on_empty(struct api_req *r, int status, const struct reg_result *result)
{
    if (status != 0 || result->status != 0) {
        api_reply_proposal_error(r, status, result);
    } else {
        api_reply_empty(r);
    }
}

void handler_tell_advice(struct api_req *r, const struct advice *a)
{
    if (a->text[0] != '\0') {
        struct slice text = api_copy(r, slice_of(a->text, strlen(a->text) + 1));
        api_log_warning(r, text.p);
        api_set_header(r, "X-Definition-Warnings", slice_str(text.p));
    }
}

void handler_advise_on(struct advice *a, const struct reg_register *c)
{
    if ((c->flags & REG_REG_NODE) != 0) {
        advise_node(a, &c->node);
    }
    if ((c->flags & REG_REG_SERVICE) != 0) {
        advise_service(a, &c->service);
    }
    for (unsigned i = 0; i < c->n_checks; i++) {
        advise_check(a, &c->checks[i]);
    }
}

void handler_advise(struct api_req *r, const struct reg_register *c)
{
    struct advice a = {.reap_min_ns = r->server->reap_min_ns};
    handler_advise_on(&a, c);
    handler_tell_advice(r, &a);
}

/* ---- routes that a text defines ---- */

static void on_route(void *arg, const struct reg_route *route)
{
    (void)route;
    ((struct route_verdict *)arg)->routes++;
}

static void on_route_error(void *arg, const char *where, const char *text)
{
    struct route_verdict *v = arg;
    if ((v->passes_imports && route_where_is_import(slice_str(where))) || v->errors++ > 0) {
        return;
    }
    (void)snprintf(v->first, sizeof v->first, "%s%s%.200s", where, *where != '\0' ? ": " : "",
                   route_message(slice_str(text)).text);
    for (char *p = v->first; *p != '\0'; p++) {
        *p = *p < ' ' || *p > '~' ? '?' : *p; /* it may quote what was written */
    }
}

struct route_sink handler_judge_routes(struct route_verdict *v)
{
    *v = (struct route_verdict){.routes = 0};
    return (struct route_sink){on_route, on_route_error, v};
}

void handler_tell_route_errors(struct api_req *r, const struct reg_service *s)
{
    if (route_published(s) == 0) {
        return;
    }
    struct route_verdict v;
    const struct route_sink sink = handler_judge_routes(&v);
    v.passes_imports = !r->server->settings.route_imports;
    route_publish(s, &sink);
    if (v.errors > 0) {
        struct buf *b = api_buf(r);
        buf_printf(b, "%u (%s)", v.errors, v.first);
        api_set_header(r, "X-Route-Errors", buf_slice(b));
    }
}

/* ---- proposals ---- */

void handler_on_true(struct api_req *r, int status, const struct reg_result *result)
{
    if (status != 0 || result->status != 0) {
        api_reply_proposal_error(r, status, result);
    } else {
        api_reply_json(r, SLICE_LIT("true"));
    }
}

void handler_register(struct api_req *r,
                      const struct reg_register *c,
                      void (*done)(struct api_req *r, int status, const struct reg_result *result))
{
    struct buf *cmd = api_buf(r);
    reg_command_register(cmd, c);
    api_propose(r, cmd, done);
}

void handler_deregister(struct api_req *r,
                        const struct reg_deregister *c,
                        void (*done)(struct api_req *r,
                                     int status,
                                     const struct reg_result *result))
{
    struct buf *cmd = api_buf(r);
    reg_command_deregister(cmd, c);
    api_propose(r, cmd, done);
}

void handler_watch(struct api_resource *res, enum reg_watch_kind kind, struct slice name)
{
    for (unsigned i = 0; i < res->n_watch; i++) {
        if (res->watch[i].kind == kind && slice_eq(res->watch[i].name, name)) {
            return; /* a parameter asked for it already */
        }
    }
    if (res->n_watch == API_WATCH_MAX) {
        /* The last slot widens to cover its own key and all further ones. The query is evaluated
         * after every commit, and still returns only when its index has changed. */
        res->watch[API_WATCH_MAX - 1].kind = REG_W_ANY;
        res->watch[API_WATCH_MAX - 1].name = slice_of(NULL, 0);
        res->watch[API_WATCH_MAX - 1].signal = res->watch[API_WATCH_MAX - 1].index_only = false;
        return;
    }
    res->watch[res->n_watch].kind = kind;
    res->watch[res->n_watch].name = name;
    res->n_watch++;
}

void handler_watch_signal(struct api_resource *res, enum reg_watch_kind kind, struct slice name)
{
    const unsigned n = res->n_watch;
    handler_watch(res, kind, name);
    if (res->n_watch > n) { /* else the answer depends on it */
        res->watch[n].signal = true;
    }
}

void handler_depend(struct api_req *r,
                    struct api_resource *res,
                    enum reg_watch_kind kind,
                    struct slice name)
{
    const uint64_t index = reg_index(r->reader, kind, name);
    res->index = index > res->index ? index : res->index;
    handler_watch(res, kind, name);
}

void handler_signal(struct api_req *r,
                    struct api_resource *res,
                    enum reg_watch_kind kind,
                    struct slice name)
{
    const uint64_t index = reg_index(r->reader, kind, name);
    res->own = res->own == 0 ? res->index : res->own;
    res->index = index > res->index ? index : res->index;
    handler_watch_signal(res, kind, name);
}

void handler_resource(struct api_req *r,
                      struct api_resource *res,
                      enum reg_watch_kind kind,
                      struct slice name)
{
    struct slice any;
    handler_depend(r, res, kind, name);
    if (kind != REG_W_NODES && api_param(r, "node-meta", &any)) {
        if (kind == REG_W_SERVICE) { /* its key already covers the nodes of its instances */
            handler_report_index(r, res, REG_W_NODES, slice_of(NULL, 0));
        } else {
            handler_depend(r, res, REG_W_NODES, slice_of(NULL, 0));
        }
    }
    if (api_param(r, "near", &any)) {
        handler_watch(res, REG_W_COORDS, slice_of(NULL, 0)); /* another order is no news */
    }
}

const char *handler_printf(struct api_req *r, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    const int length = vsnprintf(NULL, 0, format, args);
    va_end(args);
    const size_t size = length > 0 ? (size_t)length + 1 : 1;
    char *text = api_alloc(r, size);
    va_start(args, format);
    (void)vsnprintf(text, size, format, args); /* the size was measured */
    va_end(args);
    return text;
}

bool handler_params_ok(struct api_resource *res, const char *error)
{
    if (error != NULL) {
        res->status = 400;
        res->error = error;
    }
    return error == NULL;
}

const char *handler_limit(const struct api_req *r, uint64_t fallback, uint64_t max, uint64_t *out)
{
    struct slice text;
    *out = fallback;
    if (api_param(r, "limit", &text) && text.len > 0 && !slice_to_u64(text, UINT64_MAX, out)) {
        return "Invalid value for ?limit: must be a number";
    }
    *out = *out < max ? *out : max;
    return NULL;
}

static bool selects_node(void *r, struct slice node, const struct reg_service *instance)
{
    (void)instance;
    return handler_node_passes(r, node);
}

void handler_select_nodes(struct api_req *r)
{
    reg_read_select(r->reader, selects_node, r);
}

/* As in Consul, ?filter= is not part of the selection: it could reveal any hidden field. */
static bool selects_instance(void *r, struct slice node, const struct reg_service *instance)
{
    return (instance == NULL || handler_tags(r, instance->tags)) && handler_node_passes(r, node);
}

void handler_service_resource(struct api_req *r, struct api_resource *res)
{
    struct reg_iter it;
    struct reg_service any;
    handler_resource(r, res, REG_W_SERVICE, r->tail);
    reg_read_select(r->reader, selects_instance, r);
    reg_instances(r->reader, &it, r->tail);
    if (!reg_instances_next_on_any_node(&it, &any)) {
        handler_report_index(r, res, REG_W_INSTANCES, slice_of(NULL, 0));
    }
    reg_iter_end(&it);
}

bool handler_node_meta(const struct api_req *r, struct reg_list meta)
{
    for (unsigned i = 0; i < r->n_params; i++) {
        if (!slice_is(r->params[i].name, "node-meta")) {
            continue;
        }
        struct slice key = r->params[i].value;
        struct slice value = {NULL, 0};
        const char *colon = key.len == 0 ? NULL : memchr(key.p, ':', key.len);
        if (colon != NULL) {
            value = slice_of(colon + 1, key.len - (size_t)(colon + 1 - key.p));
            key.len = (size_t)(colon - key.p);
        }
        struct rd it = reg_list_iter(meta);
        struct slice k;
        struct slice v;
        bool found = false;
        while (!found && reg_list_next(&it, &k) && reg_list_next(&it, &v)) {
            found = slice_eq(k, key) && slice_eq(v, value);
        }
        if (!found) {
            return false;
        }
    }
    return true;
}

bool handler_node_passes(struct api_req *r, struct slice name)
{
    struct slice any;
    struct reg_node n;
    if (!api_param(r, "node-meta", &any)) {
        return true;
    }
    return reg_node_find(r->reader, name, &n) && handler_node_meta(r, n.meta);
}

bool handler_of_peer(const struct api_req *r)
{
    struct slice peer = {NULL, 0};
    return api_param(r, "peer", &peer) && peer.len > 0;
}

bool handler_may_write_route(struct api_req *r, struct slice service, struct slice key)
{
    const char *service_denial = api_denial(r, ACL_SERVICE, service, ACL_WRITE);
    const char *key_denial = api_denial(r, ACL_KEY, key, ACL_WRITE);
    if (service_denial == NULL && key_denial == NULL) {
        return true;
    }
    api_reply_denied(r, service_denial != NULL ? service_denial : key_denial);
    return false;
}

bool handler_lists_key(const struct api_req *r, struct slice key)
{
    return !key_listing_of(r->server, r->acl, key).check_each_key;
}

bool handler_tags(const struct api_req *r, struct reg_list tags)
{
    for (unsigned i = 0; i < r->n_params; i++) {
        if (slice_is(r->params[i].name, "tag") && !reg_list_has(tags, r->params[i].value, true)) {
            return false;
        }
    }
    return true;
}

void handler_query_meta(struct api_req *r, struct json *j, uint64_t index)
{
    static const char *const levels[] = {"leader", "consistent", "stale"};
    const enum api_consistency level = api_consistency(r);
    bool known;
    uint64_t last_contact_ms;
    api_contact(r, &known, &last_contact_ms);
    /* LastContact is a Go duration, in nanoseconds. */
    json_emit(j, "Index:?,LastContact:?,KnownLeader:?", J(index),
              J(level == API_STALE ? last_contact_ms * 1000000 : 0), J_BOOL(known));
    json_emit(j, "ConsistencyLevel:?,NotModified:false,Backend:0", J(levels[level]));
    json_emit(j, "ResultsFilteredByACLs:?", J_BOOL(reg_read_hid(r->reader) && !r->who->anonymous));
}

struct slice handler_datacenter(const struct api_req *r)
{
    return slice_str(r->server->datacenter);
}

bool handler_translates(const struct api_req *r)
{
    const struct slice caller = api_value(r, TRANSLATE_PARAM);
    return caller.len > 0 && !slice_is(caller, r->server->datacenter);
}

struct slice handler_node(const struct api_req *r)
{
    return r->agent_node.len > 0 ? r->agent_node : slice_str(r->server->node);
}

bool handler_sent_token(const struct api_req *r)
{
    return r->token.len > 0 && !r->has_default_token;
}

void handler_to_own_node(struct api_req *r, struct reg_register *c)
{
    struct reg_node n;
    c->node.name = handler_node(r);
    reg_read_begin(r->reader);
    bool found = reg_node_find(r->reader, c->node.name, &n);
    reg_read_end(r->reader);
    if (!found) {
        c->flags |= REG_REG_NODE;
        c->node.id = slice_str(r->server->node_id);
        c->node.address = slice_str(r->server->address);
    }
}

bool handler_refuse_duplicate_name(struct api_req *r)
{
    struct reg_node n;
    reg_read_begin(r->reader);
    const bool own = reg_node_find(r->reader, handler_node(r), &n) &&
                     slice_ieq(n.id, slice_str(r->server->node_id));
    reg_read_end(r->reader);
    const struct reg_cluster_view *view = own ? NULL : handler_cluster(r);
    for (unsigned i = 0; view != NULL && i < view->n; i++) {
        const struct reg_server *s = &view->servers[i];
        if (!s->self && s->status == REG_SERVER_ALIVE &&
            slice_ieq(slice_str(s->name), handler_node(r))) {
            api_reply_error(r, 503,
                            "The server at %s has the same node name as this one (%s). Give each "
                            "server its own node_name",
                            s->address, s->name);
            return true;
        }
    }
    return false;
}

bool handler_bool(struct slice s, bool *out)
{
    static const char *const words[2][6] = {{"0", "f", "F", "false", "FALSE", "False"},
                                            {"1", "t", "T", "true", "TRUE", "True"}};
    for (int v = 0; v < 2; v++) {
        for (int i = 0; i < 6; i++) {
            if (slice_is(s, words[v][i])) {
                *out = v == 1;
                return true;
            }
        }
    }
    return false;
}

const struct filter *handler_filter(struct api_req *r,
                                    const struct filter_type *type,
                                    const char **error)
{
    struct slice text;
    if (error != NULL) {
        *error = NULL;
    }
    if (r->user != NULL || !api_param(r, "filter", &text) || text.len == 0) {
        return r->user;
    }
    struct errmsg e;
    struct decode_memory m = handler_memory(r);
    r->user = filter_parse(&m, text, type, &e);
    api_set_filter(r, r->user);
    if (r->user == NULL && error != NULL) {
        struct buf *b = api_buf(r);
        buf_add_str(b, HANDLER_FILTER_PREFIX);
        buf_add_str(b, e.text);
        buf_add_char(b, '\0');
        *error = buf_ok(b) ? b->p : HANDLER_FILTER_PREFIX;
    }
    return r->user;
}

bool handler_filter_ok(struct api_req *r, struct api_resource *res, const struct filter_type *type)
{
    const char *error;
    (void)handler_filter(r, type, &error);
    if (error != NULL) {
        /* In the catalog as in Consul, whose clients may know that. Elsewhere it is theirs, as they
         * ask again after a 500, and that cannot help. */
        res->status = (r->endpoint->flags & API_META) != 0 ? 500 : 400;
        res->error = error;
    }
    return error == NULL;
}

void handler_delete_in_parts(struct reg_txn_op *op)
{
    if (op->kind == REG_TXN_NODE && op->verb == REG_TXN_DELETE) {
        op->free_ids = true;
    }
}

/* Only a server's node is still there. The bound is for others who go on registering there. */
bool handler_deletes_more(struct api_req *r,
                          const struct reg_txn_op *op,
                          const struct reg_result *result,
                          unsigned *sent)
{
    enum { PARTS_MAX = 100000 };
    struct reg_node n;
    if (op->kind != REG_TXN_NODE || op->verb != REG_TXN_DELETE || !op->free_ids || !result->ok ||
        !result->changed || ++*sent == PARTS_MAX) {
        return false;
    }
    reg_read_begin(r->reader);
    const bool there = reg_node_find(r->reader, op->node.name, &n);
    reg_read_end(r->reader);
    return there;
}
