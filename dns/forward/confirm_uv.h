/* Defers DNS queries until a leader confirms that the store is current. For dns/ only.
 *
 * The queries share barrier requests (registry/shared_barrier.h), and each has a deadline.
 * The sockets limit the number of deferred queries. Loop thread only. */
#ifndef DNS_FORWARD_CONFIRM_UV_H_
#define DNS_FORWARD_CONFIRM_UV_H_

#include <stdbool.h>
#include <uv.h>

#include "registry/port.h"

/* The longest wait. It covers an election, and is shorter than the timeouts of resolvers. */
enum { DNS_CONFIRM_MS = 1500 };

struct dns_confirm;

struct dns_confirm_wait {
    /* Called once, from the loop, unless the wait is canceled. May free the wait. */
    void (*done)(struct dns_confirm_wait *wait, bool confirmed);
    /* Private. */
    struct list link;
    uint64_t deadline_ms;
};

/* Returns NULL without memory or descriptors. @barrier must outlive the result. */
struct dns_confirm *dns_confirm_new(uv_loop_t *loop, struct reg_read_barrier *barrier);
/* Frees @confirm and calls @cb after the reply to the last request. No query may be waiting. */
void dns_confirm_close(struct dns_confirm *confirm, void (*cb)(void *arg), void *arg);

/* Starts the wait. Returns 0; E_NOTLEADER if the server has been without a leader for longer than a
 * query would wait; E_FULL or E_CANCELED from the barrier. */
int dns_confirm_wait(struct dns_confirm *confirm, struct dns_confirm_wait *wait);
void dns_confirm_cancel(struct dns_confirm_wait *wait);

#endif
