/* The DNS server: answers for the registry's names, on one serving loop.
 *
 * Each serving loop has an instance of its own, and all of them bind the same address
 * (SO_REUSEPORT). Reads through the loop's reader, and keeps planned answers until a change touches
 * what they were made from. Names and sizes are as in Consul: docs/internals/consul.md 5.
 *
 * An instance may be started by any thread before its loop runs. From then on it belongs to the
 * loop's thread, and asserts that. */
#ifndef DNS_DNS_H_
#define DNS_DNS_H_

#include <stdbool.h>
#include <stdint.h>
#include <uv.h>

#include "base/err.h"
#include "base/tls/tls_identity.h"
#include "registry/acl/acl_config.h"
#include "registry/port.h"
#include "registry/query/query.h"
#include "registry/zones/zone_map.h"

struct dns;
struct reg_client;
struct reg_federation;
struct reg_tunnel;
struct rates;

struct dns_ttl {
    const char *name; /* exact name, "prefix*" or "*" */
    uint32_t seconds;
};

/* How many full answers over UDP a network gets. */
struct dns_limit {
    struct rates *rates;
    unsigned per_s; /* 0: no limit */
};

/* When an answer that lacks records has the TC bit, which has the asker come again over TCP. One
 * address of several is enough for most; but SRV records tell the ports and weights of all. */
enum dns_truncate { DNS_TRUNCATE_SRV, DNS_TRUNCATE_NEVER, DNS_TRUNCATE_ALWAYS };

/* dns_config and its neighbours; borrowed, must outlive the instances. Zeroed fields mean Consul's
 * defaults, but for the ones marked. */
struct dns_options {
    const char *address;        /* IP literal to bind; NULL: only tunnels are served */
    uint16_t port;              /* 0 = the kernel picks (dns_port() tells) */
    const char *domain;         /* "consul." */
    const char *alt_domain;     /* NULL = none */
    const char *datacenter;     /* "dc1" */
    const char *node;           /* this server's node name, for NS and SOA */
    const char *server_service; /* "consul": its instances are the name servers */
    struct zone_map caller_zones; /* the availability zones of clients */
    uint32_t node_ttl;
    const struct dns_ttl *service_ttl;
    unsigned n_service_ttl;
    bool only_passing;
    bool use_cache; /* on a client agent: dns/forward/last_responses.h */
    enum dns_truncate truncate;
    unsigned udp_answer_limit; /* set 3 for the default */
    unsigned a_record_limit;
    bool disable_compression;
    bool node_meta_txt;                                       /* set true for the default */
    uint32_t soa_refresh, soa_retry, soa_expire, soa_min_ttl; /* set 3600, 600, 86400, 0 */
    /* The recursors, which are asked for names outside of the domain: "ip", "ip:port" or
     * "[ip]:port", at most DNS_RECURSORS_MAX. None: such questions are refused. */
    const char *const *recursors;
    unsigned n_recursors;
    uint32_t recursor_timeout_ms;          /* for each of them; 0 = 2000 */
    bool recursor_random;                  /* in random order each time, else in the order given */
    struct reg_read_barrier *read_barrier; /* NULL: the store may always answer */
    /* With @limits_stale, a store that is @max_stale_ms old or older needs a leader's confirmation
     * for each response. A limit of 0 is allow_stale = false. */
    bool limits_stale;
    uint64_t max_stale_ms;
    unsigned files_max;            /* TCP: descriptors from here on are for others; 0 = none are */
    uint64_t cache_bytes;          /* answers that are kept; 0 = 16 MiB, which is also the most */
    const struct dns_limit *limit; /* may change between two turns of the loop; NULL: none */
    struct acl_config *acl;        /* NULL: ACLs are off */
    bool acl_down_deny;            /* on a client agent, acl.down_policy is "deny" */
    struct tls_identity *tls;      /* DNS over TLS: our certificate; NULL: off */
    uint16_t tls_port;
    struct reg_client *client; /* of a client agent (registry/client_agent.h); NULL on a server */
    struct reg_federation *federation; /* of a server (registry/federation.h); may be NULL */
    bool translate_wan_addrs;
};

/* Are the recursors of @options such as dns_start() takes? 0, or E_INVAL: @e says which is not.
 * With an address, whether one is the server itself is asked, too. */
int dns_options_check(const struct dns_options *options, struct errmsg *e);

/* Bind UDP and TCP and start answering. @reader is the loop's own and outlives the instance.
 * E_ADDRINUSE, E_DENIED, E_INVAL (an address, or a recursor that is this very socket): @e names
 * it. */
int dns_start(struct dns **out,
              uv_loop_t *loop,
              struct reg_reader *reader,
              const struct dns_options *options,
              struct errmsg *e);
uint16_t dns_port(const struct dns *dns);
/* Serves the DNS tunnel of a client agent. Takes ownership of @tunnel, its descriptor and its TLS
 * session after 0, but not after E_FULL, E_NOMEM or E_IO. */
int dns_adopt_tunnel(struct dns *dns, struct reg_tunnel *tunnel);
/* Would dns_change() take the recursors of @options? As dns_start(). */
int dns_accepts(const struct dns *dns, const struct dns_options *options, struct errmsg *e);
/* Answer as @options say from now on: TTLs, limits, recursors, the form of answers. Sockets, names
 * and rights stay as they are. While the loop stands still; after dns_accepts(). */
void dns_change(struct dns *dns, const struct dns_options *options);
/* Close the sockets; @cb runs once all is closed and freed. */
void dns_stop(struct dns *dns, void (*cb)(void *arg), void *arg);

/* Counts since the start. @malformed: queries without an answer, or with FORMERR; @dropped: UDP
 * packets that were too long, and answers that the kernel did not take; @shed: UDP packets that had
 * waited too long to be worth an answer, and queries that there was no time to plan an answer for;
 * @limited: UDP packets with a truncated answer, so that the client asks over TCP; @relayed:
 * questions put to recursors; @tcp_connections: accepted. */
struct dns_stats {
    uint64_t queries, answers_cached, malformed, dropped, shed, limited, relayed, tcp_connections;
};
void dns_stats(const struct dns *dns, struct dns_stats *out);

#endif
