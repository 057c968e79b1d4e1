/* Defers the DNS queries of a client agent that its cache cannot answer. A server uses one
 * forwarder for each other datacenter (datacenters_uv.h).
 *
 * A query either waits until a name is cached, or is sent to a server. All forwarded queries of a
 * serving thread share one tunnel, which is opened on demand. Its first message is the agent's DNS
 * token, which may be empty. Only the serving thread uses its forwarder. */
#ifndef DNS_FORWARD_FORWARDER_UV_H_
#define DNS_FORWARD_FORWARDER_UV_H_

#include <uv.h>

#include "registry/acl/acl_config.h"
#include "transport/tunnel_source.h"

enum {
    DNS_FORWARD_PENDING_MAX = 1024, /* forwarded queries, and as many fetches */
    DNS_FORWARD_TIMEOUT_MS = 2000,
    /* This bit of a forwarded query's ID tells the server that the client used UDP. */
    DNS_FORWARD_ID_UDP = 0x8000,
    DNS_FORWARD_ID_TRANSLATE = 0x4000 /* likewise: the agent has translate_wan_addrs */
};

struct dns_forwarder;
struct dns_fetch;

/* A deferred query, in the memory of the caller. */
struct dns_forward_wait {
    /* Runs once, from the loop, unless the wait is canceled. It may free the wait. After a fetch,
     * @status is that of struct reg_fetch_req. A @response is valid during the call. */
    void (*done)(struct dns_forward_wait *wait, int status, struct slice response);
    /* Private. */
    struct dns_fetch *fetch; /* NULL for a forwarded query */
    struct list link;
    struct slice query;
    uint64_t deadline_ms;
    uint16_t id;
    unsigned attempts;
};

/* Returns the secret that authorizes DNS queries, in @room: the DNS token, else the default token.
 * @acl may be NULL. */
struct slice dns_forwarder_token(struct acl_config *acl, char room[ACL_SECRET_MAX + 1]);

/* Returns NULL without memory or descriptors. @source is copied. @acl, which may be NULL, must
 * outlive the result. */
struct dns_forwarder *dns_forwarder_new(uv_loop_t *loop,
                                        const struct tunnel_source *source,
                                        struct acl_config *acl);
/* Frees @forwarder, and then calls @closed from the loop. No query may be waiting. */
void dns_forwarder_close(struct dns_forwarder *forwarder, void (*closed)(void *arg), void *arg);

/* Adds @name, which is copied, to the cache. Returns 0, E_DENIED if the name cannot be cached,
 * E_FULL, E_NOMEM or E_CANCELED. */
int dns_forwarder_fetch(struct dns_forwarder *forwarder,
                        struct dns_forward_wait *wait,
                        enum reg_cache_kind kind,
                        struct slice name);
/* Sends @query, which is borrowed until the wait ends, to a server. @id_bits has the
 * DNS_FORWARD_ID_* bits. Returns 0, E_CONN, E_FULL, E_NOMEM or E_CANCELED. */
int dns_forwarder_send(struct dns_forwarder *forwarder,
                       struct dns_forward_wait *wait,
                       struct slice query,
                       unsigned id_bits);
void dns_forwarder_cancel(struct dns_forwarder *forwarder, struct dns_forward_wait *wait);

#endif
