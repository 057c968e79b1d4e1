/* The addresses of this machine's network interfaces, and the ways to choose among them that
 * address templates have (address_template.h).
 *
 * Reads the system in interfaces_read() only. Filters and orders are those of HashiCorp's library
 * go-sockaddr, which Consul's users know. */
#ifndef AGENT_CONFIG_INTERFACES_H_
#define AGENT_CONFIG_INTERFACES_H_

#include <net/if.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"

__extension__ typedef unsigned __int128 ip_number;

struct interface_address {
    char name[IF_NAMESIZE];
    ip_number ip;      /* as a number of @width bits */
    uint8_t width;     /* 32 or 128 */
    uint8_t bits;      /* of the network */
    bool leads_out;    /* the default route is through this interface */
    bool is_duplicate; /* set only by address_choice_disable_duplicates() */
    unsigned if_flags; /* IFF_UP and so on */
};

enum { INTERFACE_ADDRESSES_MAX = 1024 }; /* those beyond are left out */

struct interface_list {
    struct interface_address items[INTERFACE_ADDRESSES_MAX];
    size_t n;
};

/* All there are. E_IO: the system does not tell. */
int interfaces_read(struct interface_list *out, struct errmsg *e);

/* Parse "10.0.0.0/8" or "10.0.0.1", IPv6 likewise, into ip, width and bits. */
bool interface_parse(struct interface_address *out, const char *text);

/* Returns true if the subnet of @net contains the address of @a. */
bool interface_contains(const struct interface_address *net, const struct interface_address *a);

/* Keep what matches, or what does not, when not @keep. @by: address, name (regular expressions),
 * flags, network, rfc, size, type. E_INVAL: no such selector, or it cannot be @what. */
int interfaces_filter(struct interface_list *l,
                      bool keep,
                      const char *by,
                      const char *what,
                      struct errmsg *e);
/* Order by clauses such as "default,-type,size". E_INVAL. */
int interfaces_sort(struct interface_list *l, const char *clauses, struct errmsg *e);
/* Of neighbours with equal "address" or "name" keep the first. E_INVAL. */
int interfaces_unique(struct interface_list *l, const char *by, struct errmsg *e);
/* Change each address: "address" or "network" by "+1", "mask" to "24". E_INVAL. */
int interfaces_math(struct interface_list *l, const char *what, const char *by, struct errmsg *e);
/* Append @a's "address", "name", "network" and so on to @out. E_INVAL: there is no such attribute.
 */
int interface_attribute(struct buf *out,
                        const struct interface_address *a,
                        const char *name,
                        struct errmsg *e);

#endif
