/* Calls from a handler to other threads: proposals, probe requests and cluster requests.
 *
 * The other thread uses r->op until it replies, so these waits outlive the client. The handler
 * receives a copy of the result, because its next wait overwrites r->op. */
#include <assert.h>
#include <stdlib.h>

#include "api/http/request/overdue.h"
#include "api/http/request/request.h"
#include "base/clock.h"
#include "base/log/metrics.h"
#include "registry/federation.h"
#include "registry/machine/write_scope.h"

enum { SCOPE_RETRIES_MAX = 16, AUTHOR_ADDRESS_SIZE = sizeof REG_AUTHOR_VIA + ACCESS_TEXT };

static_assert(offsetof(struct reg_proposal, reply) == 0, "see request.op");
static_assert(offsetof(struct reg_probe_req, reply) == 0, "see request.op");
static_assert(offsetof(struct reg_cluster_req, reply) == 0, "see request.op");
static_assert(offsetof(struct reg_fetch_req, reply) == 0, "see request.op");

/* Frees @memory, which is from malloc() or NULL, together with @r. */
static void call_adopt(struct request *r, void *memory)
{
    if (memory != NULL) {
        api_at_end(&r->pub, free, memory);
    }
}

/* Returns the caller's identity for the history, without a note. */
static struct reg_author call_author(const struct api_req *r, char address[AUTHOR_ADDRESS_SIZE])
{
    const struct caller caller = api_caller(r, CALLER_VERIFIED);
    char *ip = stpcpy(address, caller.source == CALLER_UNKNOWN ? REG_AUTHOR_VIA : "");
    if (caller.source != CALLER_NO_ADDRESS) {
        access_text(caller.address, ip);
    }
    return (struct reg_author){
        .accessor = slice_str(r->who != NULL ? r->who->accessor : ""),
        .address = slice_str(address),
        .server = r->agent_node.len > 0 ? r->agent_node : slice_str(r->server->node)};
}

struct reg_author api_author(struct api_req *r)
{
    struct reg_author author = call_author(r, api_alloc(r, AUTHOR_ADDRESS_SIZE));
    author.note = api_value(r, "note");
    return author;
}

/* Fails a write that has waited in a stalled server for the hold timeout. Its client has probably
 * given up and sent newer writes to another server. Returns true if the request was failed. */
static bool call_reject_overdue(struct request *r)
{
    static const struct reg_result none;
    if (!request_is_overdue(r)) {
        return false;
    }
    api_reply_proposal_error(&r->pub, E_NOTLEADER, &none);
    return true;
}

/* ---- Proposals ---- */

/* Proposes the command again if an ID has passed to another owner that the token may also write.
 * Returns true if it did. */
static bool proposal_retry_with_new_scope(struct request *r)
{
    struct reg_proposal *p = &r->op.proposal;
    if (p->status != 0 || !write_scope_was_exceeded(&p->result) ||
        r->scope_retries++ == SCOPE_RETRIES_MAX || !api_acl_is_unchanged(&r->pub) ||
        !write_scope_attach(r->pub.reader, r->pub.acl, r->loop->decoded, &p->cmd)) {
        r->scope_retries = 0;
        return false;
    }
    free(p->result.payload);
    reg_command_unsign(&p->cmd); /* api_propose() adds the author and the scope */
    struct buf *command = api_buf(&r->pub);
    *command = p->cmd;
    api_propose(&r->pub, command, r->then.proposed);
    return true;
}

static void on_proposal_done(struct request *r, int status)
{
    struct reg_proposal *p = &r->op.proposal;
    const struct reg_result result = p->result;
    status = p->status;
    reg_command_unsign(&p->cmd);
    if (status != E_NOTLEADER) {
        r->acl_index = 0; /* the command may have been applied, so the request is never repeated */
    }
    if (status == 0) {
        metrics_observe_ns(measure_command(r->loop->measure, r->pub.endpoint, buf_slice(&p->cmd)),
                           clock_mono_ns() - r->proposed_ns);
    }
    if (status != 0 || result.changed) {
        request_audit_change(r, buf_slice(&p->cmd));
    }
    client_memory_written(&r->loop->client_memory, p->cmd.cap);
    if (proposal_retry_with_new_scope(r)) {
        return;
    }
    buf_fini(&p->cmd);
    call_adopt(r, result.payload);
    if (status == 0 && result.status == 0 && result.changed) {
        change_log_write(&r->pub, result.index);
    }
    r->then.proposed(&r->pub, status, &result);
}

/* Adds the author and the caller's write scope to @cmd. */
static void proposal_sign(struct request *r, struct buf *cmd)
{
    const struct api_req *pub = &r->pub;
    char address[AUTHOR_ADDRESS_SIZE];
    struct reg_author author = call_author(pub, address);
    author.note = pub->note.len > 0 ? pub->note : api_value(pub, "note");
    reg_command_sign(cmd, &author);
    if (pub->acl != NULL) {
        (void)write_scope_attach(pub->reader, pub->acl, r->loop->decoded, cmd); /* see the result */
    }
}

