/* The driver of the /v1/agent endpoints that change an instance or a check.
 *
 *     parse ──► barrier ──► resolve ──► authorize ──► act ──► response
 *                  ▲                                   │
 *                  └────────── target_retry() ─────────┘
 *
 * An endpoint is a struct target_operation. The driver parses the request once, and repeats the
 * other steps if the target has moved. It owns r->user. Serving threads only. */
#ifndef API_AGENT_TARGET_H_
#define API_AGENT_TARGET_H_

#include "api/agent/resolver/resolver.h"
#include "api/http/endpoint.h"

enum target_kind {
    TARGET_SERVICE,
    TARGET_CHECK,
    TARGET_NONE /* the driver neither resolves nor authorizes, so `act` must check permissions */
};

/* When an operation waits for a store that may lag (ownership_may_lag()). */
enum target_freshness {
    /* Before the lookup, because a lagging store may have only another host's record. */
    FRESH_BEFORE,
    /* Likewise. In addition, a connected client agent first receives the servers' changes. */
    FRESH_BEFORE_ALSO_ON_CLIENT,
    /* Only if the target is missing, because another server may have just registered it. An
     * operation of TARGET_NONE therefore does not wait. */
    FRESH_IF_MISSING
};

/* A resolved record. Its slices live as long as the request. A command must use them, because
 * another lookup could find a record that the caller was not authorized for. */
struct target {
    enum target_match match;
    struct slice node;
    struct slice id;      /* as it is stored, so it may have an address suffix */
    struct slice service; /* the service name; empty for a node check */
};

/* One request. r->user points to it. */
struct target_call {
    const struct target_operation *operation; /* `parse` may replace it; the state remains */
    struct slice id;      /* as the caller has sent it: the tail, unless `parse` sets it */
    void *state;          /* `state_size` bytes for the operation, initially zero */
    struct target target; /* of the current attempt */
    bool may_lag;         /* the target was resolved in a store that may lag */
    unsigned attempts;    /* for the current ID, including the current attempt */
    unsigned n_prepared;  /* the checks that target_fetch_aliased_nodes() has handled */
};

typedef void (*target_act_fn)(struct api_req *r, struct target_call *call);

struct target_operation {
    enum target_kind kind;
    enum target_freshness freshness;
    bool rejects_ambiguous; /* a service ID that several other hosts use returns 409 */
    bool removes_check;     /* for struct resolver_caller */
    size_t state_size;
    /* Optional: validates the request and fills the state. Returns false after responding. */
    bool (*parse)(struct api_req *r, struct target_call *call);
    /* Runs once in each attempt, if the caller may write the target. It responds, now or later. */
    target_act_fn act;
    /* Optional: runs in place of target_reply_missing() if there is no target. */
    target_act_fn act_if_missing;
};

/* Runs the operation in the endpoint's row. */
void target_serve(struct api_req *r);

/* Starts another attempt after the read barrier, because the target may have moved. Returns false
 * if targets cannot move or the attempts are used up. The caller must then respond. */
bool target_retry(struct api_req *r);

/* Resolves, authorizes and acts again, without counting an attempt. An operation passes it to a
 * read barrier to verify a result, and must limit the repetitions itself. */
void target_resume(struct api_req *r);

/* Resolves @call->id to @call->target, which may be missing, and authorizes the caller. Returns
 * false after responding with 403 or 409. An operation calls it only if it has several targets. */
bool target_select(struct api_req *r, struct target_call *call, enum target_kind kind);

/* Returns true if a client agent fetches the node of an alias among the @n @checks, and then
 * resumes the request. The permission for an alias depends on the service names on that node. */
bool target_fetch_aliased_nodes(struct api_req *r, const struct reg_check *checks, unsigned n);

/* Makes @id the ID of @call, with the full number of attempts. */
void target_set_id(struct target_call *call, struct slice id);

/* Responds with Consul's 404 for an unknown service ID or check ID. */
void target_reply_missing(struct api_req *r, struct target_call *call);

/* Completes the proposal of a deregistration. It retries if the command has found nothing. */
void target_on_deregistered(struct api_req *r, int status, const struct reg_result *result);

#endif
