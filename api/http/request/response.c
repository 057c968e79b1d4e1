/* Every complete response of a request passes through response_send(). */
#include "api/http/request/response.h"

#include <assert.h>
#include <stdarg.h>
#include <stdio.h>

#include "api/http/request/authorize.h"
#include "api/http/request/etag.h"
#include "api/http/request/event_stream.h"
#include "api/http/request/missing_rules.h"
#include "api/http/request/token_refusal.h"
#include "base/log/problems.h"

static const char text_plain[] = "text/plain; charset=utf-8";

static struct answer *response_alloc(int status, const char *content_type)
{
    struct answer *a = must(answer_new());
    a->status = status;
    answer_status_line(&a->head, 1, status);
    if (content_type != NULL) {
        answer_header(&a->head, "Content-Type", slice_str(content_type));
    }
    return a;
}

struct answer *response_plain(int status, const char *text)
{
    struct answer *a = response_alloc(status, text == NULL ? NULL : text_plain);
    buf_add_str(&a->body, text == NULL ? "" : text);
    return a;
}

struct answer *response_new(int status, const char *content_type)
{
    struct answer *a = response_alloc(status, content_type);
    a->routed = true;
    buf_add_str(&a->head, "Vary: Accept-Encoding\r\n");
    return a;
}

struct answer *response_text(int status, const char *text)
{
    const bool is_empty = text == NULL || *text == '\0';
    struct answer *a = response_new(status, is_empty ? NULL : text_plain);
    buf_add_str(&a->body, is_empty ? "" : text);
    return a;
}