/* Submits @cmd, and takes over its memory. Returns 0, E_TOOBIG, or another error if it is busy. */
static int proposal_submit(struct request *r, struct buf *cmd)
{
    struct reg_proposer *proposer = r->pub.server->proposer;
    struct client_memory *memory = &r->loop->client_memory;
    const size_t size = cmd->cap;
    r->op.proposal = (struct reg_proposal){
        .cmd = *cmd,
        .acl_index = r->acl_index,
        .perishable = r->acl_index != 0,
        .token = r->pub.server->client != NULL ? request_secret(r) : slice_of(NULL, 0)};
    *cmd = (struct buf)BUF_INIT;
    (void)request_prepare_reply(r);
    r->proposed_ns = clock_mono_ns();
    const int rc =
        client_memory_takes(memory, size) ? proposer->propose(proposer, &r->op.proposal) : E_FULL;
    if (rc == 0) {
        client_memory_write(memory, size);
    } else {
        buf_fini(&r->op.proposal.cmd);
    }
    return rc;
}

/* The client may send newer writes to another server, which this one must not overwrite. */
static void on_proposal_abandoned(struct request *r)
{
    atomic_store(&r->op.proposal.perishable, true);
}

void api_propose(struct api_req *r,
                 struct buf *cmd,
                 void (*done)(struct api_req *r, int status, const struct reg_result *result))
{
    static const struct wait_type type = {.resume = on_proposal_done,
                                          .abandon = on_proposal_abandoned};
    struct request *request = request_of(r);
    if (buf_ok(cmd)) {
        const char *refusal = capacity_refusal(request->loop, buf_slice(cmd));
        if (refusal != NULL) {
            api_reply_error(r, 507, "%s", refusal);
            return;
        }
        if (call_reject_overdue(request)) {
            return;
        }
        proposal_sign(request, cmd);
    }
    const int rc = buf_ok(cmd) ? proposal_submit(request, cmd) : E_TOOBIG;
    if (rc == 0) {
        request->then.proposed = done;
        request_wait(request, &type);
    } else if (rc == E_TOOBIG) {
        api_reply_error(r, 413, "Request body too large");
    } else {
        request_reject_busy(request);
    }
}

bool api_has_capacity(struct api_req *r, const struct buf *cmd)
{
    return capacity_refusal(request_of(r)->loop, buf_slice(cmd)) == NULL;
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
        api_reply_error(r, 500, "%s", request_explain_outage(request_of(r)));
    } else if (status == E_UNKNOWN) {
        api_reply_error(r, 500, "leadership lost while committing log");
    } else if (status == E_CANCELED) {
        api_reply_error(r, 500, "raft is already shutdown");
    } else {
        api_reply_error(r, 500, "No cluster leader");
    }
}

/* ---- Probe requests and cluster requests ---- */

static void on_probe_done(struct request *r, int status)
{
    struct reg_probe_req result = r->op.probe;
    (void)status;
    call_adopt(r, result.live);
    *api_buf(&r->pub) = result.text;
    r->then.probed(&r->pub, &result);
}

void api_probe(struct api_req *r,
               const struct reg_probe_req *q,
               void (*done)(struct api_req *r, struct reg_probe_req *q))
{
    static const struct wait_type type = {.resume = on_probe_done};
    struct request *request = request_of(r);
    struct reg_prober *prober = r->server->prober;
    request->op.probe = *q;
    if (q->op == REG_PROBE_REQ_TTL) {
        if (call_reject_overdue(request)) {
            return;
        }
        request->op.probe.by = call_author(r, api_alloc(r, AUTHOR_ADDRESS_SIZE));
    }
    (void)request_prepare_reply(request);
    if (prober == NULL) {
        api_reply_error(r, 500, "health checks are not running on this agent");
    } else if (prober->submit(prober, &request->op.probe) == 0) {
        request->then.probed = done;
        request_wait(request, &type);
    } else {
        request_reject_busy(request);
    }
}

static void on_cluster_done(struct request *r, int status)
{
    const struct reg_cluster_req result = r->op.cluster;
    (void)status;
    r->then.clustered(&r->pub, &result);
}

void api_cluster(struct api_req *r,
                 const struct reg_cluster_req *q,
                 void (*done)(struct api_req *r, const struct reg_cluster_req *q))
{
    static const struct wait_type type = {.resume = on_cluster_done};
    struct request *request = request_of(r);
    struct reg_cluster *cluster = r->server->cluster;
    struct reg_federation *federation = r->server->federation;
    assert(cluster != NULL);
    if (call_reject_overdue(request)) {
        return;
    }
    request->op.cluster = *q;
    (void)request_prepare_reply(request);
    const int rc = q->wan ? federation->submit(federation, &request->op.cluster)
                          : cluster->submit(cluster, &request->op.cluster);
    if (rc == 0) {
        request->then.clustered = done;
        request_wait(request, &type);
    } else {
        request_reject_busy(request);
    }
}
