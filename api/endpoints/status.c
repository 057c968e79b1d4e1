/* Who leads, how this server and its cluster are, and what is said about the service mesh, which is
 * off. */
#include "api/endpoints/common.h"
#include "api/endpoints/handlers.h"
#include "base/log/problems.h"
#include "base/net/readiness.h"
#include "base/text/json.h"
#include "base/vector.h"
#include "registry/cache/cache.h"
#include "registry/client_agent.h"

void status_leader(struct api_req *r)
{
    char address[128] = "";
    bool known = false;
    uint64_t contact;
    r->server->leadership(r->server->arg, &known, address, &contact);
    struct buf *b = api_buf(r);
    struct json j = json_to(b);
    json_cstr(&j, known ? address : "");
    api_reply_json(r, buf_slice(b));
}

/* Responds with @key set to true, or with 503 and the reason @why_not if that is not empty.
 * A successful response includes @repeat_ms, unless it is READINESS_NEVER. */
static void status_reply(struct api_req *r,
                         const char *key,
                         const char *why_not,
                         uint64_t repeat_ms)
{
    const bool good = why_not[0] == '\0';
    struct json j = json_to(api_buf(r));
    json_obj(&j);
    json_put_bool(&j, key, good);
    if (!good) {
        json_put_cstr(&j, "Reason", why_not);
    } else if (repeat_ms != READINESS_NEVER) {
        json_put_u64(&j, READINESS_REPEAT_FIELD, repeat_ms);
    }
    json_obj_end(&j);
    if (good) {
        api_reply_json(r, buf_slice(j.b));
    } else {
        api_reply(r, 503, "application/json", buf_slice(j.b));
    }
}

/* Returns true if the server is not ready because of its contact with the leader. A server without a
 * leader still answers stale reads, so by default it stays ready unless it knows a better one. */
static bool status_needs_leader(struct api_req *r,
                                const struct reg_cluster_view *view,
                                enum reg_contact_state state)
{
    if (api_flag(r, "leader")) {
        return state != REG_CONTACT_OK;
    }
    return state == REG_CONTACT_LOST &&
           (api_flag(r, "prefer-leader") ? view->quorum_elsewhere : view->leader_elsewhere);
}

/* A client agent stays ready while the servers are down, because it serves its cache. One
 * successful probe continues a rolling update, so a restarted agent first tries every server. */
static void status_client_ready(struct api_req *r)
{
    struct reg_client *client = r->server->client;
    const struct reg_client_status status = client->status(client);
    reg_read_begin(r->reader);
    const bool has_data = status.age_ms != REG_AGE_UNKNOWN_MS ||
                          reg_cache_contains(r->reader, REG_CACHE_SYSTEM, SLICE_LIT(""));
    reg_read_end(r->reader);
    if (status.connected ||
        (has_data && !client->may_be_rejected(client) && !api_flag(r, "leader"))) {
        status_reply(r, "Ready", "", READINESS_NEVER);
        return;
    }
    struct errmsg why = {""};
    client->explain(client, &why);
    status_reply(r, "Ready", why.text[0] != '\0' ? why.text : "the agent is not connected",
                 READINESS_NEVER);
}

/* Returns the age from which a request through a load balancer might wait at a silent server, or
 * READINESS_NEVER. A server that refuses connections has no requests in progress. */
static uint64_t status_repeat_ms(struct api_req *r, const struct reg_cluster_view *view)
{
    enum { SILENT_MS = 2000, HEALTH_CHECK_MS = 10000 };
    /* This header marks a proxy without health checks, which keeps using a frozen server. */
    const bool unchecked = api_header(r, "X-Require-Leader").len > 0;
    uint64_t repeat_ms = READINESS_NEVER;
    for (unsigned i = 0; i < view->n; i++) {
        const struct reg_server *s = &view->servers[i];
        if (s->status == REG_SERVER_LEFT || s->refuses || s->indirect ||
            s->last_contact_ms < SILENT_MS) {
            continue;
        }
        const bool in_use = s->last_contact_ms < HEALTH_CHECK_MS || (unchecked && !s->dial_failed);
        repeat_ms = MIN(repeat_ms, in_use ? 0 : s->last_contact_ms - HEALTH_CHECK_MS);
    }
    return repeat_ms;
}

