/* What a call answers and whom it asks: the contract of api/http/endpoint.h for calls.
 *
 * A proposal or a probe request is embedded in the request; at most one is out at a time. When it
 * comes back the handler goes on; if it asks again, the request stays, else it was answered and
 * goes. */
#include <assert.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "api/http/audit/audit.h"
#include "api/http/read/read_client.h"
#include "api/http/request/authorize.h"
#include "api/http/request/exchange.h"
#include "api/http/request/overdue.h"
#include "api/http/request/request.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/log/metrics.h"
#include "base/text/json.h"
#include "registry/author.h"
#include "registry/federation.h"
#include "registry/machine/write_scope.h"

void request_add_json(const struct request *r, struct answer *a, struct slice json)
{
    bool asked = api_flag(&r->pub, "pretty");
    if (!asked && !r->loop->server->pretty_always) {
        buf_add_slice(&a->body, json);
        return;
    }
    json_pretty(&a->body, json);
    if (asked) {
        buf_add_char(&a->body, '\n');
    }
}

void api_reply_json(struct api_req *pub, struct slice body)
{
    struct request *r = request_of(pub);
    struct answer *a = request_answer_new(200, "application/json");
    authorize_tell_missing(pub, a);
    request_add_json(r, a, body);
    request_finish(r, a, false);
}

void api_reply_empty(struct api_req *r)
{
    request_finish(request_of(r), request_answer_text(200, NULL), false);
}

void api_reply_error(struct api_req *r, int status, const char *fmt, ...)
{
    char text[2048]; /* longer texts are cut: they quote what the client sent */
    va_list args;
    (void)snprintf(text, sizeof text, "%s", r->error_prefix != NULL ? r->error_prefix : "");
    const size_t used = strlen(text);
    va_start(args, fmt);
    (void)vsnprintf(text + used, sizeof text - used, fmt, args);
    va_end(args);
    request_finish(request_of(r), request_answer_text(status, text), false);
}

void api_reply(struct api_req *r, int status, const char *content_type, struct slice body)
{
    struct answer *a = request_answer_new(status, content_type);
    buf_add_slice(&a->body, body);
    request_finish(request_of(r), a, false);
}

static void add_index(struct api_req *r, struct answer *a, uint64_t index)
{
    a->meta = true;
    a->stale = api_flag(r, "stale");
    a->index = index;
    buf_add_str(&a->head, "X-Consul-Index: ");
    buf_add_u64(&a->head, index);
    buf_add_str(&a->head, "\r\nX-Consul-Query-Backend: blocking-query\r\n");
}

void api_reply_at(struct api_req *r,
                  int status,
                  const char *content_type,
                  struct slice body,
                  uint64_t index)
{
    struct answer *a = request_answer_new(status, content_type);
    if (status == 200) {
        request_add_json(request_of(r), a, body);
    } else {
        buf_add_slice(&a->body, body);
    }
    add_index(r, a, index);
    request_finish(request_of(r), a, false);
}

void api_set_header(struct api_req *pub, const char *name, struct slice value)
{
    struct request *r = request_of(pub);
    for (size_t i = 0; i < value.len; i++) {
        if ((unsigned char)value.p[i] < ' ') {
            return; /* a value that would break the head is not sent */
        }
    }
    answer_header(&r->extra, name, value);
}

void request_go_on(struct request *r, void (*after)(struct request *r))
{
    assert(r->pending == 1);
    r->pending = 0;
    r->in_call = true;
    after(r);
    r->in_call = false;
    assert(r->answered || r->pending > 0 || r->exchange == NULL);
    if (r->pending == 0) {
        request_free(r);
    }
}

/* Memory from malloc() that is to live as long as @r. */
static void adopt(struct request *r, void *memory, size_t size)
{
    if (memory != NULL) {
        struct buf *b = api_buf(&r->pub);
        b->p = memory;
        b->cap = size;
    }
}

/* Proposes the command again if an ID has passed to another owner that the token may also write.
 * Returns true if it did. */
