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
    return recursor_host_split(text, &host, &port) && sockaddr_parse(host, port, out);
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