struct answer *response_failure(const struct request *r, int status, const char *text)
{
    struct answer *a = response_text(status, text);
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

void response_add_json(const struct request *r, struct answer *a, struct slice json)
{
    const bool is_requested = api_flag(&r->pub, "pretty");
    if (json.len == 0 || (!is_requested && !r->pub.server->pretty_always)) {
        buf_add_slice(&a->body, json);
        return;
    }
    json_pretty(&a->body, json);
    if (is_requested) {
        buf_add_char(&a->body, '\n');
    }
}

void response_add_index(const struct request *r, struct answer *a, uint64_t index)
{
    a->meta = true;
    a->stale = api_flag(&r->pub, "stale");
    a->index = index;
    buf_add_str(&a->head, "X-Consul-Index: ");
    buf_add_u64(&a->head, index);
    buf_add_str(&a->head, "\r\nX-Consul-Query-Backend: blocking-query\r\n");
}

/* ---- Sending ---- */

/* A service that ignores this error runs without a registration. A read with ?owner is the periodic
 * confirmation of a registration (api/agent/owner_confirmation.c). */
static void response_report_rejection(struct request *r, const struct answer *answer)
{
    const struct api_endpoint *endpoint = r->pub.endpoint;
    if ((answer->status != 400 && answer->status != 403 && answer->status != 507) ||
        endpoint == NULL || (endpoint->flags & API_REGISTERS) == 0 ||
        (r->pub.server->client != NULL && endpoint->on_client != ON_CLIENT_LOCAL)) {
        return;
    }
    const struct caller caller = api_caller(&r->pub, CALLER_VERIFIED);
    char client[ACCESS_TEXT];
    access_text(caller.address, client);
    if (endpoint->put != NULL) {
        problem_report(FROM_EVENT, CONDITION_REGISTRATION_REJECTED, slice_str(client),
                       "A registration from %s was rejected with status %d: %.*s", client,
                       answer->status, SLICE_ARGS(buf_slice(&answer->body)));
    } else if (answer->status == 403 && api_flag(&r->pub, "owner")) {
        problem_report(FROM_EVENT, CONDITION_REGISTRATION_REJECTED, slice_str(client),
                       "The process at %s cannot confirm its instance %.*s, which therefore "
                       "becomes critical. Its token is rejected: %.*s",
                       client, SLICE_ARGS(r->pub.tail), SLICE_ARGS(buf_slice(&answer->body)));
    }
}

static void response_send(struct request *r, struct answer *answer, bool discards_body)
{
    struct exchange *x = r->exchange;
    const bool is_refusal = answer->status == 403 || answer->status == 409; /* 409: a transaction */
    assert(!r->has_responded);
    request_audit(r, answer->status, is_refusal ? buf_slice(&answer->body) : SLICE_LIT(""));
    response_report_rejection(r, answer);
    if (answer->status == 403) {
        token_refusal_report(r, buf_slice(&answer->body));
    }
    r->has_responded = true;
    answer = event_stream_convert_error(r, etag_check(r, answer));
    buf_add_slice(&answer->head, buf_slice(&r->extra));
    if (is_refusal && r->missing_rules != NULL && r->missing_rules->len > 0 &&
        buf_ok(r->missing_rules)) {
        answer_header(&answer->head, "X-Acl-Missing-Rule", buf_slice(r->missing_rules));
        answer_header(&answer->head, "X-Rollcall-Needs", buf_slice(r->missing_rules));
    }
    r->exchange = NULL;
    if (x != NULL) {
        exchange_answer(x, answer, discards_body);
    }
    answer_unref(answer);
    request_close(r);
}

void request_respond(struct request *r, struct answer *answer)
{
    void (*intercept)(struct request *r, struct answer *answer) = r->intercept;
    if (intercept == NULL) {
        response_send(r, answer, r->spooling);
    } else {
        r->intercept = NULL;
        intercept(r, answer);
    }
}

void request_begin_stream(struct request *r, struct answer *answer, bool ends)
{
    assert(!r->has_responded && r->exchange != NULL && r->holds > 0);
    request_audit(r, answer->status, SLICE_LIT(""));
    r->has_responded = true;
    r->exchange->metric = 0; /* the duration of a stream is no latency */
    r->exchange->ops->stream(r->exchange, buf_slice(&answer->head), ends);
    answer_unref(answer);
}

void request_reject(struct request *r, int status, const char *text)
{
    request_respond(r, response_text(status, text));
}

void request_fail(struct request *r, int status, const char *text)
{
    request_respond(r, response_failure(r, status, text));
}

void request_reject_busy(struct request *r)
{
    api_set_header(&r->pub, "Retry-After", SLICE_LIT("1"));
    api_reply_error(&r->pub, 503,
                    "rate limit exceeded, try again later or against a different server");
}

void request_abort(struct request *r, int status, const char *text)
{
    const bool is_routed = r->pub.endpoint != NULL;
    response_send(r, is_routed ? response_text(status, text) : response_plain(status, text), true);
}

bool request_reject_oversized(struct request *r, uint64_t length)
{
    if (length <= r->body_max) {
        return false;
    }
    char text[200];
    const bool is_kv = r->pub.endpoint != NULL && (r->pub.endpoint->flags & API_NO_BODY_LIMIT) != 0;
    if (r->body_announced == 0) {
        (void)snprintf(text, sizeof text, "Request body too large. Max allowed is %llu bytes.",
                       (unsigned long long)r->body_max);
    } else {
        (void)snprintf(
            text, sizeof text, "Request body(%llu bytes) too large, max size: %llu bytes.%s",
            (unsigned long long)length, (unsigned long long)r->body_max,
            is_kv ? " See https://www.consul.io/docs/agent/config/config-files#kv_max_value_size."
                  : "");
    }
    request_abort(r, 413, text);
    return true;
}

const char *request_describe_outage(struct request *r, const char *summary)
{
    enum { TEXT_SIZE = ERRMSG_SIZE + 128 };
    struct reg_client *client = r->pub.server->client;
    struct errmsg why = {""};
    char *text = api_alloc(&r->pub, TEXT_SIZE);
    client->explain(client, &why);
    (void)snprintf(text, TEXT_SIZE, "%s%s%s", summary, why.text[0] != '\0' ? ": " : "", why.text);
    return text;
}

const char *request_explain_outage(struct request *r)
{
    struct reg_client *client = r->pub.server->client;
    /* Consul's clients look for these two texts. */
    const bool has_server = client->status(client).generation != 0;
    return request_describe_outage(r, has_server ? "No cluster leader" : "No known Consul servers");
}

/* ---- The interface of endpoint.h ---- */

void api_reply(struct api_req *r, int status, const char *content_type, struct slice body)
{
    struct answer *a = response_new(status, content_type);
    buf_add_slice(&a->body, body);
    request_respond(request_of(r), a);
}

void api_reply_json(struct api_req *r, struct slice body)
{
    struct answer *a = response_new(200, "application/json");
    missing_rules_add_to_list(r, a);
    response_add_json(request_of(r), a, body);
    request_respond(request_of(r), a);
}

void api_reply_empty(struct api_req *r)
{
    request_respond(request_of(r), response_new(200, NULL));
}

void api_reply_error(struct api_req *r, int status, const char *fmt, ...)
{
    char text[2048]; /* a longer text quotes the client's input, and is truncated */
    va_list args;
    (void)snprintf(text, sizeof text, "%s", r->error_prefix != NULL ? r->error_prefix : "");
    const size_t used = strlen(text);
    va_start(args, fmt);
    (void)vsnprintf(text + used, sizeof text - used, fmt, args);
    va_end(args);
    request_reject(request_of(r), status, text);
}

void api_reply_at(struct api_req *r,
                  int status,
                  const char *content_type,
                  struct slice body,
                  uint64_t index)
{
    struct answer *a = response_new(status, content_type);
    if (status == 200) {
        response_add_json(request_of(r), a, body);
    } else {
        buf_add_slice(&a->body, body);
    }
    response_add_index(request_of(r), a, index);
    request_respond(request_of(r), a);
}

void api_set_header(struct api_req *r, const char *name, struct slice value)
{
    for (size_t i = 0; i < value.len; i++) {
        if ((unsigned char)value.p[i] < ' ') {
            return; /* a control character would corrupt the head */
        }
    }
    answer_header(&request_of(r)->extra, name, value);
}
