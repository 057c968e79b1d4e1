/* The zones of callers that do not name one: a map of subnets, and the zone of this agent.
 *
 * Each distinct zone has a small ID, which caches use in their keys. A map borrows its arrays and
 * does not change after zone_map_sort(), so any thread can read it. Pure. */
#ifndef REGISTRY_ZONES_ZONE_MAP_H_
#define REGISTRY_ZONES_ZONE_MAP_H_

#include <stdint.h>

#include "base/slice.h"

enum {
    ZONE_ADDRESS_SIZE = 16, /* an IPv6 address; IPv4 addresses are in ::ffff:0:0/96 */
    ZONE_ADDRESS_BITS = 128,
    ZONE_IPV4_OFFSET_BITS = 96,
    ZONE_ID_AGENT = 0, /* the ID for callers that are in no subnet */
};

struct zone_subnet {
    uint8_t address[ZONE_ADDRESS_SIZE];
    unsigned bits;
    uint16_t zone_id;
    size_t same_length; /* set by zone_map_sort(): the entries from here on with the same @bits */
};

/* A map of zeros is valid: no caller has a zone. */
struct zone_map {
    struct slice agent_zone;
    const struct slice *names; /* names[id - 1] is a zone of the subnets, and can be empty */
    const struct zone_subnet *subnets;
    size_t n_subnets;
    struct zone_subnets *of_servers; /* on a client agent: registry/cache/zone_subnets.h */
};

/* Clears the bits of @address that follow the first @bits. */
void zone_map_mask(uint8_t address[ZONE_ADDRESS_SIZE], unsigned bits);
/* Prepares @subnets, whose addresses are masked and distinct, for zone_map_find(). */
void zone_map_sort(struct zone_subnet *subnets, size_t count);
/* Returns the zone ID of the longest subnet that contains the first @known_bits of @address, or
 * ZONE_ID_AGENT. An IPv4 address matches only IPv4 subnets. */
uint16_t zone_map_find(const struct zone_map *map,
                       const uint8_t address[ZONE_ADDRESS_SIZE],
                       unsigned known_bits);
/* Returns the zone with this ID. It is empty for callers without a zone. */
struct slice zone_map_name(const struct zone_map *map, uint16_t id);

#endif
