/* Plain rules, in the order in which Consul applies them (api/consul.md 5.2). */
#include "dns/place.h"

#include "base/net/host.h"
#include "base/net/ip.h"

struct dns_place dns_place_of(struct slice text)
{
    struct dns_place place = {.kind = DNS_PLACE_NONE};
    struct ip ip;
    if (text.len == 0) {
        return place;
    }
    place.kind = DNS_PLACE_HOST;
    place.host = host_of(text);
    if (ip_parse(place.host, &ip)) {
        ip = ip_unmap(ip);
        place.kind = ip.len == IPV4_LEN ? DNS_PLACE_V4 : DNS_PLACE_V6;
        memcpy(place.ip, ip.bytes, sizeof place.ip);
    }
    return place;
}

bool dns_place_fits(const struct dns_place *place, uint16_t type)
{
    bool both = type == DNS_TYPE_ANY || type == DNS_TYPE_SRV;
    switch (place->kind) {
        case DNS_PLACE_V4:
            return both || type == DNS_TYPE_A;
        case DNS_PLACE_V6:
            return both || type == DNS_TYPE_AAAA;
        case DNS_PLACE_HOST:
            return true;
        case DNS_PLACE_NONE:
            return false;
    }
    return false;
}

/* The address of that name in a map of tagged ones; a service's ends at a NUL, behind it its
 * port. */
static struct slice place_tagged_address(struct reg_list tagged, const char *name)
{
    struct slice v;
    if (!reg_map_get(tagged, name, &v)) {
        return slice_of(NULL, 0);
    }
    const char *nul = v.len == 0 ? NULL : memchr(v.p, '\0', v.len);
    return nul == NULL ? v : slice_of(v.p, (size_t)(nul - v.p));
}

/* The tagged address of the family that @type, A or AAAA, asks for; without one, the plain one. */
static struct slice address_choose(struct slice plain, struct reg_list tagged, uint16_t type)
{
    struct slice v = place_tagged_address(tagged, type == DNS_TYPE_A ? "lan_ipv4" : "lan_ipv6");
    return v.len != 0 ? v : plain;
}

struct dns_place dns_place_tagged(struct reg_list tagged, uint16_t type)
{
    struct dns_place place = dns_place_of(address_choose(slice_of(NULL, 0), tagged, type));
    if (place.kind == DNS_PLACE_HOST || !dns_place_fits(&place, type)) {
        place.kind = DNS_PLACE_NONE;
    }
    return place;
}

/* @type: A or AAAA. */
static struct dns_place place_node(const struct reg_node *node, uint16_t type)
{
    struct slice chosen = address_choose(node->address, node->tagged, type);
    struct dns_place place = dns_place_of(chosen);
    place.from_node = place.kind != DNS_PLACE_HOST;
    place.of_node = place.from_node && slice_eq(chosen, node->address);
    return place;
}

/* @type: A or AAAA. */
static struct dns_place place_service(const struct reg_service *service,
                                      const struct reg_node *node,
                                      uint16_t type,
                                      struct slice asked)
{
    struct slice own = host_of(address_choose(service->address, service->tagged, type));
    if (own.len == 0) {
        return place_node(node, type);
    }
    struct dns_place place = dns_place_of(own);
    if (place.kind == DNS_PLACE_HOST) {
        if (own.p[own.len - 1] == '.') {
            own.len--;
        }
        struct dns_place of_node = place_node(node, type);
        if (slice_ieq(own, asked) && of_node.kind != DNS_PLACE_HOST) {
            return of_node;
        }
    }
    return place;
}

/* Join what a question for A and one for AAAA would find. */
static unsigned places_join(struct dns_place v4, struct dns_place v6, struct dns_place *out)
{
    out[0] = v4;
    out[1] = v6;
    return v4.kind == DNS_PLACE_V4 && v6.kind == DNS_PLACE_V6 ? 2 : 1;
}

unsigned dns_places_node(const struct reg_node *node,
                         uint16_t type,
                         struct dns_place out[DNS_PLACES_MAX])
{
    if (type == DNS_TYPE_A || type == DNS_TYPE_AAAA) {
        out[0] = place_node(node, type);
        return 1;
    }
    return places_join(place_node(node, DNS_TYPE_A), place_node(node, DNS_TYPE_AAAA), out);
}

unsigned dns_places_service(const struct reg_service *service,
                            const struct reg_node *node,
                            uint16_t type,
                            struct slice asked,
                            struct dns_place out[DNS_PLACES_MAX])
{
    if (type == DNS_TYPE_A || type == DNS_TYPE_AAAA) {
        out[0] = place_service(service, node, type, asked);
        return 1;
    }
    return places_join(place_service(service, node, DNS_TYPE_A, asked),
                       place_service(service, node, DNS_TYPE_AAAA, asked), out);
}
