/* Bound sockets: the UDP and the TCP one of a DNS address. Header for dns/ only.
 *
 * All serving loops bind the same address (SO_REUSEPORT); the kernel spreads packets and
 * connections among them. */
#ifndef DNS_BIND_UV_H_
#define DNS_BIND_UV_H_

#include <netinet/in.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"

struct dns_sockets {
    int udp;
    int tcp; /* not yet listening */
    int tls; /* likewise, on its own port; -1: none */
    uint16_t port;
    bool wildcard; /* bound to no address in particular: UDP asks for IP_PKTINFO */
    sa_family_t family;
};

/* Open both, non-blocking, on the same port; @port 0 lets the kernel choose. On success the caller
 * closes them. E_INVAL: @address is no IP literal; E_ADDRINUSE, E_DENIED, E_IO. If @udp_fd is not
 * 0, it is a UDP socket with that address, and a duplicate of it is used. */
int dns_sockets_open(struct dns_sockets *sockets,
                     const char *address,
                     uint16_t port,
                     int udp_fd,
                     struct errmsg *e);

/* Opens only the UDP socket; the same errors. */
int dns_sockets_open_udp(struct dns_sockets *sockets,
                         const char *address,
                         uint16_t port,
                         struct errmsg *e);

/* ... and the one for DNS over TLS; the same errors. */
int dns_sockets_open_tls(struct dns_sockets *sockets,
                         const char *address,
                         uint16_t port,
                         struct errmsg *e);

/* Would a question sent to @address arrive at these very sockets? */
bool dns_sockets_are(const struct dns_sockets *sockets, const struct sockaddr_storage *address);
/* Would it arrive at sockets that are opened with this address, as text, and port? */
bool dns_would_bind(const char *text, uint16_t port, const struct sockaddr_storage *address);

#endif
