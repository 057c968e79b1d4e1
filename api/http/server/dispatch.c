/* What happens to a request whose body is complete: Consul's refusals in Consul's order
 * (docs/internals/consul.md 2.2), then the handler.
 *
 * Unwrapped answers (unknown path, redirect, "/") carry none of the headers of an endpoint, as in
 * Go, where the mux answers before Consul's wrapper does. */
#include <assert.h>
#include <stdio.h>

#include "api/http/audit/audit.h"
#include "api/http/forward/client_route.h"
#include "api/http/forward/consul_gate.h"
#include "api/http/forward/datacenter_route.h"
#include "api/http/forward/forward.h"
#include "api/http/read/read.h"
#include "api/http/request/authorize.h"
#include "api/http/request/etag.h"
#include "api/http/request/event_stream.h"
#include "api/http/request/exchange.h"
#include "api/http/request/request.h"
#include "api/http/request_limits.h"
#include "api/http/router.h"
#include "api/http/server/front.h"
#include "api/http/server/heartbeat.h"
#include "api/http/target.h"
#include "api/http/write_params.h"
#include "base/clock.h"
#include "base/err.h"

static const char text_plain[] = "text/plain; charset=utf-8";

struct answer *answer_plain(int status, const char *text)
{
    struct answer *a = must(answer_new());
    a->status = status;
    answer_status_line(&a->head, 1, status);
    if (text != NULL) {
        answer_header(&a->head, "Content-Type", slice_str(text_plain));
        buf_add_str(&a->body, text);
    }
    return a;
}

struct answer *request_answer_new(int status, const char *content_type)
{
    struct answer *a = must(answer_new());
    a->status = status;
    a->routed = true;
    answer_status_line(&a->head, 1, status);
    if (content_type != NULL) {
        answer_header(&a->head, "Content-Type", slice_str(content_type));
    }
    buf_add_str(&a->head, "Vary: Accept-Encoding\r\n");
    return a;
}

struct answer *request_answer_text(int status, const char *text)
{
    bool empty = text == NULL || *text == '\0';
    struct answer *a = request_answer_new(status, empty ? NULL : text_plain);
    buf_add_str(&a->body, empty ? "" : text);
    return a;
}

struct answer *request_answer_failure(const struct request *r, int status, const char *text)
{
    struct answer *a = request_answer_text(status, text);
    if (r->pub.method == API_GET &&
        (r->pub.endpoint->flags & (API_META | API_BARE_ERRORS)) == API_META) {
        buf_add_str(&a->head,
                    "X-Consul-Index: 1\r\n"
                    "X-Consul-Knownleader: false\r\n"
                    "X-Consul-Lastcontact: 0\r\n"
                    "X-Consul-Query-Backend: blocking-query\r\n");
    }
    return a;
}

void request_finish(struct request *r, struct answer *answer, bool linger)
{
    struct exchange *x = r->exchange;
    assert(!r->answered);
    if (r->intercept != NULL) {
        void (*intercept)(struct request *r, struct answer *answer) = r->intercept;
        r->intercept = NULL;
        intercept(r, answer);
        return;
    }
    bool refused = answer->status == 403 || answer->status == 409; /* 409: what txn refuses */
    audit_request(r->loop->server->audit, &r->pub, answer->status,
                  refused ? buf_slice(&answer->body) : SLICE_LIT(""));
    r->answered = true;
    answer = event_stream_convert_error(r, etag_check(r, answer));
    buf_add_slice(&answer->head, buf_slice(&r->extra));
    if (refused && r->missing_rule.len > 0) {
        answer_header(&answer->head, "X-Acl-Missing-Rule", r->missing_rule);
        answer_header(&answer->head, "X-Rollcall-Needs", r->missing_rule);
    }
    if (x != NULL) {
        r->exchange = NULL;
        exchange_answer(x, answer, linger || r->spooling); /* more of the body would follow */
    }
    answer_unref(answer);
    if (r->pending == 0 && !r->in_call) {
        request_free(r);
    }
}

void request_abort(struct request *r, int status, const char *text)
{
    struct answer *a =
        r->pub.endpoint == NULL ? answer_plain(status, text) : request_answer_text(status, text);
    request_finish(r, a, true);
}

