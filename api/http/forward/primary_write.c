/* After the primary's response, a write continues according to its kind:
 *
 *     creation   waits for the replica, but succeeds without it, because the response may be the
 *                only copy of a secret
 *     update     waits for the replica, and fails without it, because the old permissions remain
 *     deletion   deletes the local copy, so it does not depend on replication */
#include "api/http/forward/primary_write.h"

#include "api/http/forward/datacenter_pool.h"
#include "base/clock.h"
#include "base/encoding.h"
#include "base/rand.h"
#include "base/text/json_reader.h"
#include "registry/acl/acl_local_deletion.h"
#include "registry/acl/acl_replica.h"

enum {
    REPLICATION_WAIT_MS = 2000,
    OUTAGE_DETECTION_MS = 5000, /* replication may report success for less than this in an outage */
    CHANGE_CONFIRMATION_MS = 1000,
    REPORT_INTERVAL_MS = 1000, /* a follower learns of a success this much later */
    UPDATE_WAIT_MS = 10000,
    NS_PER_MS = 1000000
};

/* It lives in the arena of its request. */
struct primary_write {
    struct request *request;
    struct forward_external external;
    enum reg_acl_kind kind;
    struct slice id;      /* of the object */
    uint64_t local_index; /* of the store when the request arrived */
    bool deletes;
    bool updates;
    bool is_unknown;  /* the store lacks the token, which can therefore be local or global */
    bool is_of_login; /* the request is the logout of a token that a login has created */
    /* From the primary's response: */
    int status;
    struct slice error;
    struct slice hash;     /* of the updated object, in base64 */
    uint64_t responded_ms; /* on the monotonic clock */
    int64_t responded_ns;  /* on the leader's wall clock, or later; 0 until a success is known */
    int64_t success_ns;    /* the last success that this request has seen */
    bool is_confirmed;     /* a later change of the copy does not undo that */
};

static bool primary_write_is(const struct request *r, const char *pattern)
{
    return slice_starts(slice_str(r->pub.endpoint->pattern), slice_str(pattern));
}

/* Returns true if the request creates, changes or deletes a global token. An unknown token may not
 * have been replicated yet. */
static bool primary_write_has_global_token(struct request *r, struct primary_write *write)
{
    struct reg_acl token;
    struct rj_value local;
    if (primary_write_is(r, "/v1/acl/logout")) {
        const bool found = acl_find_by_secret(r->pub.reader, r->pub.token, &token);
        write->id = found ? api_copy(&r->pub, token.id) : write->id;
        write->is_unknown = !found;
        write->is_of_login = found && token.method.len > 0;
        return found && !token.local;
    }
    if (write->id.len == 0) {
        return !forward_body_member(r->pub.body, "Local", &local) || !slice_is(local.raw, "true");
    }
    const char *slash = memchr(write->id.p, '/', write->id.len); /* of "/clone" */
    if (slash != NULL && !write->deletes) {
        write->id.len = (size_t)(slash - write->id.p);
        write->updates = false;
    }
    write->is_unknown = !reg_acl_find(r->pub.reader, REG_ACL_TOKEN, write->id, &token);
    return write->is_unknown || !token.local;
}

/* Returns true if the primary datacenter must serve @r, and describes its object in @write. */
static bool primary_write_describe(struct request *r, struct primary_write *write)
{
    *write = (struct primary_write){.request = r,
                                    .kind = REG_ACL_TOKEN,
                                    .id = r->pub.tail,
                                    .local_index = reg_published_index(r->pub.server->store),
                                    .deletes = r->pub.method != API_PUT,
                                    .updates = r->pub.method == API_PUT && r->pub.tail.len > 0};
    if (acl_origin(r->pub.reader) == ACL_ORIGIN_OWN) {
        return false;
    }
    if (primary_write_is(r, "/v1/acl/policy") || primary_write_is(r, "/v1/acl/role")) {
        write->kind = primary_write_is(r, "/v1/acl/role") ? REG_ACL_ROLE : REG_ACL_POLICY;
        return true;
    }
    if (primary_write_is(r, "/v1/acl/token") || primary_write_is(r, "/v1/acl/logout")) {
        return primary_write_has_global_token(r, write);
    }
    return primary_write_is(r, "/v1/acl/bootstrap");
}

/* ---- the local copy ---- */

struct local_copy {
    bool is_replica; /* this datacenter has completed a replication */
    bool exists;
    bool is_changed; /* since the request arrived */
    bool has_hash;   /* of the primary's response */
};

static struct local_copy primary_write_read_copy(const struct primary_write *write)
{
    struct reg_reader *reader = write->request->pub.reader;
    struct reg_acl object;
    unsigned char hash[REG_ACL_HASH];
    char text[2 * REG_ACL_HASH];
    reg_read_begin(reader);
    struct local_copy copy = {
        .is_replica = acl_origin(reader) == ACL_ORIGIN_PRIMARY,
        .exists = reg_acl_find(reader, write->kind, write->id, &object) && acl_is_global(&object)};
    copy.is_changed = copy.exists && object.modify_index > write->local_index;
    if (copy.exists && write->updates) {
        acl_content_hash(&object, hash);
        base64_encode(text, slice_of((const char *)hash, sizeof hash));
        copy.has_hash = slice_eq(write->hash, slice_of(text, base64_length(sizeof hash)));
    }
    reg_read_end(reader);
    return copy;
}

