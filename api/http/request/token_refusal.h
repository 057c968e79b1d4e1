/* Reports the callers whose lookups fail because their token is unknown or has expired. */
#ifndef API_HTTP_REQUEST_TOKEN_REFUSAL_H_
#define API_HTTP_REQUEST_TOKEN_REFUSAL_H_

#include "api/http/request/request.h"

/* Reports CONDITION_TOKEN_REFUSED if @denial, the text of a 403 response to @r, is such a failure.
 * Call it on the request's loop, outside of a read transaction. */
void token_refusal_report(struct request *r, struct slice denial);

#endif
