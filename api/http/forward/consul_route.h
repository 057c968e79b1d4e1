/* Decides which requests concern Consul's data during a live migration
 * (registry/operator/migration.h). */
#ifndef API_HTTP_FORWARD_CONSUL_ROUTE_H_
#define API_HTTP_FORWARD_CONSUL_ROUTE_H_

#include "api/http/request/request.h"

enum consul_route {
    CONSUL_ROUTE_NONE, /* Rollcall serves it in every phase */
    CONSUL_ROUTE_READ,
    CONSUL_ROUTE_WRITE,
    CONSUL_ROUTE_MEMBER_WRITE, /* a catalog write to a Rollcall member: held, but never forwarded */
    CONSUL_ROUTE_MIXED_TXN,    /* a transaction on a Rollcall member, which Consul cannot apply */
    CONSUL_ROUTE_UNAVAILABLE   /* it needs Consul's data, but Consul lacks the endpoint */
};

/* Call it outside of a read transaction. */
enum consul_route consul_route_of(struct request *r);

/* Returns true if @r changes data that Rollcall reads from the mirror: the catalog, the keys below
 * routes/, ACL objects or prepared queries. */
bool consul_route_changes_mirror(const struct request *r);
/* Returns true if @r writes a traffic split with a member Lookups that is not false. */
bool consul_route_sets_lookups(struct request *r);
/* Returns true if the response to @r contains a new token. */
bool consul_route_creates_token(const struct request *r);

#endif
