/* The author of a request, for handlers that propose commands without api_propose(). */
#ifndef API_HTTP_REQUEST_AUTHOR_H_
#define API_HTTP_REQUEST_AUTHOR_H_

#include "api/http/endpoint.h"
#include "registry/history/author.h"

/* Returns the token, client address, server and ?note of @r. The slices live as long as @r. */
struct reg_author api_author(struct api_req *r);

#endif
