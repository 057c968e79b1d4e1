/* A connection of the HTTP client: blocking, with time limits, encrypted where that is asked for.
 *
 * Owns its socket and session. One thread. */
#ifndef BASE_HTTP_SOCKET_H_
#define BASE_HTTP_SOCKET_H_

#include "base/net/url.h"
#include "base/tls/tls_pipe.h"

enum { HTTP_IP_SIZE = 64 };

struct http_target {
    const struct url *proxy; /* over http; NULL: there is none between */
    const char *host;        /* name or address; the path of a unix socket begins with a slash */
    const char *port;
    struct tls_identity *tls; /* NULL: in the clear */
    const char *tls_name;     /* whose certificate it must be; NULL or "": the host's */
    int progress_s;           /* without a byte; 0: for ever */
    int connect_s;            /* for each IP address; 0: 10 s, or a shorter progress_s */
    bool detects_drop;        /* the deadline of tcp_progress.h applies too */
    uint64_t deadline_ms;     /* monotonic; waiting then fails with E_TIMEOUT; 0: none */
    /* The IP address to try first, if the host still has it. If it is silent, no other is tried.
     * May be NULL. */
    const char *ip;
    int idle_ms; /* 0: 1000 */
    /* Called after each `idle_ms` without progress, which began at @since_ms. An error ends the
     * operation. May be NULL. */
    int (*on_idle)(void *arg, uint64_t since_ms, struct errmsg *e);
    void *arg;
    /* Waiting fails as soon as this other connection can continue. May be NULL. */
    const struct http_socket *yield_to;
};

struct http_socket {
    int fd;
    struct tls_pipe pipe;  /* to send and receive by */
    char ip[HTTP_IP_SIZE]; /* of the peer; empty for a proxy or a unix socket */
    bool silent;           /* it failed with a timeout, or because the host is unreachable */
    bool is_dropped;       /* it failed because the connection itself made no progress */
    /* private */
    struct http_target target;
    short events; /* for which it waits */
};

/* Writes up to @max IP addresses of @host to @ips, and returns their number. It uses only the
 * preferred address family, so that a dual-stack server appears once. */
unsigned http_socket_resolve(const char *host, char (*ips)[HTTP_IP_SIZE], unsigned max);

/* Append Proxy-Authorization, if @proxy names a user. */
void http_add_proxy_user(struct buf *out, const struct url *proxy);

/* Connect, within 10 s or a shorter progress_s for each address, and shake hands. E_CONN, E_DENIED,
 * E_PROTO, E_NOMEM: @e reads like Go's client ("dial tcp ...: connect: connection refused");
 * nothing is open then. */
int http_socket_open(struct http_socket *s, const struct http_target *to, struct errmsg *e);
void http_socket_close(struct http_socket *s);

#endif
