/* Addresses in the configuration: IP literals, templates (address_template.h), and the machine's
 * own private address. Reads the list of network interfaces. */
#ifndef AGENT_CONFIG_ADDRESS_H_
#define AGENT_CONFIG_ADDRESS_H_

#include <stdbool.h>
#include <stddef.h>

#include "base/err.h"

/* As long as the path of a unix socket, which begins with "/"; addresses in one value. */
enum { ADDRESS_SIZE = 108, ADDRESSES_MAX = 8 };

struct addresses {
    char text[ADDRESSES_MAX][ADDRESS_SIZE];
    size_t n;
};

/* Expand @value, one or several IP literals, "unix:///path" and templates, separated by spaces.
 * None at all is no error. E_INVAL: @e names @key. */
int addresses_expand(struct addresses *out, const char *key, const char *value, struct errmsg *e);

/* True for 0.0.0.0 and ::. */
bool address_is_any(const char *s);
/* Where a program on this machine reaches what listens at @at: the first that is no unix socket,
 * loopback in place of 0.0.0.0 and ::. NULL: there is none. Borrowed. */
const char *address_from_here(const struct addresses *at);

/* The only private IPv4 address of this machine; where it has no IPv4 at all, its only IPv6 address
 * beyond the link. E_NOADDR: none; E_EXISTS: several. */
int address_private(char out[ADDRESS_SIZE], struct errmsg *e);

/* Returns true if address_private() considers addresses of the kind of @text. */
bool address_is_candidate(const char *text);

#endif
