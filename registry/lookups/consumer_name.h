/* Names the client of a lookup, by the first of these that applies:
 *
 *   1. the only service identity of its token, or the only one that has an instance at its address;
 *   2. the only service at its address, unless its token has service identities;
 *   3. the description of its token, or else the accessor;
 *   4. the node at its address;
 *   5. the address, or "unknown via ADDRESS" for the client of a proxy.
 *
 * The address of a proxy, or of a client in another datacenter, selects no service and no node. The
 * latter client is never a service of this datacenter. For registry/lookups/ only. */
#ifndef REGISTRY_LOOKUPS_CONSUMER_NAME_H_
#define REGISTRY_LOOKUPS_CONSUMER_NAME_H_

#include "base/net/ip.h"
#include "registry/lookups/demand.h"

struct consumer_name {
    enum demand_asker by;
    struct slice name;
    /* The address of the proxy or shared host, if the client may be a service that cannot be
     * identified. Otherwise it is empty. */
    char unidentified[IP_TEXT_SIZE];
    char text[sizeof DEMAND_UNKNOWN_VIA + IP_TEXT_SIZE]; /* private */
};

/* Fills @out for the client of @read. Call it inside a read transaction. The name is valid until
 * that ends, and may point into @out. */
void consumer_name_find(struct reg_reader *rd,
                        const struct demand_read *read,
                        struct consumer_name *out);

#endif
