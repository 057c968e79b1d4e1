/* The suffix is a line feed, which no request target contains, and the two bytes of the zone ID. */
#include "api/http/read/read_zone.h"

#include "api/http/read/cache.h"
#include "api/http/request/tunnel_origin.h"
#include "registry/cache/zone_subnets.h"

enum { SUFFIX_MARK = '\n', SUFFIX_SIZE = 1 + sizeof(uint16_t) };

static uint16_t read_zone_id(struct request *r)
{
    const struct zone_map *map = &r->pub.server->zones;
    if (!r->zone.known && zone_subnets_apply(map)) {
        unsigned char address[ACCESS_ADDRESS];
        if (access_address_parse(api_client(&r->pub), address)) {
            r->zone.id = zone_subnets_find(map, address, ZONE_ADDRESS_BITS);
        }
        r->zone.known = true;
    }
    return r->zone.id;
}

struct slice api_caller_zone(struct api_req *r)
{
    struct request *request = request_of(r);
    struct slice zone;
    if (api_param(r, "zone", &zone)) {
        return zone;
    }
    request->zone.used = true;
    if (request->loop->opts.tunnels) {
        return request->zone.forwarded;
    }
    return zone_subnets_name(&r->server->zones, read_zone_id(request));
}

void read_zone_add_suffix(struct request *r, struct buf *key)
{
    if (r->loop->opts.tunnels) {
        tunnel_origin_add_suffix(r, key);
        return;
    }
    if (zone_subnets_apply(&r->pub.server->zones) && (r->pub.endpoint->flags & API_BY_ZONE) != 0 &&
        !api_flag(&r->pub, "zone")) {
        const uint16_t id = read_zone_id(r);
        buf_add_char(key, SUFFIX_MARK);
        buf_add(key, &id, sizeof id);
    }
}

static struct slice read_zone_strip(const struct api_loop *a, struct slice key)
{
    if (a->opts.tunnels) {
        return tunnel_origin_strip(key);
    }
    const bool has_suffix = key.len > SUFFIX_SIZE && key.p[key.len - SUFFIX_SIZE] == SUFFIX_MARK;
    return has_suffix ? slice_of(key.p, key.len - SUFFIX_SIZE) : key;
}

struct slice read_zone_restore(struct request *r, struct slice key)
{
    const struct slice stripped = read_zone_strip(r->loop, key);
    if (r->loop->opts.tunnels) {
        tunnel_origin_restore(r, key);
    } else if (stripped.len < key.len) {
        memcpy(&r->zone.id, key.p + stripped.len + 1, sizeof r->zone.id);
        r->zone.known = true;
    }
    return stripped;
}

struct slice read_zone_cache_key(const struct request *r, struct slice key)
{
    return r->zone.used ? key : read_zone_strip(r->loop, key);
}

struct answer *read_zone_find_cached(struct api_loop *a, struct slice key)
{
    const struct slice stripped = read_zone_strip(a, key);
    struct answer *answer = cache_find(a->cache, stripped);
    return answer == NULL && stripped.len < key.len ? cache_find(a->cache, key) : answer;
}
