/*     forward ─► the primary's response ─► wait for the replica ─► respond */
#include "api/http/forward/primary_write.h"

#include "api/http/forward/datacenter_pool.h"
#include "registry/acl/acl_replica.h"
#include "registry/routes/route_json.h"

enum { REPLICATION_WAIT_MS = 2000 };

/* It lives in the arena of its request. */
struct primary_write {
    struct request *request;
    struct forward_external external;
    enum reg_acl_kind kind;
    struct slice id;      /* of the object */
    uint64_t local_index; /* of the store when the request arrived */
    bool deletes;
    bool is_unknown; /* the store lacks the token, which can therefore be local or global */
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
        return found && !token.local;
    }
    if (write->id.len == 0) {
        return !forward_body_member(r->pub.body, "Local", &local) || !slice_is(local.raw, "true");
    }
    const char *slash = memchr(write->id.p, '/', write->id.len); /* of "/clone" */
    write->id.len = slash == NULL ? write->id.len : (size_t)(slash - write->id.p);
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
                                    .deletes = r->pub.method != API_PUT};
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

/* ---- waiting for the replica ---- */

static bool primary_write_is_replicated(const struct primary_write *write)
{
    struct reg_reader *reader = write->request->pub.reader;
    struct reg_acl object;
    reg_read_begin(reader);
    const bool found = reg_acl_find(reader, write->kind, write->id, &object);
    const bool is_replica = acl_origin(reader) == ACL_ORIGIN_PRIMARY;
    reg_read_end(reader);
    return !is_replica ||
           (write->deletes ? !found : found && object.modify_index > write->local_index);
}

static bool primary_write_is_ready(struct forward_external *external)
{
    return primary_write_is_replicated(container_of(external, struct primary_write, external));
}

static void primary_write_on_response(struct forward_external *external,
                                      struct forward_response *response)
{
    struct primary_write *write = container_of(external, struct primary_write, external);
    struct request *r = write->request;
    struct rj_value id;
    if (rj_member(buf_slice(&response->http.body),
                  write->kind == REG_ACL_TOKEN ? "AccessorID" : "ID", &id)) {
        struct buf *text = api_buf(&r->pub);
        rj_text(&id, text);
        write->id = buf_slice(text);
    }
    if (response->http.status != 200 || write->id.len == 0) {
        forward_finish(r);
    } else {
        forward_finish_when(r, primary_write_is_ready, REPLICATION_WAIT_MS);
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

bool primary_write_take(struct request *r, void (*retry)(struct request *r))
{
    static const struct wait_type type = {
        .resume = request_continue, .fail = read_barrier_refuse, .cancel = request_dequeue};
    /* The barrier is tested before the store is read. */
    const bool may_be_stale = r->pub.server->primary_datacenter != NULL && r->pub.repeats == 0 &&
                              !read_barrier_open(r->loop, false);
    struct primary_write described = {.is_unknown = false};
    const bool applies = primary_write_applies(r, &described);
    if (described.is_unknown && may_be_stale) {
        r->pub.repeats++;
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
