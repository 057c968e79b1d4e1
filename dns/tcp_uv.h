/* DNS over TCP (RFC 7766) and over TLS (RFC 7858) on one serving loop. Header for dns/ only.
 *
 * A connection may carry several queries, also pipelined. Answers leave in the order of the
 * queries; one that waits for a recursor leaves when it has come (RFC 7766 7). A connection that is
 * idle for DNS_TCP_IDLE_MS is closed. When there are DNS_TCP_CONNECTIONS_MAX, a new one takes the
 * place of the one that has been idle longest. While a client does not read its answers, we do not
 * read its queries. So a connection holds at most two answers of the largest size, and those to
 * DNS_TCP_WAITING_MAX queries that waited for a recursor. */
#ifndef DNS_TCP_UV_H_
#define DNS_TCP_UV_H_

#include <uv.h>

#include "dns/asker.h"
#include "dns/respond.h"

enum {
    DNS_TCP_IDLE_MS = 10000,
    DNS_TCP_CONNECTIONS_MAX = 512,
    DNS_TCP_TUNNELS_MAX = 65536,
    DNS_TCP_WAITING_MAX = 16 /* queries of one connection that wait: dns/asker.h */
};

struct dns_tcp;

/* Takes the bound socket @fd over, also on an error. @tls (NULL: in the clear), @responder and
 * @relay (NULL without recursors) outlive the instance. */
int dns_tcp_start(struct dns_tcp **out,
                  uv_loop_t *loop,
                  int fd,
                  struct tls_identity *tls,
                  struct dns_responder *responder,
                  struct dns_relay *relay);
/* Creates an instance without a listener, for the tunnels of client agents. Returns 0 or E_NOMEM. */
int dns_tcp_start_for_tunnels(struct dns_tcp **out,
                              uv_loop_t *loop,
                              struct dns_responder *responder,
                              struct dns_relay *relay);
/* Serves @tunnel as a connection. Owns it after 0, but not after E_FULL or E_NOMEM. */
int dns_tcp_adopt(struct dns_tcp *tcp, struct reg_tunnel *tunnel);
/* @cb(@arg) runs in a later turn of the loop, when all is closed and freed. */
void dns_tcp_stop(struct dns_tcp *tcp, void (*cb)(void *arg), void *arg);

#endif
