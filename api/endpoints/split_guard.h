/* Keeps a write that does not name a traffic split from stopping a running service: a write of the
 * split's key, a transaction, and a restore. /v1/routes/split has a stricter check of its own. */
#ifndef API_ENDPOINTS_SPLIT_GUARD_H_
#define API_ENDPOINTS_SPLIT_GUARD_H_

#include "api/http/endpoint.h"
#include "registry/command.h"

/* The error of all endpoints for the member Lookups. */
#define SPLIT_LOOKUPS_INVALID "Invalid split: Lookups must be true or false"

/* Returns true if @value is a split that gives no requests to any passing instance of @service,
 * while one of them receives requests now, from a gateway or through lookups. It counts all
 * instances, whatever the reader's permissions. Call it inside a read transaction. */
bool split_guard_stops_service(struct reg_reader *reader, struct slice service, struct slice value);

/* Returns why @op is refused, or NULL. The request owns the text. Authorize @op first. */
const char *split_guard_refusal(struct api_req *r, const struct reg_kv_op *op);
/* Like split_guard_refusal(), with only the check that does not depend on the instances: @op must
 * not turn the option Lookups off by omitting it. */
const char *split_guard_option_refusal(struct api_req *r, const struct reg_kv_op *op);

#endif