void status_ready(struct api_req *r)
{
    if (r->server->client != NULL) {
        status_client_ready(r);
        return;
    }
    const struct reg_cluster_view *view = handler_cluster(r);
    const struct reg_contact contact = reg_proposer_status(r->server->proposer).contact;
    const bool needs_leader =
        view->not_ready[0] == '\0' && status_needs_leader(r, view, contact.state);
    status_reply(r, "Ready", needs_leader ? reg_contact_text(contact.cause) : view->not_ready,
                 status_repeat_ms(r, view));
}

/* Describes a problem of a host that makes a restart unsafe. The endpoint needs no token, so the
 * text names neither the host nor the cause. */
static void status_find_unsafe_host(void *arg, const struct problem *problem)
{
    const char **reason = arg;
    if (problem->source == FROM_CLUSTER_VIEW || !problem_is_unsafe(problem)) {
        return;
    }
    if (problem->is_of_agent) {
        *reason =
            "A client agent could not reconnect after a restart, because of its certificate or CA; "
            "run rollcall status";
    } else if (problem->condition == CONDITION_CANNOT_RECONNECT ||
               problem->condition == CONDITION_LINK_FAILED) {
        *reason = "New connections between two servers fail, or would fail after a restart; run rollcall status";
    } else if (problem->condition == CONDITION_DUPLICATE_NODE_ID) {
        *reason = "Two running servers have the same node ID; run rollcall status";
    } else {
        *reason =
            "A server may not start or rejoin with its present configuration or certificates; run rollcall "
            "status";
    }
}

/* Returns why the known problems make a restart unsafe, or "". */
static const char *status_unsafe_reason(struct api_req *r, const struct reg_cluster_view *view)
{
    /* A stalled server does not update its view. */
    const struct reg_contact contact = reg_proposer_status(r->server->proposer).contact;
    const bool stalled = contact.state != REG_CONTACT_OK && contact.cause == REG_CAUSE_STALLED;
    const char *reason = stalled ? reg_contact_text(contact.cause) : reg_view_unsafe_cause(view);
    if (reason[0] == '\0') {
        bool is_cut[CONDITION_COUNT];
        problems_each(status_find_unsafe_host, &reason, is_cut);
    }
    return reason;
}

static void status_on_verified(struct api_req *r, const struct reg_cluster_req *q)
{
    const char *reason = status_unsafe_reason(r, handler_cluster(r));
    if (reason[0] == '\0' && q->code == E_FULL) {
        reason = "Too many verifications are running; try again";
    } else if (reason[0] == '\0' && q->code != 0) {
        reason =
            "A server has failed the check of its configuration, certificates, keys and new "
            "connections; if that persists, run rollcall status";
    }
    status_reply(r, "Settled", reason, READINESS_NEVER);
}

void status_settled(struct api_req *r)
{
    const struct reg_cluster_view *view = handler_cluster(r);
    const char *reason = status_unsafe_reason(r, view);
    if (reason[0] == '\0' && api_flag(r, "verify") && r->server->cluster != NULL) {
        api_cluster(r, &(struct reg_cluster_req){.op = REG_CLUSTER_VERIFY}, status_on_verified);
        return;
    }
    /* A server without a leader may be unable to check a token for /v1/x/status. */
    struct buf *explained = api_buf(r);
    if (view->leader_id == 0 && view->rejection != NULL) {
        buf_printf(explained, "%s. The handshake with another server fails: %s", reason,
                   view->rejection);
        buf_add_char(explained, '\0');
    }
    status_reply(r, "Settled", explained->len > 0 && buf_ok(explained) ? explained->p : reason,
                 READINESS_NEVER);
}

void mesh_disabled(struct api_req *r)
{
    api_reply_error(r, 500, "%s",
                    r->server->authority.arg == NULL
                        ? "Connect must be enabled in order to use this endpoint"
                        : "Rollcall has no service mesh; only the CA roots endpoint is available");
}
