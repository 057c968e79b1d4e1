/* The response has the headers of the local one. Its body comes from the last datacenter that has
 * responded, as in Consul, with the number of attempts in Failovers. If no datacenter has
 * instances and one has rejected the query's token, the response is the first such error. */
#include "api/http/forward/query_failover.h"

#include "api/http/forward/datacenter_pool.h"
#include "api/http/request/response.h"
#include "base/encoding.h"
#include "base/text/json_reader.h"
#include "registry/prepared/prepared_access.h"
#include "registry/prepared/prepared_failover.h"

#define EXECUTE_SUFFIX SLICE_LIT("/execute")

/* It lives in the arena of its request. */
struct query_failover {
    struct request *request;
    struct prepared_failover plan;
    struct forward_external external;
    struct answer *local;
    struct buf *body;
    struct buf *denial; /* empty unless a datacenter has rejected the query's token */
    unsigned attempts;
};

/* The beginnings of the errors about the query's token. */
#define TOKEN_DENIED SLICE_LIT("Permission denied: " PREPARED_FAULT_PREFIX)
#define TOKEN_MISSING SLICE_LIT("ACL not found: " PREPARED_FAULT_PREFIX)

bool query_failover_applies(const struct request *r)
{
    const struct slice tail = r->pub.tail;
    return r->pub.method == API_GET && tail.len > EXECUTE_SUFFIX.len &&
           strcmp(r->pub.endpoint->pattern, "/v1/query/") == 0 &&
           slice_eq(slice_from(tail, tail.len - EXECUTE_SUFFIX.len), EXECUTE_SUFFIX);
}

static bool failover_is_empty(struct slice body)
{
    struct rj_value nodes;
    struct rj_value first;
    if (!rj_member(body, "Nodes", &nodes) || nodes.type != RJ_ARRAY) {
        return false;
    }
    struct rj_iter all = rj_iter(&nodes);
    return !rj_next(&all, NULL, &first);
}

/* Returns a response with the status 200 and without a body. */
static struct answer *failover_new_answer(const struct query_failover *failover)
{
    if (failover->local->status != 200) {
        struct answer *answer = response_new(200, "application/json");
        response_add_index(failover->request, answer, 1);
        return answer;
    }
    struct answer *answer = must(answer_new());
    answer->routed = true;
    answer->meta = failover->local->meta;
    answer->stale = failover->local->stale;
    answer->index = failover->local->index;
    buf_add_slice(&answer->head, buf_slice(&failover->local->head));
    return answer;
}

static void failover_respond(struct query_failover *failover)
{
    const struct slice body = buf_slice(failover->body);
    struct answer *answer = failover_new_answer(failover);
    struct rj_value count;
    if (rj_member(body, "Failovers", &count)) {
        const size_t at = (size_t)(count.raw.p - body.p);
        buf_add(&answer->body, body.p, at);
        buf_printf(&answer->body, "%u", failover->attempts);
        buf_add_slice(&answer->body, slice_from(body, at + count.raw.len));
    } else {
        buf_add_slice(&answer->body, body);
    }
    request_respond(failover->request, answer);
}

/* The depth of the recursion is limited by the number of datacenters. */
static void failover_try_next(struct query_failover *failover)
{
    const struct slice datacenter = prepared_failover_next(&failover->plan);
    if (datacenter.len == 0 && failover->denial->len > 0) {
        api_reply_error(&failover->request->pub, 403, "%.*s",
                        SLICE_ARGS(buf_slice(failover->denial)));
        return;
    }
    if (datacenter.len == 0) {
        failover_respond(failover);
        return;
    }
    failover->attempts++;
    (void)datacenter_forward(failover->request, datacenter,
                             &failover->external); /* it calls back */
}

static void failover_on_failure(struct forward_external *external)
{
    failover_try_next(container_of(external, struct query_failover, external));
}

static void failover_on_response(struct forward_external *external,
                                 struct forward_response *response)
{
    struct query_failover *failover = container_of(external, struct query_failover, external);
    const bool succeeded = response->http.status == 200 && buf_ok(&response->http.body);
    const struct slice text = buf_slice(&response->http.body);
    if (response->http.status == 403 && failover->denial->len == 0 &&
        (slice_starts(text, TOKEN_DENIED) || slice_starts(text, TOKEN_MISSING))) {
        buf_add_slice(failover->denial, text);
    }
    if (succeeded) {
        const struct buf previous = *failover->body;
        *failover->body = response->http.body;
        response->http.body = previous;
    }
    forward_cancel(failover->request);
    if (succeeded && !failover_is_empty(buf_slice(failover->body))) {
        failover_respond(failover);
    } else {
        failover_try_next(failover);
    }
}

static void failover_free(void *arg)
{
    struct query_failover *failover = arg;
    prepared_failover_fini(&failover->plan);
    answer_unref(failover->local);
}

static void failover_on_local_answer(struct request *r, struct answer *local)
{
    /* A token without permissions here can have them in another datacenter. */
    const struct slice body = buf_slice(&local->body);
    const bool is_denied = local->status == 403 && slice_starts(body, TOKEN_DENIED);
    if (r->exchange == NULL || !(is_denied || (local->status == 200 && failover_is_empty(body)))) {
        request_respond(r, local);
        return;
    }
    struct query_failover *failover = api_alloc(&r->pub, sizeof *failover);
    struct buf *param = api_buf(&r->pub);
    *failover = (struct query_failover){.request = r, .local = local, .body = api_buf(&r->pub)};
    failover->denial = api_buf(&r->pub);
    api_at_end(&r->pub, failover_free, failover);
    prepared_failover_init(&failover->plan, r->pub.reader, r->pub.server->acl,
                           r->pub.server->federation,
                           slice_of(r->pub.tail.p, r->pub.tail.len - EXECUTE_SUFFIX.len));
    if (failover->plan.definition.len == 0) {
        request_respond(r, answer_ref(local));
        return;
    }
    buf_add_slice(is_denied ? failover->denial : failover->body, body);
    struct buf *text = api_buf(&r->pub);
    base64_add(text, buf_slice(&failover->plan.definition));
    buf_add_str(param, QUERY_DEFINITION_PARAM "=");
    for (size_t i = 0; i < text->len; i++) {
        if (text->p[i] == '+') {
            percent_add(param, '+');
        } else {
            buf_add_char(param, text->p[i]);
        }
    }
    failover->external = (struct forward_external){.param = buf_slice(param),
                                                   .collects = true,
                                                   .timeout_ms = PREPARED_FAILOVER_TIMEOUT_MS,
                                                   .on_response = failover_on_response,
                                                   .on_failure = failover_on_failure};
    failover_try_next(failover);
}

void query_failover_arm(struct request *r)
{
    if (datacenter_is_federated(r)) {
        r->intercept = failover_on_local_answer;
    }
}
