/* With port 0 the kernel chooses for UDP, and TCP takes the same; if that one is taken there, both
 * are tried anew. */
#include "dns/bind_uv.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/net/ip.h"
#include "base/net/keepalive.h"
#include "dns/recursors.h"

enum {
    PORT_TRIES = 16,
    UDP_BUFFER_SIZE = 1024 * 1024 /* what the kernel may hold for a loop that is busy; bytes */
};

static int where_parse(struct sockaddr_storage *where,
                       const char *address,
                       uint16_t port,
                       struct errmsg *e)
{
    return sockaddr_parse(slice_str(address), port, where)
               ? 0
               : err_set(e, E_INVAL, "dns: \"%s\" is not an IP address", address);
}

static int option_set(int fd, int level, int name, int value)
{
    return setsockopt(fd, level, name, &value, sizeof(value));
}

/* A bound socket, or -1 and errno. */
static int socket_open(const struct sockaddr_storage *where, int type, bool wildcard)
{
    int fd = socket(where->ss_family, type | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return -1;
    }
    bool v6 = where->ss_family == AF_INET6;
    bool ok = option_set(fd, SOL_SOCKET, SO_REUSEPORT, 1) == 0;
    ok = ok && (type == SOCK_DGRAM || option_set(fd, SOL_SOCKET, SO_REUSEADDR, 1) == 0);
    ok = ok && (!v6 || option_set(fd, IPPROTO_IPV6, IPV6_V6ONLY, wildcard ? 0 : 1) == 0);
    if (ok && type == SOCK_DGRAM && wildcard) {
        ok = v6 ? option_set(fd, IPPROTO_IPV6, IPV6_RECVPKTINFO, 1) == 0
                : option_set(fd, IPPROTO_IP, IP_PKTINFO, 1) == 0;
    }
    if (ok && type == SOCK_DGRAM) {
        /* Wishes: with the kernel's own sizes it works, too. */
        (void)option_set(fd, SOL_SOCKET, SO_RCVBUF, UDP_BUFFER_SIZE);
        (void)option_set(fd, SOL_SOCKET, SO_SNDBUF, UDP_BUFFER_SIZE);
        (void)option_set(fd, SOL_SOCKET, SO_TIMESTAMPNS, 1); /* without it nothing is shed */
    }
    if (type == SOCK_STREAM) {
        keepalive_set(fd);
    }
    if (!ok || bind(fd, (const struct sockaddr *)where, sockaddr_size(where)) != 0) {
        int kept = errno;
        (void)close(fd); /* nothing was sent through it */
        errno = kept;
        return -1;
    }
    return fd;
}

/* One try; 0 or a negative errno. */
static int pair_open(struct dns_sockets *sockets,
                     const char *address,
                     uint16_t port,
                     int udp_fd,
                     struct errmsg *e)
{
    struct sockaddr_storage where;
    if (where_parse(&where, address, port, e) != 0) {
        return -EINVAL;
    }
    sockets->family = where.ss_family;
    sockets->wildcard = ip_is_unspecified(sockaddr_ip(&where));
    sockets->udp = udp_fd != 0 ? fcntl(udp_fd, F_DUPFD_CLOEXEC, 0)
                               : socket_open(&where, SOCK_DGRAM, sockets->wildcard);
    if (sockets->udp < 0) {
        return -errno;
    }
    sockets->port = socket_local_port(sockets->udp);
    sockaddr_set_port(&where, sockets->port);
    sockets->tcp = socket_open(&where, SOCK_STREAM, sockets->wildcard);
    if (sockets->tcp < 0) {
        int kept = errno;
        (void)close(sockets->udp); /* nothing was sent through it */
        return -kept;
    }
    return 0;
}

int dns_sockets_open(struct dns_sockets *sockets,
                     const char *address,
                     uint16_t port,
                     int udp_fd,
                     struct errmsg *e)
{
    struct sockaddr_storage where;
    int rc = where_parse(&where, address, port, e);
    sockets->tls = -1;
    if (rc != 0) {
        return rc;
    }
    for (int i = 0; i < (port == 0 ? PORT_TRIES : 1); i++) {
        rc = pair_open(sockets, address, port, udp_fd, e);
        if (rc != -EADDRINUSE) {
            break;
        }
    }
    if (rc != 0) {
        int code = err_from_errno(-rc);
        return err_set(e, code, "dns: cannot bind %s port %u: %s", address, (unsigned)port,
                       strerror(-rc));
    }
    return 0;
}

int dns_sockets_open_udp(struct dns_sockets *sockets,
                         const char *address,
                         uint16_t port,
                         struct errmsg *e)
{
    struct sockaddr_storage where;
    const int rc = where_parse(&where, address, port, e);
    if (rc != 0) {
        return rc;
    }
    *sockets = (struct dns_sockets){.tcp = -1, .tls = -1, .port = port, .family = where.ss_family};
    sockets->wildcard = ip_is_unspecified(sockaddr_ip(&where));
    sockets->udp = socket_open(&where, SOCK_DGRAM, sockets->wildcard);
    return sockets->udp >= 0 ? 0
                             : err_set(e, err_from_errno(errno), "dns: cannot bind %s port %u: %s",
                                       address, (unsigned)port, strerror(errno));
}

int dns_sockets_open_tls(struct dns_sockets *sockets,
                         const char *address,
                         uint16_t port,
                         struct errmsg *e)
{
    struct sockaddr_storage where;
    int rc = where_parse(&where, address, port, e);
    if (rc != 0) {
        return rc;
    }
    sockets->tls = socket_open(&where, SOCK_STREAM, ip_is_unspecified(sockaddr_ip(&where)));
    return sockets->tls >= 0 ? 0
                             : err_set(e, err_from_errno(errno), "dns: cannot bind %s port %u: %s",
                                       address, (unsigned)port, strerror(errno));
}

/* The kernel lets us bind to our own addresses only. */
static bool address_is_local(const struct sockaddr_storage *address)
{
    struct sockaddr_storage probe = *address;
    sockaddr_set_port(&probe, 0);
    int fd = socket(address->ss_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    bool local = fd >= 0 && bind(fd, (const struct sockaddr *)&probe, sockaddr_size(&probe)) == 0;
    if (fd >= 0) {
        (void)close(fd); /* never used */
    }
    return local;
}

bool dns_sockets_are(const struct dns_sockets *sockets, const struct sockaddr_storage *address)
{
    struct sockaddr_storage bound;
    socklen_t len = sizeof(bound);
    if (sockaddr_port(address) != sockets->port ||
        getsockname(sockets->udp, (struct sockaddr *)&bound, &len)) {
        return false;
    }
    return sockets->wildcard ? address_is_local(address) : dns_sockaddr_same_host(address, &bound);
}

bool dns_would_bind(const char *text, uint16_t port, const struct sockaddr_storage *address)
{
    struct sockaddr_storage where;
    if (sockaddr_port(address) != port || !sockaddr_parse(slice_str(text), port, &where)) {
        return false;
    }
    return ip_is_unspecified(sockaddr_ip(&where)) ? address_is_local(address)
                                                  : dns_sockaddr_same_host(address, &where);
}
