/* Divides the endpoints of a cluster into priorities and localities, and encodes them. Pure. */
#ifndef API_XDS_LOCALITIES_H_
#define API_XDS_LOCALITIES_H_

#include "api/xds/resources.h"

enum {
    XDS_ENDPOINTS_MAX = 32768, /* clients accept 4 MiB, and an endpoint needs up to 112 bytes */
    XDS_VACANCIES_MAX = 256    /* of one priority */
};

struct xds_endpoint {
    struct ip ip;
    uint16_t port;
    unsigned tier; /* the tiers that have endpoints become the priorities, the lowest first */
    uint32_t weight;
    uint64_t hash; /* private */
};

/* The encoded endpoints of a cluster. */
struct xds_localities {
    struct buf *body;
    struct buf *vacancies; /* further localities, for clients that retain omitted ones */
    unsigned n_used;       /* the most localities that a priority has had; the encoder raises it */
};

/* Appends @endpoints, which it reorders. Returns the number that it wrote, after it has merged
 * equal addresses and taken a sample above XDS_ENDPOINTS_MAX. */
unsigned xds_localities_encode(struct xds_localities *out,
                               struct xds_endpoint *endpoints,
                               size_t count);
/* Appends the vacancies of a priority that has @count localities. */
void xds_localities_vacate(struct xds_localities *out, unsigned priority, unsigned count);

#endif