static bool primary_write_is_created(struct forward_external *external)
{
    const struct local_copy copy =
        primary_write_read_copy(container_of(external, struct primary_write, external));
    return !copy.is_replica || copy.is_changed;
}

/* ---- updates ---- */

static struct reg_acl_replication primary_write_replication(const struct primary_write *write)
{
    struct reg_federation *federation = write->request->pub.server->federation;
    return federation->acl_replication(federation);
}

/* Returns the latest time that the leader's clock can show now, or 0 if this server knows of no
 * success yet. A later success is compared with it, so this server's wall clock has no part. */
static int64_t primary_write_leader_time(const struct primary_write *write)
{
    const struct reg_acl_replication replication = primary_write_replication(write);
    const int64_t since_ns = ((int64_t)replication.lag_ms + REPORT_INTERVAL_MS) * NS_PER_MS;
    return replication.last_success_ns == 0
               ? 0
               : MIN(replication.last_success_ns, INT64_MAX - since_ns) + since_ns;
}

/* The hash never matches if a later write has replaced the update, or if the primary has passed
 * the request to Consul. Replication then confirms the update by still working some time later.
 * That time is shorter if the copy has changed. It must also have passed here, because a new leader
 * has another clock. */
static bool primary_write_is_updated(const struct primary_write *write)
{
    const struct local_copy copy = primary_write_read_copy(write);
    const int64_t delay_ms = copy.is_changed ? CHANGE_CONFIRMATION_MS : OUTAGE_DETECTION_MS;
    const struct reg_acl_replication replication = primary_write_replication(write);
    return copy.has_hash || (!copy.is_replica && !copy.exists) ||
           (write->responded_ns != 0 && replication.last_error_ns <= replication.last_success_ns &&
            replication.last_success_ns - write->responded_ns >= delay_ms * NS_PER_MS &&
            clock_mono_ms() - write->responded_ms >= replication.lag_ms + (uint64_t)delay_ms);
}

static bool primary_write_update_is_decided(struct forward_external *external)
{
    struct primary_write *write = container_of(external, struct primary_write, external);
    const struct reg_acl_replication replication = primary_write_replication(write);
    /* An earlier time comes from a new leader's clock, or from one that was set back. */
    if (write->responded_ns == 0 || replication.last_success_ns < write->success_ns) {
        write->responded_ns = primary_write_leader_time(write);
    }
    write->success_ns = replication.last_success_ns;
    const bool is_failing = replication.last_error_ns > replication.last_success_ns;
    write->is_confirmed = primary_write_is_updated(write);
    return write->is_confirmed || ((is_failing || write->request->loop->stopping) &&
                                   clock_mono_ms() - write->responded_ms >= REPLICATION_WAIT_MS);
}

static void primary_write_finish_update(struct forward_external *external)
{
    const struct primary_write *write = container_of(external, struct primary_write, external);
    struct request *r = write->request;
    if (write->is_confirmed || primary_write_is_updated(write)) {
        forward_finish(r);
        return;
    }
    forward_cancel(r);
    api_reply_error(&r->pub, 500,
                    "The primary datacenter has stored the change, but %s has not confirmed its "
                    "replication and may still use the previous permissions; see "
                    "/v1/acl/replication",
                    r->pub.server->datacenter);
}

/* ---- deletions ---- */

/* Returns true if this datacenter grants acl:write to the caller of @r. */
static bool primary_write_is_authorized(struct request *r)
{
    struct acl_who *who = NULL;
    loop_sync(r->loop);
    if (r->loop->book == NULL ||
        acl_book_find(r->loop->book, r->pub.token, clock_wall_ns(), &who) != 0) {
        return false;
    }
    const bool is_authorized = acl_may(who->acl, ACL_ACL, slice_of(NULL, 0), ACL_WRITE);
    acl_who_unref(who);
    return is_authorized;
}

/* Returns true if the deletion is authorized, and the primary no longer has the object. A 404 does
 * not prove the authorization: a primary that follows Consul also returns it for an unknown token,
 * and a rebuilt primary has other tokens. */
static bool primary_write_is_gone(const struct primary_write *write)
{
    if (write->is_of_login) {
        return write->status == 200 ||
               (write->status == 403 && slice_is(write->error, "ACL not found"));
    }
    return uuid_valid(write->id) &&
           (write->status == 200 ||
            (write->status == 404 && write->request->pub.method == API_DELETE &&
             primary_write_is_authorized(write->request)));
}

static void primary_write_on_copy_deleted(struct api_req *r,
                                          int status,
                                          const struct reg_result *result)
{
    struct primary_write *write = r->user;
    if (status != 0 || (result->status != 0 && primary_write_read_copy(write).exists)) {
        api_reply_error(r, 500,
                        "The primary datacenter has deleted the object, but %s could not delete "
                        "its copy: %s; repeat the request",
                        r->server->datacenter, status != 0 ? err_text(status) : result->text);
    } else if (write->status == 200) {
        api_reply_json(r, SLICE_LIT("true"));
    } else {
        api_reply_error(r, write->status, "%.*s", SLICE_ARGS(write->error));
    }
}

