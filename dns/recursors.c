/* An address is an IP literal; behind it a port, and then an IPv6 address is in brackets. */
#include "dns/recursors.h"

#include <string.h>

#include "base/net/ip.h"
#include "base/slice.h"

enum { PORT = 53 };

bool dns_sockaddr_same_host(const struct sockaddr_storage *address,
                            const struct sockaddr_storage *b)
{
    return ip_equal(ip_unmap(sockaddr_ip(address)), ip_unmap(sockaddr_ip(b)));
}

static bool recursor_address_parse(struct slice text, struct sockaddr_storage *out)
{
    struct slice rest;
    const struct slice host = host_port_split(text, &rest);
    uint64_t port = PORT;
    if (rest.len > 0 && !(rest.p[0] == ':' && slice_to_u64(slice_from(rest, 1), 65535, &port))) {
        return false;
    }
    return port != 0 && sockaddr_parse(host, (uint16_t)port, out);
}

int dns_recursors_init(struct dns_recursors *rs,
                       const struct dns_options *options,
                       struct errmsg *e)
{
    const struct dns_settings *settings = &options->settings;
    const uint32_t timeout_ms = (uint32_t)(settings->recursor_timeout_ns / 1000000);
    *rs = (struct dns_recursors){
        .random = slice_eq(slice_str(settings->recursor_strategy), SLICE_LIT("random")),
        .timeout_ms = timeout_ms != 0 ? timeout_ms : DNS_RECURSOR_TIMEOUT_MS,
    };
    if (settings->recursors.n > DNS_RECURSORS_MAX) {
        return err_set(e, E_INVAL, "recursors: at most %d addresses are allowed",
                       DNS_RECURSORS_MAX);
    }
    for (; rs->n < settings->recursors.n; rs->n++) {
        const char *text = settings->recursors.items[rs->n];
        struct sockaddr_storage *address = &rs->addr[rs->n];
        if (!recursor_address_parse(slice_str(text), address)) {
            return err_set(e, E_INVAL,
                           "recursors: \"%s\" is not an IP address with an optional port", text);
        }
        if (ip_is_unspecified(sockaddr_ip(address))) {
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
