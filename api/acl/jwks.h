/* Keys that an issuer publishes at a URL: a JWK set (RFC 7517), or the OpenID document that leads
 * to one. What was fetched is kept for all serving threads. Any thread may call these. */
#ifndef API_ACL_JWKS_H_
#define API_ACL_JWKS_H_

#include <stdint.h>

#include "api/acl/jwt.h"

struct api_req;

struct jwks_source {
    const char *url;
    const char *ca; /* authorities in PEM; "": the system's */
    bool discovery; /* @url is the issuer's; its document names the set */
    const char *host;   /* the method's Host, or "" */
    const char *bearer; /* its ServiceAccountJWT, which is sent only to @host; or "" */
};

/* Where does the Config of an auth method have its keys from? False: not from a URL of HTTP. @s
 * points into @config. */
bool jwks_source_of(const json_t *config, struct jwks_source *s);

/* The state of the cached keys of a source. */
struct jwks_status {
    uint64_t fetched_ns; /* when the last completed fetch began (monotonic); 0 if there is none */
    bool refresh_due;    /* the keys are missing or old, and no fetch is in progress */
    bool failed;         /* the last completed fetch failed */
    struct errmsg error; /* the reason, if it failed */
};

void jwks_status(const struct jwks_source *s, struct jwks_status *out);

/* Suspends @r until a fetch later than the one in @seen has completed, then calls @done on the loop
 * of @r. Concurrent requests share one fetch. @s is copied. Returns false if too many requests are
 * waiting or no thread can be started; the caller must then respond. */
bool jwks_await(struct api_req *r,
                const struct jwks_source *s,
                const struct jwks_status *seen,
                void (*done)(struct api_req *r));

/* Adds the cached keys to @keys. Returns E_NOTFOUND if no fetch has succeeded. */
int jwks_add(const struct jwks_source *s, struct jwt_keys *keys, struct errmsg *e);

#endif
