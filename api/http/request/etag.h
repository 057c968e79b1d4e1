/* For api/ only: ETag and If-None-Match, on endpoints that have API_ETAG. */
#ifndef API_HTTP_ETAG_H_
#define API_HTTP_ETAG_H_

#include "api/http/request/request.h"

/* The body of @a is complete: add the header. */
void etag_add(struct answer *a);
/* @a, or, if the client has it already, a 304 in its place; the reference goes along. */
struct answer *etag_check(struct request *r, struct answer *a);

#endif
