/* DELETE /v1/x/kv-history/KEY erases the earlier values of a key, and keeps its current value.
 * With ?recurse, it does so for all keys below a prefix, which must have been deleted.
 * DELETE /v1/x/who/ACCESSOR erases the earlier descriptions of a token.
 *
 * Both start an erasure of the servers' files (api/endpoints/erasure.h). The response for a key
 * reports its progress. The body for a token is only `true`, so that request waits for the erasure,
 * and returns 202 if it is incomplete. */
#include "api/endpoints/common.h"
#include "api/endpoints/erasure.h"
#include "api/history/handlers.h"
#include "base/text/json_emit.h"
#include "registry/history/history_purge.h"

struct purge_request {
    struct reg_purge purge;
    uint64_t index;  /* of the command that started the erasure */
    bool key_exists; /* after the purge */
};

static void reply_for_key(struct api_req *r, const struct purge_request *request)
{
    struct buf *out = api_buf(r);
    struct json json = json_to(out);
    json_emit(&json, "{Erased:?,KeyExists:?,Erasure:", J(request->purge.versions),
              J_BOOL(request->key_exists));
    erasure_write(r, request->index, &json);
    json_obj_end(&json);
    api_reply_json(r, buf_slice(out));
}

static void reply_for_token(struct api_req *r, const struct reg_cluster_req *unused)
{
    const struct purge_request *request = r->user;
    struct buf *location = api_buf(r);
    (void)unused;
    if (erasure_is_complete(r, request->index)) {
        api_reply_json(r, SLICE_LIT("true"));
        return;
    }
    buf_printf(location, "/v1/x/erasure/%llu", (unsigned long long)request->index);
    api_set_header(r, "Location", buf_slice(location));
    api_reply(r, 202, "application/json", SLICE_LIT("true"));
}

static void propose_next(struct api_req *r);

static void on_applied(struct api_req *r, int status, const struct reg_result *result)
{
    struct purge_request *request = r->user;
    const uint8_t verb = request->purge.command.verb;
    if (status == 0 && result->status == E_BUSY) {
        api_set_header(r, "Retry-After", SLICE_LIT("1"));
        api_reply_error(r, 503, "%s", result->text);
        return;
    }
    if (status != 0 || result->status != 0) {
        api_reply_proposal_error(r, status, result);
        return;
    }
    if (verb == REG_HISTORY_ERASE_KEY || verb == REG_HISTORY_ERASE_TOKEN ||
        verb == REG_HISTORY_ERASE_PREFIX) {
        request->index = result->index;
    }
    propose_next(r);
}

static bool purged_key_exists(struct api_req *r, const struct reg_purge *purge)
{
    struct reg_iter keys;
    struct reg_kv current;
    if (!purge->is_prefix) {
        return !purge->is_token && reg_kv_find(r->reader, purge->name, &current);
    }
    reg_kvs(r->reader, &keys, purge->name, slice_of(NULL, 0));
    const bool exists = reg_kvs_next(&keys, &current);
    reg_iter_end(&keys);
    return exists;
}

static void propose_next(struct api_req *r)
{
    struct purge_request *request = r->user;
    const bool is_token = request->purge.is_token;
    reg_read_begin(r->reader);
    const int rc = reg_purge_next(r->reader, &request->purge);
    request->key_exists = purged_key_exists(r, &request->purge);
    reg_read_end(r->reader);
    if (rc == 0) {
        struct buf *command = api_buf(r);
        reg_command_history(command, &request->purge.command);
        if (!is_token) {
            api_log_as(r, "Purged key history", "key", r->tail);
        }
        api_propose(r, command, on_applied);
    } else if (rc == E_BUSY && request->purge.is_prefix && request->key_exists) {
        api_reply_error(r, 409,
                        "The prefix was not purged, because it has a current key. Stop the clients "
                        "that write there, and run `rollcall kv purge -recurse`");
    } else if (rc == E_BUSY) {
        api_set_header(r, "Retry-After", SLICE_LIT("1"));
        api_reply_error(r, 503,
                        "Nothing was purged, because a large deletion is still in progress. "
                        "Try again in a few seconds");
    } else if (!is_token) {
        reply_for_key(r, request);
    } else if (r->server->cluster != NULL) {
        const struct reg_cluster_req wait = {.op = REG_CLUSTER_AWAIT_ERASURE,
                                             .index = request->index};
        api_cluster(r, &wait, reply_for_token);
    } else {
        reply_for_token(r, NULL);
    }
}

static void start_purge(struct api_req *r, bool is_token)
{
    const bool is_prefix = !is_token && api_flag(r, "recurse");
    if (is_prefix && reg_feature_version(r->server->store) < FEATURE_KEPT_HISTORY) {
        api_reply_error(r, 503, "Purging history is unavailable until all servers are upgraded");
        return;
    }
    struct purge_request *request = api_alloc(r, sizeof *request);
    request->purge =
        (struct reg_purge){.is_token = is_token, .is_prefix = is_prefix, .name = r->tail};
    r->user = request;
    api_await_fresh(r, false, propose_next);
}

void kv_history_delete(struct api_req *r)
{
    if (api_flag(r, "recurse") && r->acl != NULL && !acl_check_tree(r->acl, r->tail)) {
        api_reply_denied(r, api_denial_tree(r, r->tail, ACL_WRITE));
    } else if (api_allowed(r, ACL_KEY, r->tail, ACL_WRITE)) {
        start_purge(r, false);
    }
}

void token_name_purge_delete(struct api_req *r)
{
    if (api_allowed(r, ACL_ACL, slice_of(NULL, 0), ACL_WRITE)) {
        start_purge(r, true);
    }
}
