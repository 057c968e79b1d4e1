/* Refuses UDP queries from the start of an agent until its serving threads run.
 *
 * Resolvers try their next server at once only after REFUSED. Unbound and dnsmasq do not notice a
 * closed UDP port, and dnsmasq can pass a SERVFAIL on although another server has the result. TCP
 * and TLS need nothing here, because every client notices their closed ports. */
#ifndef DNS_STANDBY_UV_H_
#define DNS_STANDBY_UV_H_

#include <stdint.h>

#include "base/err.h"

struct dns_standby;

/* Binds @address and starts a thread. Returns 0, or an error of dns_start(). */
int dns_standby_start(struct dns_standby **out,
                      const char *address,
                      uint16_t port,
                      struct errmsg *e);
/* Ends the thread and frees @standby. Returns its socket for dns_options.udp_fd, so that no query
 * is lost. The caller owns the socket. */
int dns_standby_hand_over(struct dns_standby *standby);
/* Ends the thread, closes the socket and frees @standby. NULL is allowed. */
void dns_standby_stop(struct dns_standby *standby);

#endif
