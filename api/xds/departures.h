/* The addresses that have left a target, which its clients may still hold. Pure.
 *
 * Some clients keep the connection of a locality for 15 minutes after an assignment has omitted it.
 * They release it only if the locality arrives with another address. README.md has the details. */
#ifndef API_XDS_DEPARTURES_H_
#define API_XDS_DEPARTURES_H_

#include "base/net/ip.h"
#include "base/vector.h"

enum {
    XDS_DEPARTURES_MAX = 256,
    XDS_DEPARTURE_RETENTION_S = 15 * 60 /* as in the clients */
};

struct xds_address {
    uint64_t hash;
    struct ip ip;
    uint16_t port;
};

struct xds_addresses {
    VECTOR(struct xds_address) list;
};

struct xds_departure {
    struct xds_address address;
    uint64_t since_s;
};

/* Initialize it with zeros. */
struct xds_departures {
    struct xds_addresses passing;        /* at the last update; sorted, without repetitions */
    VECTOR(struct xds_departure) recent; /* none of them passes; the newest come first */
};

struct xds_address xds_address_of(struct ip ip, uint16_t port);
/* Orders addresses by their hash, which is the same on all agents. */
int xds_address_compare(const struct xds_address *a, const struct xds_address *b);

/* Records the addresses that no longer pass, and forgets those that have returned or expired.
 * @former addresses fill the remaining room, because a client may have received them on
 * an earlier stream. It empties @passing. Returns false if memory is exhausted, and then keeps the
 * previous state. */
bool xds_departures_update(struct xds_departures *departures,
                           struct xds_addresses *passing,
                           const struct xds_addresses *former,
                           uint64_t now_s);
/* Returns the number of allocated bytes. */
size_t xds_departures_size(const struct xds_departures *departures);
void xds_departures_fini(struct xds_departures *departures);

#endif
