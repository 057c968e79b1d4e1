/* IP addresses, and the socket addresses that contain them. Pure, except for socket_local_port().
 *
 * An IPv4-mapped address, such as ::ffff:10.0.0.1, is an IPv6 address until ip_unmap() converts it.
 * A `sockaddr` parameter points to a socket address of any type. As an output, it must have room
 * for a `struct sockaddr_in6`. */
#ifndef BASE_NET_IP_H_
#define BASE_NET_IP_H_

#include <netinet/in.h>
#include <stdint.h>

#include "base/slice.h"

enum { IPV4_LEN = 4, IPV6_LEN = 16, IP_TEXT_SIZE = INET6_ADDRSTRLEN, SOCKADDR_TEXT_SIZE = 64 };

struct ip {
    uint8_t bytes[IPV6_LEN]; /* in network order */
    uint8_t len;             /* IPV4_LEN, IPV6_LEN, or 0 for no address */
};

/* Parse an address without brackets, port or zone. On failure, @out has the length 0. */
bool ip_parse(struct slice text, struct ip *out);
/* Return 4 or 6 if ip_parse() accepts @text, or else 0. */
int ip_version(struct slice text);
/* Write the standard form of @ip, which is empty for no address. Returns @text. */
char *ip_format(struct ip ip, char text[IP_TEXT_SIZE]);
struct ip ip_from_bytes(const void *bytes, size_t len);
/* Convert an IPv4 address to its mapped form, or back. Other addresses stay unchanged. */
struct ip ip_map(struct ip ip);
struct ip ip_unmap(struct ip ip);

bool ip_is_loopback(struct ip ip);
/* Return true for 0.0.0.0 and ::. */
bool ip_is_unspecified(struct ip ip);
/* Return true for an address in fe80::/10. */
bool ip_is_link_local(struct ip ip);
bool ip_equal(struct ip a, struct ip b);
/* Return true if the first @bits bits of @a and @b are equal. */
bool ip_prefix_equal(const uint8_t *a, const uint8_t *b, size_t bits);

/* Return the host of "HOST", "HOST:PORT", "[HOST]" or "[HOST]:PORT", and store the text after it in
 * @rest. Text with several colons and no brackets is a host. The caller validates both parts. */
struct slice host_port_split(struct slice text, struct slice *rest);

/* Store @ip, which must be an address, and @port. */
void sockaddr_set(void *sockaddr, struct ip ip, uint16_t port);
/* Store the address @host and @port. Returns false if ip_parse() rejects @host. */
bool sockaddr_parse(struct slice host, uint16_t port, void *sockaddr);
/* Write "10.0.0.1:80" or "[::1]:80". */
void sockaddr_format(const void *sockaddr, char text[SOCKADDR_TEXT_SIZE]);
/* Return the IP address, which has the length 0 for another address family. */
struct ip sockaddr_ip(const void *sockaddr);
uint16_t sockaddr_port(const void *sockaddr);
void sockaddr_set_port(void *sockaddr, uint16_t port);
socklen_t sockaddr_size(const void *sockaddr);
/* Return the port to which the socket @fd is bound, or 0 after an error. */
uint16_t socket_local_port(int fd);

/* Returns true if this host has the address @ip, and @if_unknown if the kernel does not tell. */
bool ip_is_own(struct ip ip, bool if_unknown);

#endif
