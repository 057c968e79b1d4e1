/* Resolves "localhost" on a host without /etc/hosts, such as a minimal container. glibc would send
 * that name to the name servers, which RFC 6761, section 6.3, forbids. */
#ifndef BASE_NET_LOCALHOST_H_
#define BASE_NET_LOCALHOST_H_

#include <strings.h>
#include <unistd.h>

/* Returns the name to pass to getaddrinfo() for @host: "127.0.0.1" if @host is "localhost" and
 * /etc/hosts cannot be read, or else @host itself. Any thread may call it. */
static inline const char *localhost_fallback(const char *host)
{
    return strcasecmp(host, "localhost") == 0 && access("/etc/hosts", R_OK) != 0 ? "127.0.0.1"
                                                                                 : host;
}

#endif
