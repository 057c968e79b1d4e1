/* An address is an IP literal; behind it a port, and then an IPv6 address is in brackets. */
#include "dns/recursors.h"

#include <arpa/inet.h>
#include <assert.h>
#include <string.h>

#include "base/slice.h"

enum { PORT = 53 };

static const struct sockaddr_in *v4_of(const struct sockaddr_storage *address)
{
    assert(address->ss_family == AF_INET);
    return (const struct sockaddr_in *)address;
}

static const struct sockaddr_in6 *v6_of(const struct sockaddr_storage *address)
{
    assert(address->ss_family == AF_INET6);
    return (const struct sockaddr_in6 *)address;
}

uint16_t dns_sockaddr_port(const struct sockaddr_storage *address)
{
    return ntohs(address->ss_family == AF_INET ? v4_of(address)->sin_port
                                               : v6_of(address)->sin6_port);
}

socklen_t dns_sockaddr_len(const struct sockaddr_storage *address)
{
    return address->ss_family == AF_INET ? sizeof(struct sockaddr_in) : sizeof(struct sockaddr_in6);
}

/* The last 4 bytes of an IPv4 address in any of its forms; NULL for IPv6. */
static const void *v4_bytes(const struct sockaddr_storage *address)
{
    if (address->ss_family == AF_INET) {
        return &v4_of(address)->sin_addr;
    }
    const struct in6_addr *ip = &v6_of(address)->sin6_addr;
    return IN6_IS_ADDR_V4MAPPED(ip) ? &ip->s6_addr[12] : NULL;
}

uint8_t dns_sockaddr_ip(const struct sockaddr_storage *address, uint8_t ip[16])
{
    const void *v4 = v4_bytes(address);
    memcpy(ip, v4 != NULL ? v4 : &v6_of(address)->sin6_addr, v4 != NULL ? 4 : 16);
    return v4 != NULL ? 4 : 16;
}

bool dns_sockaddr_is_loopback(const struct sockaddr_storage *address)
{
    const uint8_t *v4 = v4_bytes(address);
    return v4 != NULL ? v4[0] == 127 : IN6_IS_ADDR_LOOPBACK(&v6_of(address)->sin6_addr);
}

bool dns_sockaddr_is_wildcard(const struct sockaddr_storage *address)
{
    if (address->ss_family == AF_INET) {
        return v4_of(address)->sin_addr.s_addr == htonl(INADDR_ANY);
    }
    return IN6_IS_ADDR_UNSPECIFIED(&v6_of(address)->sin6_addr);
}

bool dns_sockaddr_same_host(const struct sockaddr_storage *address,
                            const struct sockaddr_storage *b)
{
    const void *a4 = v4_bytes(address);
    const void *b4 = v4_bytes(b);
    if (a4 != NULL || b4 != NULL) {
        return a4 != NULL && b4 != NULL && memcmp(a4, b4, 4) == 0;
    }
    return memcmp(&v6_of(address)->sin6_addr, &v6_of(b)->sin6_addr, sizeof(struct in6_addr)) == 0;
}

/* Digits only, 1 to 65535. */
static bool recursor_port_parse(struct slice s, uint16_t *port)
{
    *port = (uint16_t)slice_to_u64_or(s, UINT16_MAX, 0);
    return *port != 0;
}

/* Part @text into the host and, behind the last colon, the port, if there is one. */
static bool recursor_host_split(struct slice text, struct slice *host, uint16_t *port)
{
    *port = PORT;
    *host = text;
    const char *colon = text.len == 0 ? NULL : memrchr(text.p, ':', text.len);
    if (text.len != 0 && text.p[0] == '[') {
        const char *end = memchr(text.p, ']', text.len);
        if (end == NULL) {
            return false;
        }
        *host = slice_of(text.p + 1, (size_t)(end - text.p - 1));
        size_t rest = text.len - host->len - 2;
        return rest == 0 ||
               (end[1] == ':' && recursor_port_parse(slice_of(end + 2, rest - 1), port));
    }
    if (colon == NULL || memchr(text.p, ':', (size_t)(colon - text.p)) != NULL) {
        return true; /* no port: IPv4, or IPv6 as it is */
    }
    *host = slice_of(text.p, (size_t)(colon - text.p));
    return recursor_port_parse(slice_of(colon + 1, text.len - host->len - 1), port);
}

static bool recursor_address_parse(struct slice text, struct sockaddr_storage *out)
{
    struct slice host;
    uint16_t port;
    char literal[INET6_ADDRSTRLEN];
    memset(out, 0, sizeof(*out));
    if (!recursor_host_split(text, &host, &port) || host.len >= sizeof(literal)) {
        return false;
    }
    memcpy(literal, host.p, host.len);
    literal[host.len] = '\0';
    struct sockaddr_in *v4 = (struct sockaddr_in *)out;
    struct sockaddr_in6 *v6 = (struct sockaddr_in6 *)out;
    if (inet_pton(AF_INET, literal, &v4->sin_addr) == 1) {
        v4->sin_family = AF_INET;
        v4->sin_port = htons(port);
        return true;
    }
    memset(out, 0, sizeof(*out));
    v6->sin6_family = AF_INET6;
    v6->sin6_port = htons(port);
    return inet_pton(AF_INET6, literal, &v6->sin6_addr) == 1;
}

int dns_recursors_init(struct dns_recursors *rs,
                       const struct dns_options *options,
                       struct errmsg *e)
{
    *rs = (struct dns_recursors){.random = options->recursor_random};
    rs->timeout_ms =
        options->recursor_timeout_ms != 0 ? options->recursor_timeout_ms : DNS_RECURSOR_TIMEOUT_MS;
    if (options->n_recursors > DNS_RECURSORS_MAX) {
        return err_set(e, E_INVAL, "recursors: at most %d addresses are allowed",
                       DNS_RECURSORS_MAX);
    }
    for (; rs->n < options->n_recursors; rs->n++) {
        const char *text = options->recursors[rs->n];
        struct sockaddr_storage *address = &rs->addr[rs->n];
        if (!recursor_address_parse(slice_str(text), address)) {
            return err_set(e, E_INVAL,
                           "recursors: \"%s\" is not an IP address with an optional port", text);
        }
        if (dns_sockaddr_is_wildcard(address)) {
            return err_set(e, E_INVAL, "DNS recursor address cannot be: %s", text);
        }
    }
    return 0;
}

void dns_recursors_order(const struct dns_recursors *rs,
                         struct rng *rng,
                         uint8_t order[DNS_RECURSORS_MAX])
{
    for (unsigned i = 0; i < rs->n; i++) {
        order[i] = (uint8_t)i;
    }
    for (unsigned i = 0; rs->random && i + 1 < rs->n; i++) {
        unsigned k = i + (unsigned)rng_below(rng, rs->n - i);
        uint8_t kept = order[i];
        order[i] = order[k];
        order[k] = kept;
    }
}
