/* The comparison by which a secondary datacenter finds its differences from the primary's policies,
 * roles and global tokens. It needs no state on the primary, and no tombstones.
 *
 * The objects are spread over buckets by their IDs. A request has a digest of each bucket. The
 * response lists the keys and versions in the buckets that differ, and has the objects that changed
 * since the previous response. The next request asks for the objects that are still missing.
 *
 * Functions that take a reader run inside a read transaction. */
#ifndef CLUSTER_FEDERATION_ACL_DIFF_H_
#define CLUSTER_FEDERATION_ACL_DIFF_H_

#include "registry/acl/acl_object.h"

enum { ACL_BUCKETS = 256 };

/* As acl_diff_request.since: only the wanted objects are sent. */
#define ACL_SINCE_UNKNOWN UINT64_MAX

struct acl_diff_request {
    struct slice token; /* the secret of the replication token */
    bool may_wait;      /* the primary may hold the request while nothing differs */
    int64_t now_ns;     /* both sides ignore the tokens that have expired at this Unix time */
    uint64_t since;     /* the primary's index up to which the secondary has received changes */
    uint64_t digests[ACL_BUCKETS];
    struct slice wanted; /* u64 keys */
};
void acl_diff_request_encode(struct buf *out, const struct acl_diff_request *request);
/* Returns 0 or E_PROTO. The slices of @out point into @body. */
int acl_diff_request_decode(struct slice body, struct acl_diff_request *out);

/* Computes the digests of the local objects. */
void acl_diff_digest(struct reg_reader *reader, int64_t now_ns, uint64_t out[ACL_BUCKETS]);
/* On the primary, appends the response to @request. Returns true if anything differs. */
bool acl_diff_respond(struct reg_reader *reader,
                      const struct acl_diff_request *request,
                      struct buf *out);

/* The work that follows from a response. */
struct acl_diff_plan {
    uint64_t local_index;  /* of the secondary when it sent the request */
    struct slice salt;     /* the primary's; it points into the response */
    int64_t ancestry;      /* the primary's acl_ancestry(); 0: it is unknown */
    bool primary_is_new;   /* its acl_is_new() */
    uint64_t index;        /* of the primary's last ACL change */
    uint64_t since;        /* for the next request */
    bool is_complete;      /* no difference remains after the commands */
    struct buf commands;   /* each by buf_put_bytes() */
    size_t deletions_size; /* in bytes; they come last, as a secret can move to another accessor */
    struct buf wanted;     /* for the next request */
};
/* On the secondary, compares @response with the local objects. @now_ns and @local_index are those
 * of the request. Returns 0, E_PROTO or E_NOMEM. Call acl_diff_plan_fini() in any case. */
int acl_diff_plan(struct reg_reader *reader,
                  struct slice response,
                  int64_t now_ns,
                  uint64_t local_index,
                  struct acl_diff_plan *out);
/* Adds a command to @plan. */
void acl_diff_plan_add(struct acl_diff_plan *plan, enum reg_acl_verb verb, struct reg_acl object);
void acl_diff_plan_fini(struct acl_diff_plan *plan);

#endif
