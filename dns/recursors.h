/* Recursors: the servers that are asked for names outside of our domain. Header for dns/ only.
 *
 * Reads their addresses from the configuration, and says in which order to try them. Pure. */
#ifndef DNS_RECURSORS_H_
#define DNS_RECURSORS_H_

#include <netinet/in.h>

#include "base/rand.h"
#include "dns/dns.h"

enum { DNS_RECURSORS_MAX = 16, DNS_RECURSOR_TIMEOUT_MS = 2000 };

struct dns_recursors {
    unsigned n;
    struct sockaddr_storage addr[DNS_RECURSORS_MAX];
    uint32_t timeout_ms; /* for each try */
    bool random;
};

/* Take them from @options; nothing of it is kept. E_INVAL: not an address and port, a wildcard
 * address, or more than DNS_RECURSORS_MAX; @e says which. */
int dns_recursors_init(struct dns_recursors *rs,
                       const struct dns_options *options,
                       struct errmsg *e);

/* Which to try first, second, ...: their indexes. @rng is drawn from if the strategy is random. */
void dns_recursors_order(const struct dns_recursors *rs,
                         struct rng *rng,
                         uint8_t order[DNS_RECURSORS_MAX]);

/* Compares the IP addresses. An IPv4 address equals its mapped form. */
bool dns_sockaddr_same_host(const struct sockaddr_storage *address,
                            const struct sockaddr_storage *b);

#endif
