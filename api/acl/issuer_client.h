/* The HTTP client with which an auth method reaches its issuer or the Kubernetes API server.
 *
 * It ignores the environment's proxies and tokens, limits each response's size and duration, and
 * follows no redirect. Its requests block, so they must not run on a serving thread. */
#ifndef API_ACL_ISSUER_CLIENT_H_
#define API_ACL_ISSUER_CLIENT_H_

#include "base/net/http_client.h"
#include "base/net/url.h"

struct issuer_options {
    const char *ca;       /* the trusted CAs in PEM format; "" selects the system's */
    struct slice bearer;  /* if it is not empty, it replaces the URL's user and password */
    uint64_t deadline_ms; /* monotonic; for all requests of the client */
};

struct issuer_client {
    struct http_client http; /* for http_call() and http_transfer() */
    /* private */
    struct tls_identity *identity;
    struct buf headers;
    int ca_fd;
};

/* Prepares requests to the scheme, host and port of @url. The arguments are borrowed for the call.
 * Call issuer_client_fini() afterward, also after an error. */
int issuer_client_init(struct issuer_client *client,
                       const struct url *url,
                       const struct issuer_options *options,
                       struct errmsg *e);
void issuer_client_fini(struct issuer_client *client);

#endif
