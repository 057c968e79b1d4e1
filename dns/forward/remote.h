/* Forwards one DNS query to the datacenter in its name, or to the failover datacenters of its
 * prepared query. Only dns/ includes this header. */
#ifndef DNS_FORWARD_REMOTE_H_
#define DNS_FORWARD_REMOTE_H_

#include "dns/forward/datacenters_uv.h"
#include "dns/forward/wan_query.h"
#include "registry/prepared/prepared_failover.h"

/* It lives in the memory of the caller, who sets `done`. */
struct dns_remote {
    /* Runs once, from the loop. @response is valid during the call. It is empty if the datacenter
     * did not respond, or if no datacenter of a failover had instances. But if one of them has
     * refused the query's token, it is that refusal. */
    void (*done)(struct dns_remote *remote, struct slice response);
    /* Private. */
    struct dns_datacenters *datacenters;
    struct prepared_failover failover;
    struct buf message;
    struct buf refusal;
    bool is_udp;
    struct dns_forwarder *forwarder;
    struct dns_forward_wait wait;
};

struct dns_remote_query {
    struct wan_query message; /* without a definition */
    bool is_udp;
    bool is_failover;
    struct slice name; /* of the datacenter, or with is_failover of the prepared query */
    struct dns_datacenters *datacenters;
    struct reg_federation *federation;
    struct reg_reader *reader;    /* outside a read transaction */
    const struct acl_config *acl; /* may be NULL */
};

/* Sends a copy of @query. Returns false if no datacenter can be reached; `done` does not run then.
 */
bool dns_remote_begin(struct dns_remote *remote, const struct dns_remote_query *query);
void dns_remote_cancel(struct dns_remote *remote);

#endif