bool request_too_long(struct request *r, uint64_t length)
{
    if (length <= r->body_max) {
        return false;
    }
    char text[200];
    bool kv = r->pub.endpoint != NULL && (r->pub.endpoint->flags & API_NO_BODY_LIMIT) != 0;
    if (r->body_announced == 0) {
        (void)snprintf(text, sizeof text, "Request body too large. Max allowed is %llu bytes.",
                       (unsigned long long)r->body_max);
    } else {
        (void)snprintf(
            text, sizeof text, "Request body(%llu bytes) too large, max size: %llu bytes.%s",
            (unsigned long long)length, (unsigned long long)r->body_max,
            kv ? " See https://www.consul.io/docs/agent/config/config-files#kv_max_value_size."
               : "");
    }
    request_abort(r, 413, text);
    return true;
}

/* ---- what comes before an endpoint ---- */

/* limits.request_limits: the client is to come back later. */
static bool refused_rate(struct request *r)
{
    struct request_limits *limits = r->loop->server->limits;
    unsigned char peer[ACCESS_ADDRESS];
    if (limits == NULL || !api_peer(&r->pub, peer)) {
        return false;
    }
    uint64_t wait_ns = request_limits_take(limits, &r->pub, peer, clock_mono_ns());
    if (wait_ns == 0) {
        return false;
    }
    struct answer *a = request_answer_text(
        429, "rate limit exceeded, try again later or against a different server");
    buf_printf(&a->head, "Retry-After: %llu\r\n", (unsigned long long)(wait_ns / 1000000000 + 1));
    request_finish(r, a, false);
    return true;
}

/* Add the endpoint that was probably meant, if there is one that has this method. */
static void add_suggestion(const struct request *r, struct buf *text)
{
    const char *meant = router_near(r->loop->router, r->pub.path, r->pub.method);
    if (meant != NULL) {
        buf_printf(text, "; did you mean %s?", meant);
    }
}

static void answer_unknown(struct request *r)
{
    struct buf *text = api_buf(&r->pub);
    if (memmem(r->pub.path.p, r->pub.path.len, "/v1/", 4) != NULL) {
        buf_add_str(text, "Invalid URL path: not a recognized HTTP API endpoint");
        add_suggestion(r, text);
    } else {
        buf_add_str(text,
                    "Invalid URL path: if attempting to use the HTTP API, ensure the path starts "
                    "with '/v1/'");
    }
    buf_add_char(text, '\n');
    buf_add_char(text, '\0');
    request_finish(r, answer_plain(404, buf_ok(text) ? text->p : NULL), false);
}

static unsigned methods_of(const struct request *r)
{
    const struct api_endpoint *endpoint = r->pub.endpoint;
    return endpoint->methods != NULL ? endpoint->methods(&r->pub) : endpoint_methods(endpoint);
}

/* A client agent itself responds to a method that an endpoint does not have. */
static bool dispatch_needs_server(const struct request *r)
{
    return r->pub.server->client != NULL &&
           (r->pub.endpoint == NULL || (methods_of(r) & r->pub.method) != 0) &&
           client_route_needs_server(r);
}

static bool answered_unrouted(struct request *r)
{
    if (refused_rate(r)) {
        return true;
    }
    struct buf *path = api_buf(&r->pub);
    if (r->options_star) {
        request_finish(r, answer_plain(200, NULL), false);
    } else if (!target_printable(r->pub.path)) {
        request_finish(r, answer_plain(400, NULL), false);
    } else if (!target_is_clean(r->raw_path)) {
        target_clean(r->raw_path, path);
        bool add_slash = false;
        (void)router_find(r->loop->router, buf_slice(path), &add_slash);
        buf_add(path, "/", add_slash ? 1 : 0);
        front_redirect(r, 307, buf_slice(path));
    } else if (r->add_slash) {
        buf_add_slice(path, r->raw_path);
        buf_add_char(path, '/');
        front_redirect(r, 307, buf_slice(path));
    } else if (r->pub.endpoint != NULL || dispatch_needs_server(r)) {
        return false;
    } else if (!front_answered(r)) {
        answer_unknown(r);
    }
    return true;
}