/* The command is needed even without a copy: this server may be behind its leader, and a
 * replication round that is in flight may contain the object. */
static void primary_write_delete_copy(struct primary_write *write)
{
    struct request *r = write->request;
    struct buf *command = api_buf(&r->pub);
    const struct reg_acl object = {.kind = (uint8_t)write->kind, .id = write->id, .local = true};
    reg_command_acl(command, &(struct reg_acl_op){.verb = REG_ACL_DELETE, .object = object});
    forward_cancel(r);
    r->pub.user = write;
    api_propose(&r->pub, command, primary_write_on_copy_deleted);
}

static void primary_write_continue_deletion(struct primary_write *write)
{
    struct request *r = write->request;
    const struct local_copy copy = primary_write_read_copy(write);
    if (!primary_write_is_gone(write) || (!copy.is_replica && !copy.exists)) {
        forward_finish(r);
    } else {
        primary_write_delete_copy(write);
    }
}

/* ---- the primary's response ---- */

/* Returns the text of a member of the JSON object @body, or an empty slice. */
static struct slice primary_write_member(struct request *r, struct slice body, const char *name)
{
    struct rj_value value;
    struct buf *text = api_buf(&r->pub);
    if (rj_member(body, name, &value)) {
        rj_text(&value, text);
    }
    return buf_slice(text);
}

static void primary_write_on_response(struct forward_external *external,
                                      struct forward_response *response)
{
    struct primary_write *write = container_of(external, struct primary_write, external);
    struct request *r = write->request;
    const struct slice body = buf_slice(&response->http.body);
    write->status = response->http.status;
    if (write->deletes) {
        write->error = api_copy(&r->pub, slice_trim(body, "\n"));
        primary_write_continue_deletion(write);
        return;
    }
    write->id = primary_write_member(r, body, write->kind == REG_ACL_TOKEN ? "AccessorID" : "ID");
    write->hash = primary_write_member(r, body, "Hash");
    /* A local token of the primary is never replicated. */
    if (write->status != 200 || write->id.len == 0 ||
        slice_is(primary_write_member(r, body, "Local"), "true")) {
        forward_finish(r);
    } else if (write->updates) {
        write->responded_ms = clock_mono_ms();
        write->responded_ns = primary_write_leader_time(write);
        write->success_ns = primary_write_replication(write).last_success_ns;
        external->on_waited = primary_write_finish_update;
        forward_finish_when(r, primary_write_update_is_decided, UPDATE_WAIT_MS);
    } else {
        forward_finish_when(r, primary_write_is_created, REPLICATION_WAIT_MS);
    }
}

/* ---- routing ---- */

static bool primary_write_applies(struct request *r, struct primary_write *write)
{
    if (r->pub.server->primary_datacenter == NULL || r->pub.method == API_GET ||
        (r->pub.endpoint->flags & API_ACL) == 0) {
        return false;
    }
    reg_read_begin(r->pub.reader);
    const bool applies = primary_write_describe(r, write);
    reg_read_end(r->pub.reader);
    return applies;
}

bool primary_write_is_deletion_in(const struct request *r, struct slice datacenter)
{
    const char *primary = r->pub.server->primary_datacenter;
    return primary != NULL && slice_is(datacenter, primary) &&
           (r->pub.method == API_DELETE || slice_is(r->pub.path, "/v1/acl/logout"));
}

bool primary_write_take(struct request *r, void (*retry)(struct request *r))
{
    static const struct wait_type type = {
        .resume = request_continue, .fail = read_barrier_refuse, .cancel = request_dequeue};
    /* The barrier is tested before the store is read. */
    const bool may_be_stale = r->pub.server->primary_datacenter != NULL &&
                              !r->pub.has_passed_barrier && !read_barrier_open(r->loop, false);
    struct primary_write described = {.is_unknown = false};
    const bool applies = primary_write_applies(r, &described);
    if (described.is_unknown && may_be_stale) {
        r->pub.has_passed_barrier = true;
        r->next = retry;
        read_barrier_wait(r, false, &type);
        return true;
    }
    if (!applies) {
        return false;
    }
    struct primary_write *write = api_alloc(&r->pub, sizeof *write);
    *write = described;
    write->external = (struct forward_external){
        .is_for_primary = true, .collects = true, .on_response = primary_write_on_response};
    /* It responds in either case. */
    (void)datacenter_forward(r, slice_str(r->pub.server->primary_datacenter), &write->external);
    return true;
}

bool primary_write_reject_loop(struct request *r)
{
    struct primary_write write;
    if (r->pub.method != API_GET && !primary_write_applies(r, &write)) {
        return false;
    }
    request_fail(r, 500,
                 "The datacenters disagree about the primary datacenter; "
                 "set the same primary_datacenter on all servers");
    return true;
}
