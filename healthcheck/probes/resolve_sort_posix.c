/* Applies rules 1, 2, 5, 6 and 8 with the default policy table of glibc. Rule 9, the longest
 * matching prefix, is omitted, so that the name server's order applies within a family. */
#include "healthcheck/probes/resolve_sort.h"

#include <assert.h>
#include <string.h>
#include <unistd.h>

#include "healthcheck/probes/resolve_config.h"

enum { SCOPE_LINK = 2, SCOPE_SITE = 5, SCOPE_GLOBAL = 14 };

struct policy {
    uint8_t prefix[sizeof(struct in6_addr)];
    unsigned prefix_bits;
    unsigned precedence;
};

/* The first matching row applies. Each row has a label of its own. */
static const struct policy POLICIES[] = {
    {{[15] = 1}, 128, 50},                /* loopback */
    {{[10] = 0xff, [11] = 0xff}, 96, 10}, /* IPv4 */
    {{0}, 96, 20},                        /* IPv4-compatible */
    {{0x20, 0x01}, 32, 40},               /* Teredo */
    {{0x20, 0x02}, 16, 30},               /* 6to4 */
    {{0xfe, 0xc0}, 10, 40},               /* site-local */
    {{0xfc}, 7, 40},                      /* unique local */
    {{0}, 0, 40},
};

static const struct policy *addr_policy(const union hc_addr *addr)
{
    const struct in6_addr mapped = {.s6_addr = {[10] = 0xff, [11] = 0xff}};
    const struct in6_addr *ip = addr->any.sa_family == AF_INET6 ? &addr->v6.sin6_addr : &mapped;
    const struct policy *policy = POLICIES;
    while (!ip_prefix_equal(policy->prefix, ip->s6_addr, policy->prefix_bits)) {
        policy++;
    }
    return policy;
}

static unsigned addr_scope(const union hc_addr *addr)
{
    if (addr->any.sa_family == AF_INET) {
        const uint32_t ip = ntohl(addr->v4.sin_addr.s_addr);
        return ip >> 24 == IN_LOOPBACKNET || ip >> 16 == 0xa9fe ? SCOPE_LINK : SCOPE_GLOBAL;
    }
    const struct in6_addr *ip = &addr->v6.sin6_addr;
    if (IN6_IS_ADDR_LOOPBACK(ip) || IN6_IS_ADDR_LINKLOCAL(ip)) {
        return SCOPE_LINK;
    }
    return IN6_IS_ADDR_SITELOCAL(ip) ? SCOPE_SITE : SCOPE_GLOBAL;
}

/* Finds the source address for @destination. Returns false if there is no route. */
static bool find_source(const union hc_addr *destination, union hc_addr *source)
{
    const int fd = socket(destination->any.sa_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return false;
    }
    socklen_t size = sizeof *source;
    const bool found = connect(fd, &destination->any, hc_addr_size(destination)) == 0 &&
                       getsockname(fd, &source->any, &size) == 0;
    (void)close(fd); /* nothing was sent */
    return found;
}

/* Returns a number that is higher for a better address. Earlier rules occupy higher bits. */
static unsigned addr_rank(const union hc_addr *addr)
{
    union hc_addr source = {.v6 = {0}};
    const bool reachable = find_source(addr, &source);
    const bool same_scope = reachable && addr_scope(&source) == addr_scope(addr);
    const bool same_label = reachable && addr_policy(&source) == addr_policy(addr);
    return ((unsigned)reachable << 14) | ((unsigned)same_scope << 13) |
           ((unsigned)same_label << 12) | (addr_policy(addr)->precedence << 4) |
           (SCOPE_GLOBAL - addr_scope(addr));
}

void hc_addrs_sort(union hc_addr *addrs, unsigned count)
{
    assert(count <= HC_SORTED_ADDRS_MAX);
    if (count < 2) {
        return;
    }
    unsigned ranks[HC_SORTED_ADDRS_MAX];
    for (unsigned i = 0; i < count; i++) {
        const union hc_addr addr = addrs[i];
        const unsigned rank = addr_rank(&addr);
        unsigned at = i;
        for (; at > 0 && ranks[at - 1] < rank; at--) {
            addrs[at] = addrs[at - 1];
            ranks[at] = ranks[at - 1];
        }
        addrs[at] = addr;
        ranks[at] = rank;
    }
}
