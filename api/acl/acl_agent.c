/* What else there is about ACLs: the tokens that this server uses, what a caller may do, and the
 * state of a replication that there is not. */
#include "api/acl/acl_body.h"
#include "api/acl/handlers.h"
#include "base/date.h"
#include "base/text/json_emit.h"
#include "registry/federation.h"

/* ---- agent/token ---- */

static const struct {
    const char *name;
    enum acl_own_token which;
} names[] = {
    {"default", ACL_OWN_DEFAULT},
    {"acl_token", ACL_OWN_DEFAULT},
    {"agent", ACL_OWN_AGENT},
    {"acl_agent_token", ACL_OWN_AGENT},
    {"agent_recovery", ACL_OWN_RECOVERY},
    {"agent_master", ACL_OWN_RECOVERY},
    {"acl_agent_master_token", ACL_OWN_RECOVERY},
    {"replication", ACL_OWN_REPLICATION},
    {"acl_replication_token", ACL_OWN_REPLICATION},
    {"config_file_service_registration", ACL_OWN_REGISTRATION},
    {"dns", ACL_OWN_DNS},
};

struct token_body {
    struct slice token;
};

void acl_agent_token(struct api_req *r)
{
    static const struct decode_field fields[] = {
        DECODE_FIELD("Token", STR, struct token_body, token)};
    static const struct decode_object object = {
        "AgentToken", sizeof(struct token_body), fields, 1, false, false};
    struct token_body b = {{NULL, 0}};
    struct errmsg e;
    size_t i = 0;
    if (!handler_decode(r, &object, &b)) {
        return;
    }
    while (i < sizeof names / sizeof names[0] && !slice_is(r->tail, names[i].name)) {
        i++;
    }
    if (i == sizeof names / sizeof names[0]) {
        api_reply_error(r, 404, "Token \"%.*s\" is unknown", (int)r->tail.len,
                        r->tail.len == 0 ? "" : r->tail.p);
    } else if (acl_own_set(r->server->acl, names[i].which, b.token, &e) != 0) {
        api_reply_error(r, 500, "failed to persist tokens - %s", e.text);
    } else {
        api_reply_empty(r);
    }
}

/* ---- internal/acl/authorize ---- */

enum { QUESTIONS_MAX = 64 };

struct question {
    struct slice resource;
    struct slice segment;
    struct slice access;
};

/* The answer to @q. False: it asks for what there is not, and the request was answered. */
static bool question_answer(struct api_req *r, const struct question *q, bool *allowed)
{
    int resource = 0;
    while (resource < ACL_RESOURCES &&
           !slice_is(q->resource, acl_resource_name((enum acl_resource)resource))) {
        resource++;
    }
    if (resource == ACL_RESOURCES) {
        api_reply_error(r, 400, "Invalid ACL resource requested: \"%.*s\"",
                        q->resource.len > 64 ? 64 : (int)q->resource.len,
                        q->resource.len == 0 ? "" : q->resource.p);
        return false;
    }
    if (resource == ACL_KEY && slice_ieq(q->access, SLICE_LIT("write-prefix"))) {
        *allowed = r->acl == NULL || acl_check_tree(r->acl, q->segment);
        return true;
    }
    for (int access = ACL_READ; access <= ACL_WRITE; access++) {
        if (slice_ieq(q->access, slice_str(acl_access_name((enum acl_access)access))) &&
            (access != ACL_LIST || resource == ACL_KEY)) {
            *allowed =
                acl_may(r->acl, (enum acl_resource)resource, q->segment, (enum acl_access)access);
            return true;
        }
    }
    api_reply_error(r, 400, "Invalid access level for %s resource: %.*s",
                    acl_resource_name((enum acl_resource)resource),
                    q->access.len > 64 ? 64 : (int)q->access.len,
                    q->access.len == 0 ? "" : q->access.p);
    return false;
}

void acl_authorize(struct api_req *r)
{
    static const struct decode_field fields[] = {
        DECODE_FIELD("Resource", STR, struct question, resource),
        DECODE_FIELD("Segment", TEXT, struct question, segment),
        DECODE_FIELD("Access", STR, struct question, access),
    };
    static const struct decode_object object = {
        "ACLAuthorizationRequest", sizeof(struct question), fields, 3, false, false};
    struct decode_memory m = handler_memory(r);
    struct decode_array in = {NULL, 0};
    struct errmsg e;
    if (decode_array_body(&m, r->body, &object, "structs.ACLAuthorizationRequests",
                          "structs.ACLAuthorizationRequest", &in, &e) != 0) {
        api_reply_error(r, 400, "Failed to decode request body: %s", e.text);
        return;
    }
    if (in.n > QUESTIONS_MAX) {
        api_reply_error(r, 400, "Refusing to process more than %d authorizations at once",
                        QUESTIONS_MAX);
        return;
    }
    struct buf *b = api_buf(r);
    struct json j = json_to(b);
    const struct question *q = in.items;
    json_arr(&j);
    for (unsigned i = 0; i < in.n; i++) {
        bool allowed = false;
        if (!question_answer(r, &q[i], &allowed)) {
            return;
        }
        json_emit(&j, "{Resource:?", J(q[i].resource));
        if (q[i].segment.len > 0) {
            json_emit(&j, "Segment:?", J(q[i].segment));
        }
        json_emit(&j, "Access:?,Allow:?}", J(q[i].access), J_BOOL(allowed));
    }
    json_arr_end(&j);
    api_reply_json(r, buf_slice(b));
}

/* ---- acl/replication ---- */

static void put_time(struct json *j, const char *key, int64_t unix_ns, struct buf *room)
{
    buf_reset(room);
    if (unix_ns == 0) {
        buf_add_str(room, "0001-01-01T00:00:00Z");
    } else {
        date_format(room, unix_ns - unix_ns % 1000000000);
    }
    json_key(j, key);
    json_str(j, buf_slice(room));
}

/* Policies, roles and tokens are replicated together, so their indexes are equal. */
void acl_replication(struct api_req *r)
{
    struct reg_federation *federation = r->server->federation;
    const bool enabled = r->server->primary_datacenter != NULL && federation != NULL;
    const struct reg_acl_replication state =
        enabled ? federation->acl_replication(federation) : (struct reg_acl_replication){0};
    struct buf *b = api_buf(r);
    struct buf *room = api_buf(r);
    struct json j = json_to(b);
    json_emit(&j, "{Enabled:?,Running:?,SourceDatacenter:?,ReplicationType:?", J_BOOL(enabled),
              J_BOOL(state.running), J(enabled ? r->server->primary_datacenter : ""),
              J(enabled ? "tokens" : ""));
    json_emit(&j, "ReplicatedIndex:?,ReplicatedRoleIndex:?,ReplicatedTokenIndex:?", J(state.index),
              J(state.index), J(state.index));
    put_time(&j, "LastSuccess", state.last_success_ns, room);
    put_time(&j, "LastError", state.last_error_ns, room);
    json_emit(&j, "LastErrorMessage:?}", J(state.last_error));
    api_reply_json(r, buf_slice(b));
}
