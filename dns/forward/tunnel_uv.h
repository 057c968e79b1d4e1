/* A client agent's end of a DNS tunnel: messages behind a length of two bytes, as in DNS over TCP.
 *
 * It keeps no timer, because the server closes an idle tunnel. One thread uses it. */
#ifndef DNS_FORWARD_TUNNEL_UV_H_
#define DNS_FORWARD_TUNNEL_UV_H_

#include <uv.h>

#include "base/tls/tls.h"

struct dns_tunnel;

/* Each event may close the tunnel. */
struct dns_tunnel_events {
    void (*message)(void *owner, struct slice message);
    /* The connection has ended. The owner must still close the tunnel. */
    void (*ended)(void *owner);
};

/* Takes ownership of @fd and @tls, which may be NULL, also on failure. Returns NULL on failure. */
struct dns_tunnel *dns_tunnel_open(uv_loop_t *loop,
                                   int fd,
                                   struct tls *tls,
                                   const struct dns_tunnel_events *events,
                                   void *owner);
/* Sends @head and @rest as one message. Returns 0, or E_FULL if the server does not read. */
int dns_tunnel_send(struct dns_tunnel *tunnel, struct slice head, struct slice rest);
/* Closes @tunnel. No event follows. The memory is freed while the loop runs. */
void dns_tunnel_close(struct dns_tunnel *tunnel);

#endif
