/* Runs token reviews on their own threads, and limits their number.
 *
 * Logins need no token, so any client can start reviews. Each API server has its own limits, so
 * that an unreachable one does not delay the logins of other clusters. */
#ifndef API_ACL_REVIEW_QUEUE_H_
#define API_ACL_REVIEW_QUEUE_H_

#include <jansson.h>

#include "api/http/endpoint.h"
#include "registry/acl/acl_object.h"

#define REVIEW_QUEUE_BUSY "too many logins are waiting for the Kubernetes API server; try again"

struct review_result {
    int status;     /* as token_review(); also E_BUSY if the review waited too long */
    json_t *claims; /* released with the request */
    struct errmsg error;
};

/* Suspends @r, reviews @token with the Config of @method, and then calls @done on the loop of @r.
 * The strings of @method, and @token, must live as long as @r. Returns the result, which is valid
 * once @done runs. Returns NULL if too many logins are waiting; the caller must then respond. */
const struct review_result *review_queue_submit(struct api_req *r,
                                                const struct reg_acl *method,
                                                struct slice token,
                                                api_call_fn done);

#endif
