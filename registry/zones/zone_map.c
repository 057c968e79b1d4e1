/* Subnets are sorted by prefix length, longest first, and then by address. A lookup is one binary
 * search for each prefix length that the map uses. */
#include "registry/zones/zone_map.h"

#include <stdlib.h>

void zone_map_mask(uint8_t address[ZONE_ADDRESS_SIZE], unsigned bits)
{
    for (unsigned i = bits / 8; i < ZONE_ADDRESS_SIZE; i++) {
        const unsigned kept = i == bits / 8 ? bits % 8 : 0;
        address[i] &= (uint8_t)(0xff00U >> kept);
    }
}

static int zone_subnet_order(const void *a, const void *b)
{
    const struct zone_subnet *x = a;
    const struct zone_subnet *y = b;
    if (x->bits != y->bits) {
        return x->bits > y->bits ? -1 : 1;
    }
    return memcmp(x->address, y->address, ZONE_ADDRESS_SIZE);
}

void zone_map_sort(struct zone_subnet *subnets, size_t count)
{
    if (count == 0) {
        return;
    }
    qsort(subnets, count, sizeof *subnets, zone_subnet_order);
    unsigned bits = 0;
    size_t run = 0;
    for (size_t i = count; i-- > 0;) {
        run = subnets[i].bits == bits ? run + 1 : 1;
        bits = subnets[i].bits;
        subnets[i].same_length = run;
    }
}

uint16_t zone_map_find(const struct zone_map *map,
                       const uint8_t address[ZONE_ADDRESS_SIZE],
                       unsigned known_bits)
{
    static const uint8_t ipv4_prefix[ZONE_IPV4_OFFSET_BITS / 8] = {[10] = 0xff, [11] = 0xff};
    const bool is_ipv4 = memcmp(address, ipv4_prefix, sizeof ipv4_prefix) == 0;
    struct zone_subnet key;
    memcpy(key.address, address, ZONE_ADDRESS_SIZE);
    for (size_t i = 0; i < map->n_subnets; i += map->subnets[i].same_length) {
        const struct zone_subnet *first = &map->subnets[i];
        if (first->bits > known_bits || (is_ipv4 && first->bits < ZONE_IPV4_OFFSET_BITS)) {
            continue;
        }
        key.bits = first->bits;
        zone_map_mask(key.address, key.bits);
        const struct zone_subnet *found =
            bsearch(&key, first, first->same_length, sizeof key, zone_subnet_order);
        if (found != NULL) {
            return found->zone_id;
        }
    }
    return ZONE_ID_AGENT;
}

struct slice zone_map_name(const struct zone_map *map, uint16_t id)
{
    return id == ZONE_ID_AGENT ? map->agent_zone : map->names[id - 1];
}
