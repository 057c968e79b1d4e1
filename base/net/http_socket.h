/* A connection of the HTTP client: blocking, with time limits, encrypted where that is asked for.
 *
 * Owns its socket and session. One thread. */
#ifndef BASE_HTTP_SOCKET_H_
#define BASE_HTTP_SOCKET_H_

#include "base/net/url.h"
#include "base/tls/tls_pipe.h"

struct http_socket {
    int fd;
    struct tls_pipe pipe; /* to send and receive by */
    /* Called when nothing has come for a second; NULL: the time limit counts. */
    void (*idle)(void *arg);
    void *idle_arg;
};

struct http_target {
    const struct url *proxy; /* over http; NULL: there is none between */
    const char *host;        /* name or address; the path of a unix socket begins with a slash */
    const char *port;
    struct tls_identity *tls; /* NULL: in the clear */
    const char *tls_name;     /* whose certificate it must be; NULL or "": the host's */
    int progress_s;           /* without a byte; 0: for ever */
};

/* Append Proxy-Authorization, if @proxy names a user. */
void http_add_proxy_user(struct buf *out, const struct url *proxy);

/* Connect, within 10 s or a shorter progress_s for each address, and shake hands. E_CONN, E_DENIED,
 * E_PROTO, E_NOMEM: @e reads like Go's client ("dial tcp ...: connect: connection refused");
 * nothing is open then. */
int http_socket_open(struct http_socket *s, const struct http_target *to, struct errmsg *e);
void http_socket_close(struct http_socket *s);

#endif