static bool reply_retry_with_new_scope(struct request *r)
{
    enum { RETRIES_MAX = 16 };
    struct reg_proposal *p = &r->proposal;
    if (p->status != 0 || !write_scope_was_exceeded(&p->result) ||
        r->scope_retries++ == RETRIES_MAX || !api_rights_are_unchanged(&r->pub) ||
        !write_scope_attach(r->pub.reader, r->pub.acl, r->loop->decoded, &p->cmd)) {
        r->scope_retries = 0;
        return false;
    }
    free(p->result.payload);
    reg_command_unsign(&p->cmd); /* api_propose() adds the author and the scope */
    struct buf *command = api_buf(&r->pub);
    *command = p->cmd;
    p->cmd = (struct buf)BUF_INIT;
    api_propose(&r->pub, command, r->proposed);
    return true;
}

static void proposed(struct request *r)
{
    struct reg_proposal *p = &r->proposal;
    reg_command_unsign(&p->cmd);
    if (p->status == 0) {
        metrics_observe_ns(measure_command(r->loop->measure, buf_slice(&p->cmd)),
                           clock_mono_ns() - r->proposed_ns);
    }
    if (p->status != 0 || p->result.changed) {
        audit_change(r->loop->server->audit, &r->pub, buf_slice(&p->cmd));
    }
    client_memory_written(&r->loop->client_memory, p->cmd.cap);
    if (reply_retry_with_new_scope(r)) {
        return;
    }
    buf_fini(&p->cmd);
    int status = p->status;
    struct reg_result result = p->result; /* the handler may propose again */
    adopt(r, result.payload, result.payload_len);
    if (status == 0 && result.status == 0 && result.changed) {
        change_log_write(&r->pub, result.index);
    }
    r->proposed(&r->pub, status, &result);
}

static void on_proposed(struct reg_reply *reply)
{
    struct reg_proposal *p = container_of(reply, struct reg_proposal, reply);
    request_go_on(container_of(p, struct request, proposal), proposed);
}

/* Who asks, for history. @address is memory for it. */
static struct reg_author author(const struct request *r, char address[ACCESS_TEXT])
{
    unsigned char peer[ACCESS_ADDRESS];
    address[0] = '\0';
    if (api_peer(&r->pub, peer)) {
        access_text(peer, address);
    }
    return (struct reg_author){
        .accessor = slice_str(r->pub.who != NULL ? r->pub.who->accessor : ""),
        .address = slice_str(address),
        .server = r->pub.agent_node.len > 0 ? r->pub.agent_node : slice_str(r->pub.server->node)};
}

struct reg_author api_author(struct api_req *r)
{
    struct reg_author by = author(request_of(r), api_alloc(r, ACCESS_TEXT));
    (void)api_param(r, "note", &by.note); /* there may be none */
    return by;
}

/* History tells who sent the command, and with ?note= why. A server that cannot read that may lead
 * this cluster. */
static void sign(struct request *r, struct buf *cmd)
{
    char address[ACCESS_TEXT];
    if (reg_feature_version(r->loop->server->store) < FEATURE_HISTORY) {
        return;
    }
    struct reg_author by = author(r, address);
    by.note = r->pub.note;
    if (by.note.len == 0) {
        (void)api_param(&r->pub, "note", &by.note); /* there may be none */
    }
    reg_command_sign(cmd, &by);
}

void request_busy(struct api_req *r)
{
    api_set_header(r, "Retry-After", SLICE_LIT("1"));
    api_reply_error(r, 503, "rate limit exceeded, try again later or against a different server");
}

/* Fails a write that has waited in a stalled server for the hold timeout. Its client has probably
 * given up and sent newer writes to another server. Returns true if the request was failed. */
static bool refuse_overdue(struct request *r)
{
    static const struct reg_result none;
    if (!request_is_overdue(r)) {
        return false;
    }
    api_reply_proposal_error(&r->pub, E_NOTLEADER, &none);
    return true;
}

bool api_has_capacity(struct api_req *r, const struct buf *cmd)
{
    return capacity_refusal(request_of(r)->loop, buf_slice(cmd)) == NULL;
}

