/* Divides the connections that Consul allows this server among the kinds of forwarded requests.
 *
 * Consul limits the connections of each client address, so the budget belongs to the process. A
 * request uses one connection, and holds one slot of its kind meanwhile. The slots and the idle
 * connections together stay below the limit, which leaves connections for the mirror and the tests
 * of the write fence. Any thread may call these functions. */
#ifndef API_HTTP_FORWARD_CONSUL_BUDGET_H_
#define API_HTTP_FORWARD_CONSUL_BUDGET_H_

#include <stdatomic.h>
#include <stdbool.h>

/* Consul counts the connection of a blocking query until the query returns, even if the client has
 * closed it. A poll therefore blocks only briefly, and Consul has ended it after the second time.
 */
enum { CONSUL_BLOCK_MS = 5000, CONSUL_BLOCK_END_MS = 6000 };

enum consul_slot {
    CONSUL_SLOT_RENEWAL,
    CONSUL_SLOT_WRITE,
    CONSUL_SLOT_READ,
    CONSUL_SLOT_POLL,  /* a poll that does not block; these also have a rate limit */
    CONSUL_SLOT_WATCH, /* a poll that blocks */
    CONSUL_SLOTS
};

/* Sets Consul's limits.http_max_conns_per_client. 0 means no limit. Until the first call, the
 * budget assumes a low one. */
void consul_budget_set_limit(unsigned limit);

/* Grants no CONSUL_SLOT_WATCH until the polls of this server's previous process have ended. */
void consul_budget_outlast_restart(void);

/* Returns true if the caller has acquired a slot. Part of each kind is reserved for the loops that
 * hold none, as @is_first says, so that a busy loop cannot starve the others. */
bool consul_budget_acquire(enum consul_slot slot, bool is_first);
void consul_budget_release(enum consul_slot slot);

/* Returns the number of idle connections that all loops may still keep. The pools update it. */
atomic_int *consul_budget_idle(void);

#endif
