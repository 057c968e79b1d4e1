/* A TCP socket in the probe loop, and the TLS session on it.
 *
 * Belongs to a connection (conn_uv.h) or a watch (watch.h). Probe thread only. Used inside this
 * folder only.
 *
 * Invariant: ready() is never called after hc_socket_close(). */
#ifndef HEALTHCHECK_SOCKET_UV_H_
#define HEALTHCHECK_SOCKET_UV_H_

#include <stdbool.h>
#include <uv.h>

#include "base/tls/tls.h"
#include "healthcheck/probes/loop_uv.h"
#include "healthcheck/probes/resolve_uv.h"

struct hc_socket {
    int fd;
    int connected;   /* errno of connecting; EINPROGRESS while that goes on */
    struct tls *tls; /* NULL: in the clear */
    union hc_addr to;
    struct hc_loop *loop;
    /* One of the events that hc_socket_watch() asked for has come (UV_READABLE, UV_WRITABLE). May
     * close the socket. */
    void (*ready)(void *user, int events);
    void *user;
    /* Private. */
    uv_poll_t poll;
    int events; /* what is waited for */
};

/* Begin to connect; when ready() says UV_WRITABLE, `connected` tells how it went. It can be 0 at
 * once. Returns 0, or a negated errno, and then there is no socket. */
int hc_socket_open(struct hc_socket **out, struct hc_loop *loop, const union hc_addr *to);
/* Call ready() each time one of @events comes, until the next call of this. */
void hc_socket_watch(struct hc_socket *sock, int events);
/* Close and free it. NULL is fine. */
void hc_socket_close(struct hc_socket *sock);

/* Sets the scope of an IPv6 address from @zone, which is an interface name or index. An unknown
 * interface leaves it unset, so that connecting to a link-local address fails. */
void hc_socket_set_zone(union hc_addr *addr, struct slice zone);

#endif
