/* DNS over UDP on one serving loop. Header for dns/ only.
 *
 * Reads packets in batches and sends their answers in batches. An answer that the kernel does not
 * take at once is dropped: the client repeats its question. A packet that has waited too long in
 * the kernel, by its time stamp, is dropped unread (dns/shed.h). */
#ifndef DNS_UDP_UV_H_
#define DNS_UDP_UV_H_

#include <uv.h>

#include "dns/asker.h"
#include "dns/bind_uv.h"

struct dns_udp;

/* Takes @sockets->udp over, also on an error. @responder and @relay (NULL without recursors)
 * outlive the instance. */
int dns_udp_start(struct dns_udp **out,
                  uv_loop_t *loop,
                  const struct dns_sockets *sockets,
                  struct dns_responder *responder,
                  struct dns_relay *relay);
/* Responds with dns_answer_not_ready() to the queries in the socket @fd, up to a limit. */
void dns_udp_refuse_queued(int fd, bool wildcard);
/* Refuses the queries that have no response yet. @cb(@arg) runs in a later turn of the loop, when
 * all is closed and freed. */
void dns_udp_stop(struct dns_udp *udp, void (*cb)(void *arg), void *arg);

#endif
