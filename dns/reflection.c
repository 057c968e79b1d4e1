/* The buckets are shared by all serving loops: the kernel spreads the questions of one address. */
#include "dns/reflection.h"

#include "base/net/ip.h"
#include "base/rates.h"
#include "dns/recursors.h"

enum { NETWORK_4 = 3, NETWORK_6 = 7 /* bytes */ };

bool dns_reflection_allows(const struct dns_options *options,
                           const struct sockaddr_storage *from,
                           uint64_t now_ns)
{
    if (options->rates == NULL || options->settings.response_rate == 0) {
        return true;
    }
    struct rates *rates = options->rates;
    const double per_s = (double)options->settings.response_rate;
    const struct ip ip = ip_unmap(sockaddr_ip(from));
    const struct slice network =
        slice_of((const char *)ip.bytes, ip.len == IPV4_LEN ? NETWORK_4 : NETWORK_6);
    const struct rate_claim claim = {
        .key = rates_key(rates, ip.len, network),
        .rate = {.per_s = per_s, .burst = per_s},
    };
    return rates_take(rates, &claim, 1, now_ns, NULL) == 0;
}
