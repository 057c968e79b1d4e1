/* The address of a request's client, from the connection and X-Forwarded-For.
 *
 * The result names a caller or selects its registrations. It never grants access:
 * allow_write_http_from and the rate limits use the address of the connection. Pure. */
#ifndef API_HTTP_CALLER_H_
#define API_HTTP_CALLER_H_

#include "api/http/access.h"
#include "api/http/http1.h"

enum caller_policy {
    /* Accepts only the addresses that trusted_proxies have added. It is for lookup statistics,
     * history and the audit log. */
    CALLER_VERIFIED,
    /* Accepts the first address from any peer. It is for registration ownership and zones, which a
     * client can also choose with Address and ?zone. */
    CALLER_CLAIMED
};

enum caller_source {
    CALLER_NO_ADDRESS, /* the client disconnected before its address was read */
    CALLER_DIRECT,     /* the address is that of the connection */
    CALLER_FORWARDED,  /* the address is from X-Forwarded-For */
    CALLER_UNKNOWN     /* the address is that of a proxy, and its client is unknown */
};

struct caller {
    unsigned char address[ACCESS_ADDRESS];
    uint8_t source; /* enum caller_source */
};

/* Returns the client of a request with the header @fields that came from @peer. @access and @peer
 * may be NULL. */
struct caller caller_resolve(const struct api_access *access,
                             const unsigned char *peer,
                             const struct http_field *fields,
                             unsigned n_fields,
                             enum caller_policy policy);

/* Returns the name of a header among @fields that only proxies add, or NULL. */
const char *caller_proxy_header(const struct http_field *fields, unsigned n_fields);

#endif