/* ---- what an endpoint refuses ---- */

static void answer_methods(struct request *r)
{
    bool own = r->pub.endpoint->methods != NULL;
    struct buf *allow = api_buf(&r->pub);
    struct buf *text = api_buf(&r->pub);
    bool options = r->pub.method == API_OPTIONS;
    endpoint_allow(methods_of(r), options || !own, allow);
    buf_add_str(text, "method ");
    buf_add_slice(text, r->pub.method_text);
    buf_add_str(text, " not allowed");
    add_suggestion(r, text);
    buf_add_char(text, '\0');
    struct answer *a = options ? request_answer_text(200, NULL) : request_answer_text(405, text->p);
    if (options && own) {
        answer_unref(a);
        a = request_answer_new(200, "application/json");
        request_add_json(r, a, SLICE_LIT("{}"));
    }
    answer_header(&a->head, "Allow", buf_slice(allow));
    request_finish(r, a, false);
}

/* Enterprise parameters, by parameter or header: refused with a 400 unless empty. */
static bool refused_enterprise(struct request *r)
{
    static const struct {
        const char *param, *header, *feature;
    } rows[] = {{"ns", "X-Consul-Namespace", "Namespaces are"},
                {"partition", "X-Consul-Partition", "Partitions are"}};
    unsigned flags = r->pub.endpoint->flags;
    size_t first = (flags & API_NO_SPACES) != 0 ? 2 : (flags & API_PARTITION_ONLY) != 0 ? 1 : 0;
    for (size_t i = first; i < sizeof rows / sizeof rows[0]; i++) {
        struct slice value = {NULL, 0};
        bool param = api_param(&r->pub, rows[i].param, &value) && value.len > 0;
        if (param || api_header(&r->pub, rows[i].header).len > 0) {
            char text[160];
            (void)snprintf(text, sizeof text, "Invalid %s: \"%s\" - %s a Consul Enterprise feature",
                           param ? "query parameter" : "header",
                           param ? rows[i].param : rows[i].header, rows[i].feature);
            request_finish(r, request_answer_text(400, text), false);
            return true;
        }
    }
    return false;
}

static bool refused_without_acls(struct request *r)
{
    if ((r->pub.endpoint->flags & API_ACL) == 0 || r->loop->acl_mode.on) {
        return false;
    }
    request_finish(r, request_answer_text(401, "ACL support disabled"), false);
    return true;
}

/* http_config.block_endpoints: nobody may ask for these. */
static bool refused_blocked(struct request *r)
{
    const struct api_access *access = loop_access(r->loop);
    if (access == NULL || !access_is_blocked(access, r->pub.path)) {
        return false;
    }
    request_finish(r, request_answer_text(403, "Endpoint is blocked by agent configuration"),
                   false);
    return true;
}

/* allow_write_http_from: others may only read. */
static bool refused_write(struct request *r)
{
    const struct api_access *access = loop_access(r->loop);
    unsigned char peer[ACCESS_ADDRESS];
    if (access == NULL || access->n_writers == 0 ||
        (r->pub.method & (API_GET | API_HEAD | API_OPTIONS)) != 0) {
        return false;
    }
    if (api_peer(&r->pub, peer) && access_may_write(access, peer)) {
        return false;
    }
    request_finish(r, request_answer_text(403, "Access is restricted"), false);
    return true;
}

/* A page of any site can make a browser send a POST, to servers on 127.0.0.1, too. For all else,
 * and for headers of its own, the browser asks us first, and we do not agree. */
static bool refused_foreign(struct request *r)
{
    const struct api_req *pub = &r->pub;
    if (pub->method != API_POST || r->loop->opts.tunnels ||
        api_header(pub, "X-Requested-With").len > 0 ||
        slice_is(api_header(pub, "Sec-Fetch-Site"), "same-origin") ||
        !access_is_foreign(pub->server->access, api_header(pub, "Origin"),
                           api_header(pub, "Host"))) {
        return false;
    }
    request_finish(
        r, request_answer_text(403, "Cross-site write requests from browsers are not allowed"),
        false);
    return true;
}

