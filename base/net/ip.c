/* The C library parses and formats the text. Socket addresses are copied with memcpy(), because
 * callers store them in different types. */
#include "base/net/ip.h"

#include <arpa/inet.h>
#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <unistd.h>

static const uint8_t mapped_prefix[IPV6_LEN - IPV4_LEN] = {[10] = 0xff, [11] = 0xff};

#define PORT_OFFSET offsetof(struct sockaddr_in, sin_port)
static_assert(PORT_OFFSET == offsetof(struct sockaddr_in6, sin6_port), "both families share it");

bool ip_parse(struct slice text, struct ip *out)
{
    char copy[IP_TEXT_SIZE];
    *out = (struct ip){.len = 0};
    if (text.len == 0 || text.len >= sizeof copy || memchr(text.p, '\0', text.len) != NULL) {
        return false;
    }
    memcpy(copy, text.p, text.len);
    copy[text.len] = '\0';
    if (inet_pton(AF_INET, copy, out->bytes) == 1) {
        out->len = IPV4_LEN;
    } else if (inet_pton(AF_INET6, copy, out->bytes) == 1) {
        out->len = IPV6_LEN;
    }
    return out->len != 0;
}

int ip_version(struct slice text)
{
    struct ip ip;
    if (!ip_parse(text, &ip)) {
        return 0;
    }
    return ip.len == IPV4_LEN ? 4 : 6;
}

char *ip_format(struct ip ip, char text[IP_TEXT_SIZE])
{
    const int family = ip.len == IPV4_LEN ? AF_INET : AF_INET6;
    if (ip.len == 0 || inet_ntop(family, ip.bytes, text, IP_TEXT_SIZE) == NULL) {
        text[0] = '\0';
    }
    return text;
}

struct ip ip_from_bytes(const void *bytes, size_t len)
{
    assert(len == IPV4_LEN || len == IPV6_LEN);
    struct ip ip = {.len = (uint8_t)len};
    memcpy(ip.bytes, bytes, len);
    return ip;
}

struct ip ip_map(struct ip ip)
{
    if (ip.len == IPV4_LEN) {
        memcpy(ip.bytes + sizeof mapped_prefix, ip.bytes, IPV4_LEN);
        memcpy(ip.bytes, mapped_prefix, sizeof mapped_prefix);
        ip.len = IPV6_LEN;
    }
    return ip;
}

struct ip ip_unmap(struct ip ip)
{
    if (ip.len == IPV6_LEN && memcmp(ip.bytes, mapped_prefix, sizeof mapped_prefix) == 0) {
        memcpy(ip.bytes, ip.bytes + sizeof mapped_prefix, IPV4_LEN);
        ip.len = IPV4_LEN;
    }
    return ip;
}

bool ip_is_loopback(struct ip ip)
{
    return ip.len == IPV4_LEN ? ip.bytes[0] == IN_LOOPBACKNET
                              : ip_equal(ip, ip_from_bytes(&in6addr_loopback, IPV6_LEN));
}

bool ip_is_unspecified(struct ip ip)
{
    return ip.len != 0 && memcmp(ip.bytes, &in6addr_any, ip.len) == 0;
}

bool ip_is_link_local(struct ip ip)
{
    return ip.len == IPV6_LEN && ip.bytes[0] == 0xfe && (ip.bytes[1] & 0xc0) == 0x80;
}

bool ip_equal(struct ip a, struct ip b)
{
    return a.len == b.len && memcmp(a.bytes, b.bytes, a.len) == 0;
}

bool ip_prefix_equal(const uint8_t *a, const uint8_t *b, size_t bits)
{
    const size_t whole = bits / 8;
    return memcmp(a, b, whole) == 0 &&
           (bits % 8 == 0 || (a[whole] ^ b[whole]) >> (8 - (bits % 8)) == 0);
}