void api_propose(struct api_req *pub,
                 struct buf *cmd,
                 void (*done)(struct api_req *r, int status, const struct reg_result *result))
{
    struct request *r = request_of(pub);
    assert(r->pending == 0 && r->in_call);
    if (!buf_ok(cmd)) {
        api_reply_error(pub, 413, "Request body too large");
        return;
    }
    const char *refusal = capacity_refusal(r->loop, buf_slice(cmd));
    if (refusal != NULL) {
        api_reply_error(pub, 507, "%s", refusal);
        return;
    }
    if (refuse_overdue(r)) {
        return;
    }
    sign(r, cmd);
    /* A client agent applies the command itself, and sends other commands to the servers. */
    if (pub->acl != NULL && (pub->server->client != NULL ||
                             reg_feature_version(pub->server->store) >= FEATURE_WRITE_SCOPE)) {
        (void)write_scope_attach(pub->reader, pub->acl, r->loop->decoded, cmd); /* see the result */
    }
    if (!buf_ok(cmd)) {
        api_reply_error(pub, 413, "Request body too large");
        return;
    }
    r->proposal = (struct reg_proposal){
        .reply = {.to = r->loop->replies, .done = on_proposed},
        .cmd = *cmd,
        .token = pub->server->client != NULL ? request_secret(r) : slice_of(NULL, 0),
    };
    list_init(&r->proposal.reply.link);
    *cmd = (struct buf)BUF_INIT;
    r->proposed = done;
    r->proposed_ns = clock_mono_ns();
    r->pending = 1;
    const size_t held = r->proposal.cmd.cap;
    struct reg_proposer *proposer = r->loop->server->proposer;
    bool room = client_memory_takes(&r->loop->client_memory, held);
    int rv = room ? proposer->propose(proposer, &r->proposal) : E_FULL;
    if (rv == 0) {
        client_memory_write(&r->loop->client_memory, held);
        return;
    }
    r->pending = 0;
    buf_fini(&r->proposal.cmd);
    if (rv == E_TOOBIG) {
        api_reply_error(pub, 413, "Request body too large");
    } else {
        request_busy(pub);
    }
}

void api_reply_proposal_error(struct api_req *r, int status, const struct reg_result *result)
{
    const bool on_client = r->server->client != NULL;
    if (status == 0 && result->status == E_DENIED) {
        api_reply_denied(r, result->text);
    } else if (on_client && (status == E_NOSPACE || (status == 0 && result->status == E_NOSPACE))) {
        api_reply_error(r, 507, "%s", result->text);
    } else if (status == 0) {
        api_reply_error(r, 500, "%s", result->text);
    } else if (on_client && status == E_CANCELED) {
        api_reply_error(r, 500, "The agent is shutting down");
    } else if (on_client) {
        api_reply_error(r, 500, "%s", read_client_explain(request_of(r)));
    } else if (status == E_UNKNOWN) {
        api_reply_error(r, 500, "leadership lost while committing log");
    } else if (status == E_CANCELED) {
        api_reply_error(r, 500, "raft is already shutdown");
    } else {
        api_reply_error(r, 500, "No cluster leader");
    }
}

static void probed(struct request *r)
{
    struct reg_probe_req q = r->probe; /* the handler may ask again */
    adopt(r, q.live, q.n_live * sizeof *q.live);
    *api_buf(&r->pub) = q.text;
    r->probed(&r->pub, &q);
}

static void on_probed(struct reg_reply *reply)
{
    struct reg_probe_req *q = container_of(reply, struct reg_probe_req, reply);
    request_go_on(container_of(q, struct request, probe), probed);
}

void api_probe(struct api_req *pub,
               const struct reg_probe_req *q,
               void (*done)(struct api_req *r, struct reg_probe_req *q))
{
    struct request *r = request_of(pub);
    struct reg_prober *prober = r->loop->server->prober;
    assert(r->pending == 0 && r->in_call);
    if (q->op == REG_PROBE_REQ_TTL && refuse_overdue(r)) {
        return;
    }
    r->probe = *q;
    if (q->op == REG_PROBE_REQ_TTL) {
        r->probe.by = author(r, api_alloc(pub, ACCESS_TEXT));
    }
    r->probe.reply = (struct reg_reply){.to = r->loop->replies, .done = on_probed};
    list_init(&r->probe.reply.link);
    r->probed = done;
    if (prober == NULL) {
        api_reply_error(pub, 500, "health checks are not running on this agent");
        return;
    }
    r->pending = 1;
    if (prober->submit(prober, &r->probe) != 0) {
        r->pending = 0;
        request_busy(pub);
    }
}

