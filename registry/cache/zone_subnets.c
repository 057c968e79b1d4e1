/* The encoding is a list of zones. Each has its name, a u16 count, and that many subnets of an
 * address and a u8 prefix length. Names are never removed from the copy. */
#include "registry/cache/zone_subnets.h"

#include <pthread.h>

#include "base/err.h"
#include "base/vector.h"

enum { FIRST_ID = 0x8000 }; /* above the IDs of the agent's own subnets */

struct zone_subnets {
    uint8_t host[ZONE_ADDRESS_SIZE];
    pthread_mutex_t lock; /* for the rest */
    VECTOR(struct buf) names;
    struct zone_subnet *subnets;
    size_t n_subnets;
};

void zone_subnets_encode(struct buf *out, const struct zone_map *map)
{
    uint16_t n_names = 0;
    for (size_t i = 0; i < map->n_subnets; i++) {
        n_names = MAX(n_names, map->subnets[i].zone_id);
    }
    for (uint16_t id = 1; id <= n_names; id++) {
        size_t count = 0;
        for (size_t i = 0; i < map->n_subnets; i++) {
            count += map->subnets[i].zone_id == id;
        }
        buf_put_bytes(out, zone_map_name(map, id));
        buf_put_u16(out, (uint16_t)count);
        for (size_t i = 0; i < map->n_subnets; i++) {
            if (map->subnets[i].zone_id == id) {
                buf_add(out, map->subnets[i].address, ZONE_ADDRESS_SIZE);
                buf_put_u8(out, (uint8_t)map->subnets[i].bits);
            }
        }
    }
}

struct zone_subnets *zone_subnets_new(const uint8_t host[ZONE_ADDRESS_SIZE])
{
    struct zone_subnets *copy = calloc(1, sizeof *copy);
    if (copy != NULL) {
        memcpy(copy->host, host, sizeof copy->host);
        (void)pthread_mutex_init(&copy->lock, NULL); /* fails only for bad attributes */
    }
    return copy;
}

void zone_subnets_free(struct zone_subnets *copy)
{
    if (copy == NULL) {
        return;
    }
    for (size_t i = 0; i < copy->names.len; i++) {
        buf_fini(&copy->names.items[i]);
    }
    vector_fini(&copy->names);
    free(copy->subnets);
    (void)pthread_mutex_destroy(&copy->lock); /* no thread is left to use it */
    free(copy);
}

/* Returns the ID of @name, which it adds if necessary, or a negative error. */
static int zone_subnets_intern(struct zone_subnets *copy, struct slice name)
{
    size_t size = name.len;
    for (size_t i = 0; i < copy->names.len; i++) {
        if (slice_eq(buf_slice(&copy->names.items[i]), name)) {
            return FIRST_ID + (int)i;
        }
        size += copy->names.items[i].len;
    }
    if (copy->names.len == ZONE_SUBNETS_NAMES_MAX || size > ZONE_SUBNETS_SIZE_MAX) {
        return E_FULL;
    }
    struct buf text = BUF_INIT;
    buf_add_slice(&text, name);
    if (!buf_ok(&text) || !vector_push(&copy->names, &text)) {
        buf_fini(&text);
        return E_NOMEM;
    }
    return FIRST_ID + (int)copy->names.len - 1;
}

/* Decodes the subnets into @out. Returns their number, or a negative error. */
static int zone_subnets_decode(struct zone_subnets *copy, struct rd in, struct zone_subnet *out)
{
    int count = 0;
    while (rd_ok(&in) && rd_left(&in) > 0) {
        const int id = zone_subnets_intern(copy, rd_bytes(&in));
        if (id < 0) {
            return id;
        }
        for (unsigned left = rd_u16(&in); left > 0; left--) {
            const struct slice address = rd_raw(&in, ZONE_ADDRESS_SIZE);
            struct zone_subnet subnet = {.bits = rd_u8(&in), .zone_id = (uint16_t)id};
            if (!rd_ok(&in) || subnet.bits > ZONE_ADDRESS_BITS) {
                return E_PROTO;
            }
            memcpy(subnet.address, address.p, ZONE_ADDRESS_SIZE);
            out[count++] = subnet;
        }
    }
    return rd_ok(&in) ? count : E_PROTO;
}

int zone_subnets_set(struct zone_subnets *copy, struct slice encoded)
{
    if (encoded.len > ZONE_SUBNETS_SIZE_MAX) {
        return E_FULL;
    }
    struct zone_subnet *subnets = calloc(encoded.len / ZONE_ADDRESS_SIZE + 1, sizeof *subnets);
    if (subnets == NULL) {
        return E_NOMEM;
    }
    pthread_mutex_lock(&copy->lock);
    const int count = zone_subnets_decode(copy, rd_of(encoded), subnets);
    if (count >= 0) {
        zone_map_sort(subnets, (size_t)count);
        free(copy->subnets);
        copy->subnets = subnets;
        copy->n_subnets = (size_t)count;
    } else {
        free(subnets);
    }
    pthread_mutex_unlock(&copy->lock);
    return MIN(count, 0);
}

bool zone_subnets_apply(const struct zone_map *map)
{
    return map->n_subnets > 0 || map->of_servers != NULL;
}

static bool zone_subnets_is_localhost(const uint8_t address[ZONE_ADDRESS_SIZE])
{
    static const uint8_t ipv4[ZONE_ADDRESS_SIZE] = {[10] = 0xff, 0xff, 127, 0, 0, 1};
    static const uint8_t ipv6[ZONE_ADDRESS_SIZE] = {[15] = 1};
    return memcmp(address, ipv4, sizeof ipv4) == 0 || memcmp(address, ipv6, sizeof ipv6) == 0;
}

uint16_t zone_subnets_find(const struct zone_map *map,
                           const uint8_t address[ZONE_ADDRESS_SIZE],
                           unsigned known_bits)
{
    struct zone_subnets *copy = map->of_servers;
    uint16_t id = zone_map_find(map, address, known_bits);
    if (id == ZONE_ID_AGENT && copy != NULL) {
        const uint8_t *caller = zone_subnets_is_localhost(address) ? copy->host : address;
        pthread_mutex_lock(&copy->lock);
        const struct zone_map servers = {.subnets = copy->subnets, .n_subnets = copy->n_subnets};
        id = zone_map_find(&servers, caller, known_bits);
        pthread_mutex_unlock(&copy->lock);
    }
    return id;
}

struct slice zone_subnets_name(const struct zone_map *map, uint16_t id)
{
    if (id < FIRST_ID) {
        return zone_map_name(map, id);
    }
    pthread_mutex_lock(&map->of_servers->lock);
    const struct slice name = buf_slice(&map->of_servers->names.items[id - FIRST_ID]);
    pthread_mutex_unlock(&map->of_servers->lock);
    return name;
}
