/* A client agent's copy of the servers' zone_subnets, and the lookup of a caller's zone.
 *
 * A zone keeps its ID when the copy is replaced, so cached responses stay valid. The copy is not
 * saved. Any thread may call these functions. */
#ifndef REGISTRY_CACHE_ZONE_SUBNETS_H_
#define REGISTRY_CACHE_ZONE_SUBNETS_H_

#include "base/buf.h"
#include "registry/zones/zone_map.h"

enum {
    ZONE_SUBNETS_SIZE_MAX = 96 * 1024, /* bytes of the encoding */
    ZONE_SUBNETS_NAMES_MAX = 4096      /* distinct zones that an agent receives while it runs */
};

/* Appends the subnets of @map. */
void zone_subnets_encode(struct buf *out, const struct zone_map *map);

/* Returns an empty copy for the agent with the address @host, or NULL without memory. */
struct zone_subnets *zone_subnets_new(const uint8_t host[ZONE_ADDRESS_SIZE]);
void zone_subnets_free(struct zone_subnets *copy);
/* Replaces the subnets by the untrusted @encoded ones. Returns 0, or keeps the previous subnets and
 * returns E_PROTO, E_FULL or E_NOMEM. */
int zone_subnets_set(struct zone_subnets *copy, struct slice encoded);

/* Returns true if the zone of a caller can depend on its address. */
bool zone_subnets_apply(const struct zone_map *map);
/* Like zone_map_find(), followed by the servers' subnets on a client agent. For those, 127.0.0.1
 * and ::1 stand for the agent's address. */
uint16_t zone_subnets_find(const struct zone_map *map,
                           const uint8_t address[ZONE_ADDRESS_SIZE],
                           unsigned known_bits);
/* Like zone_map_name(), for a result of zone_subnets_find(). The name lives as long as the copy. */
struct slice zone_subnets_name(const struct zone_map *map, uint16_t id);

#endif
