/* Verifies a service account token through the TokenReview API of Kubernetes, as Consul does.
 *
 * The argument @config is an auth method's Config, with Host, CACert and ServiceAccountJWT (the
 * reviewer's token). No error message contains a token. Any thread may call these functions. */
#ifndef API_ACL_TOKEN_REVIEW_H_
#define API_ACL_TOKEN_REVIEW_H_

#include <jansson.h>

#include "base/err.h"
#include "base/net/url.h"

/* Returns 0 if @config is complete and well-formed, or E_INVAL with Consul's message. */
int token_review_check(const json_t *config, struct errmsg *e);

/* Returns true if @url has the scheme, host name and port of @host, which is a value of Host. */
bool token_review_is_host(const char *host, const struct url *url);

/* Asks the API server whether @token is valid, and reads its service account. It blocks for up to
 * half a minute. On success, *@claims has the form of a service account token's claims, and the
 * caller releases it.
 *
 * E_DENIED: @token is rejected. E_BUSY: the API server is unavailable. E_UNSUPPORTED: @config or
 * the reviewer's permissions must be changed. */
int token_review(const json_t *config, struct slice token, json_t **claims, struct errmsg *e);

#endif