/* Rollcall's own writes reject the parameters that their row does not list. */
static bool refused_params(struct request *r)
{
    struct api_req *pub = &r->pub;
    if (pub->method == API_GET || pub->endpoint->write_params == NULL) {
        return false;
    }
    struct buf *error = api_buf(pub);
    if (write_params_check(pub->endpoint->write_params, pub->params, &pub->n_params, error)) {
        return false;
    }
    buf_add_char(error, '\0');
    request_finish(r, request_answer_text(400, buf_ok(error) ? error->p : NULL), false);
    return true;
}

/* A local endpoint would act on this server instead of the client agent. */
static bool refused_on_tunnel(struct request *r)
{
    const enum api_client_path path = r->pub.endpoint->on_client;
    if (!r->loop->opts.tunnels || path == ON_CLIENT_FORWARDED || path == ON_CLIENT_CACHED) {
        return false;
    }
    request_finish(
        r, request_answer_text(403, "This endpoint cannot be forwarded by a client agent"), false);
    return true;
}

static bool answered_by_rules(struct request *r)
{
    const struct api_endpoint *endpoint = r->pub.endpoint;
    if (refused_blocked(r) || refused_on_tunnel(r)) {
        return true;
    }
    if (r->params_error != 0) {
        request_finish(r,
                       r->params_error == E_TOOBIG
                           ? request_answer_text(400, "Too many query parameters")
                           : request_answer_text(500, NULL),
                       false);
        return true;
    }
    if ((methods_of(r) & r->pub.method) == 0) {
        answer_methods(r);
        return true;
    }
    if (refused_write(r) || refused_foreign(r) || refused_without_acls(r) ||
        refused_enterprise(r) || refused_params(r)) {
        return true;
    }
    if ((endpoint->flags & API_TAIL) != 0 && r->pub.tail.len == 0 && endpoint->missing != NULL) {
        request_finish(r, request_answer_text(400, endpoint->missing), false);
        return true;
    }
    return r->pub.server->client == NULL && datacenter_route_take(r);
}

/* The caller may ask this: the handler answers, now or later. */
static void dispatch_to_handler(struct request *r)
{
    if (r->exchange != NULL) {
        r->exchange->metric = measure_request(r->loop->measure, r->pub.endpoint, r->pub.method);
    }
    if (r->pub.method == API_GET && r->pub.endpoint->find != NULL) {
        read_run(r);
        return;
    }
    api_call_fn call = endpoint_call(r->pub.endpoint, r->pub.method);
    assert(call != NULL);
    r->in_call = true;
    call(&r->pub);
    r->in_call = false;
    assert(r->answered || r->pending > 0); /* else nobody would ever answer */
    if (r->pending == 0) {
        request_free(r);
    }
}

static void dispatch_admitted(struct request *r)
{
    authorize_request(r, dispatch_to_handler);
}

static void dispatch_prepared(struct request *r)
{
    heartbeat_admit(r, dispatch_admitted);
}

/* The agent applies the rules that concern its host, and the server applies all others. Returns
 * false if @r was rejected. */
static bool dispatch_to_server(struct request *r)
{
    return !refused_blocked(r) && !refused_write(r) && !refused_foreign(r) &&
           (r->pub.server->client != NULL ? forward_start(r) : datacenter_route_upload(r));
}

static void dispatch_begin(struct request *r)
{
    r->loop->stats.requests++;
    loop_sync(r->loop);
    (void)loop_has_acls(r->loop); /* refreshes the ACL mode for the rules that follow */
}

bool request_run_upload(struct request *r)
{
    dispatch_begin(r);
    return !answered_unrouted(r) && dispatch_to_server(r);
}

void request_run(struct request *r)
{
    if (r->forward != NULL) {
        forward_upload(r);
        return;
    }
    r->pub.body = buf_slice(&r->body);
    dispatch_begin(r);
    if (answered_unrouted(r)) {
        return;
    }
    if (r->pub.endpoint == NULL || dispatch_needs_server(r)) {
        (void)dispatch_to_server(r); /* it responds in either case */
        return;
    }
    if (answered_by_rules(r)) {
        return;
    }
    if (r->pub.server->client != NULL) {
        client_route_prepare(r, dispatch_prepared);
    } else {
        consul_gate_admit(r, dispatch_prepared);
    }
}
