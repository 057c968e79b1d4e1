/* Places: where an instance or node is found, as far as DNS is concerned. Header for dns/ only.
 *
 * Chooses among plain and tagged addresses, and tells IP addresses from host names. Pure. */
#ifndef DNS_PLACE_H_
#define DNS_PLACE_H_

#include "dns/name.h"

struct dns_place {
    enum { DNS_PLACE_NONE, DNS_PLACE_V4, DNS_PLACE_V6, DNS_PLACE_HOST } kind;
    bool of_node;      /* an IP address that the node's own name leads to */
    bool from_node;    /* an IP address that is the node's, plain or tagged */
    uint8_t ip[16];    /* V4: the first 4 */
    struct slice host; /* as registered */
};

/* The place that address @text says. */
struct dns_place dns_place_of(struct slice text);

/* May a record of @place answer a question of @type? Host names may always, as aliases. */
bool dns_place_fits(const struct dns_place *place, uint16_t type);

/* The places of a node for a question of @type; returns how many. One that is a host name is the
 * only one. An IPv4 address comes before an IPv6 address; both count only where the question is for
 * neither A nor AAAA. */
enum { DNS_PLACES_MAX = 2 };
unsigned dns_places_node(const struct reg_node *node,
                         uint16_t type,
                         struct dns_place out[DNS_PLACES_MAX]);
/* The places of an instance: its own addresses, or else its node's. An own address that is @asked,
 * the dotted name asked for, would be an alias of itself: then they are the node's, too. */
unsigned dns_places_service(const struct reg_service *service,
                            const struct reg_node *node,
                            uint16_t type,
                            struct slice asked,
                            struct dns_place out[DNS_PLACES_MAX]);
/* The address of the other family beside the plain one among @tagged; DNS_PLACE_NONE: none. */
struct dns_place dns_place_tagged(struct reg_list tagged, uint16_t type);

#endif