static void cluster_answered(struct request *r)
{
    struct reg_cluster_req q = r->cluster; /* the handler may ask again */
    r->clustered(&r->pub, &q);
}

static void on_cluster(struct reg_reply *reply)
{
    struct reg_cluster_req *q = container_of(reply, struct reg_cluster_req, reply);
    request_go_on(container_of(q, struct request, cluster), cluster_answered);
}

void api_cluster(struct api_req *pub,
                 const struct reg_cluster_req *q,
                 void (*done)(struct api_req *r, const struct reg_cluster_req *q))
{
    struct request *r = request_of(pub);
    struct reg_cluster *cluster = r->loop->server->cluster;
    assert(r->pending == 0 && r->in_call && cluster != NULL);
    if (refuse_overdue(r)) {
        return;
    }
    r->cluster = *q;
    r->cluster.reply = (struct reg_reply){.to = r->loop->replies, .done = on_cluster};
    list_init(&r->cluster.reply.link);
    r->clustered = done;
    r->pending = 1;
    struct reg_federation *federation = r->loop->server->federation;
    if ((q->wan ? federation->submit(federation, &r->cluster)
                : cluster->submit(cluster, &r->cluster)) != 0) {
        r->pending = 0;
        request_busy(pub);
    }
}

static void stream_begin(struct api_req *pub,
                         struct answer *a,
                         bool ends,
                         api_call_fn sent,
                         api_call_fn closed)
{
    struct request *r = request_of(pub);
    assert(r->in_call && r->pending == 0 && !r->answered && r->exchange != NULL);
    audit_request(pub->server->audit, pub, a->status, SLICE_LIT(""));
    r->answered = true;
    r->pending = 1; /* until api_stream_end() */
    r->stream_sent = sent;
    r->stream_closed = closed;
    buf_add_slice(&a->head, loop_policy_line(r->loop));
    exchange_stream(r->exchange, buf_slice(&a->head), ends);
    answer_unref(a);
}

void api_stream_begin(struct api_req *r,
                      const char *content_type,
                      api_call_fn sent,
                      api_call_fn closed)
{
    stream_begin(r, request_answer_new(200, content_type), false, sent, closed);
}

void api_stream_begin_at(struct api_req *r,
                         const char *content_type,
                         uint64_t index,
                         api_call_fn sent,
                         api_call_fn closed)
{
    struct answer *a = request_answer_new(200, content_type);
    const struct loop_moment *now = loop_moment(request_of(r)->loop);
    add_index(r, a, index);
    if (a->stale) {
        buf_add(&a->head, now->meta_stale, now->meta_stale_len);
    } else {
        buf_add(&a->head, now->meta, now->meta_len);
    }
    stream_begin(r, a, true, sent, closed);
}

void api_stream_finish(struct api_req *pub)
{
    struct request *r = request_of(pub);
    struct exchange *x = r->exchange;
    assert(x != NULL && r->pending == 1 && !r->in_call);
    r->pending = 0;
    r->exchange = NULL;
    exchange_stream_end(x);
    request_free(r);
}

void api_stream_abort(struct api_req *pub)
{
    exchange_abort(request_of(pub)->exchange);
}

void api_stream_each_second(struct api_req *pub, api_call_fn tick)
{
    request_of(pub)->stream_tick = tick;
}

bool api_stream_ready(const struct api_req *pub)
{
    const struct request *r = request_of(pub);
    return r->exchange != NULL && exchange_stream_ready(r->exchange);
}

void api_stream_send(struct api_req *pub, struct slice bytes)
{
    exchange_stream_send(request_of(pub)->exchange, bytes);
}

void api_stream_end(struct api_req *pub)
{
    struct request *r = request_of(pub);
    assert(r->exchange == NULL && r->pending == 1);
    r->pending = 0;
    if (!r->in_call) { /* else the client was gone when its stream began */
        request_free(r);
    }
}

struct queue *api_reply_queue(const struct api_req *pub)
{
    return request_of(pub)->loop->replies;
}