struct slice host_port_split(struct slice text, struct slice *rest)
{
    const bool has_bracket = slice_starts(text, SLICE_LIT("["));
    const char *end = text.len == 0 ? NULL : memchr(text.p, has_bracket ? ']' : ':', text.len);
    if (end == NULL || (!has_bracket && end != memrchr(text.p, ':', text.len))) {
        *rest = slice_of(NULL, 0);
        return text;
    }
    const size_t len = (size_t)(end - text.p);
    *rest = slice_from(text, has_bracket ? len + 1 : len);
    return has_bracket ? slice_of(text.p + 1, len - 1) : slice_of(text.p, len);
}

void sockaddr_set(void *sockaddr, struct ip ip, uint16_t port)
{
    if (ip.len == IPV4_LEN) {
        struct sockaddr_in v4 = {.sin_family = AF_INET, .sin_port = htons(port)};
        memcpy(&v4.sin_addr, ip.bytes, IPV4_LEN);
        memcpy(sockaddr, &v4, sizeof v4);
    } else {
        struct sockaddr_in6 v6 = {.sin6_family = AF_INET6, .sin6_port = htons(port)};
        memcpy(&v6.sin6_addr, ip.bytes, IPV6_LEN);
        memcpy(sockaddr, &v6, sizeof v6);
    }
}

bool sockaddr_parse(struct slice host, uint16_t port, void *sockaddr)
{
    struct ip ip;
    if (!ip_parse(host, &ip)) {
        return false;
    }
    sockaddr_set(sockaddr, ip, port);
    return true;
}

void sockaddr_format(const void *sockaddr, char text[SOCKADDR_TEXT_SIZE])
{
    const struct ip ip = sockaddr_ip(sockaddr);
    char host[IP_TEXT_SIZE];
    (void)snprintf(text, SOCKADDR_TEXT_SIZE, ip.len == IPV6_LEN ? "[%s]:%u" : "%s:%u",
                   ip_format(ip, host), (unsigned)sockaddr_port(sockaddr)); /* it fits */
}

static sa_family_t sockaddr_family(const void *sockaddr)
{
    sa_family_t family;
    memcpy(&family, (const char *)sockaddr + offsetof(struct sockaddr, sa_family), sizeof family);
    return family;
}

struct ip sockaddr_ip(const void *sockaddr)
{
    const char *bytes = sockaddr;
    switch (sockaddr_family(sockaddr)) {
        case AF_INET:
            return ip_from_bytes(bytes + offsetof(struct sockaddr_in, sin_addr), IPV4_LEN);
        case AF_INET6:
            return ip_from_bytes(bytes + offsetof(struct sockaddr_in6, sin6_addr), IPV6_LEN);
        default:
            return (struct ip){.len = 0};
    }
}

uint16_t sockaddr_port(const void *sockaddr)
{
    in_port_t port;
    memcpy(&port, (const char *)sockaddr + PORT_OFFSET, sizeof port);
    return ntohs(port);
}

void sockaddr_set_port(void *sockaddr, uint16_t port)
{
    const in_port_t network_order = htons(port);
    memcpy((char *)sockaddr + PORT_OFFSET, &network_order, sizeof network_order);
}

socklen_t sockaddr_size(const void *sockaddr)
{
    return sockaddr_family(sockaddr) == AF_INET ? sizeof(struct sockaddr_in)
                                                : sizeof(struct sockaddr_in6);
}

uint16_t socket_local_port(int fd)
{
    struct sockaddr_storage address;
    socklen_t size = sizeof address;
    return getsockname(fd, (struct sockaddr *)&address, &size) == 0 ? sockaddr_port(&address) : 0;
}

bool ip_is_own(struct ip ip, bool if_unknown)
{
    struct sockaddr_storage address;
    sockaddr_set(&address, ip, 0);
    const socklen_t size = sockaddr_size(&address);
    const int fd = socket(address.ss_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return if_unknown;
    }
    /* With ip_nonlocal_bind, any address can be bound, but no route starts at a foreign one. */
    const bool is_own =
        bind(fd, (struct sockaddr *)&address, size) != 0
            ? errno != EADDRNOTAVAIL && if_unknown
            : connect(fd, (struct sockaddr *)&address, size) == 0 || errno != ENETUNREACH;
    (void)close(fd); /* nothing was sent */
    return is_own;
}
