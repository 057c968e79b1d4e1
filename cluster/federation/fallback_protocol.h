/* The call with which a leader requests the healthy instances of some services from another
 * datacenter, for the fallback of gateways (registry/routes/route_fallback.h).
 *
 * The response has one value for each service, by buf_put_bytes(). It is empty if the service has
 * no healthy instance, or if the response has reached its size limit. */
#ifndef CLUSTER_FEDERATION_FALLBACK_PROTOCOL_H_
#define CLUSTER_FEDERATION_FALLBACK_PROTOCOL_H_

#include "registry/acl/acl_book.h"

enum { FALLBACK_SERVICES_MAX = 256 };

struct fallback_request {
    struct slice token; /* empty: anonymous */
    bool translates;
    struct slice services; /* by buf_put_bytes() */
};
void fallback_request_encode(struct buf *out, const struct fallback_request *message);
/* Returns 0 or E_PROTO. The slices of @message point into @in. */
int fallback_request_decode(struct slice in, struct fallback_request *message);

/* Appends the response from the local store, which may be stale. @tokens is NULL without ACLs.
 * Returns 0, or E_DENIED with the reason in @out. A result that ACLs leave empty is denied. */
int fallback_respond(struct reg_reader *reader,
                     struct acl_book *tokens,
                     const char *datacenter,
                     const struct fallback_request *request,
                     struct buf *out);

#endif
