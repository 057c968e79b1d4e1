/* Resolves a join address to the IP addresses and ports at which servers may listen. Names are
 * resolved in libuv's thread pool, so the loop never waits for DNS. */
#ifndef CLUSTER_CLIENT_DIAL_JOIN_LOOKUP_H_
#define CLUSTER_CLIENT_DIAL_JOIN_LOOKUP_H_

#include <uv.h>

#include "base/err.h"
#include "transport/address.h"
#include "transport/discovery/lookup.h"

enum { JOIN_RESULTS_MAX = 16, JOIN_DEFAULT_WAN_PORT = 8302 };

/* This agent's own port settings, which supply the defaults of a join address. */
struct join_ports {
    uint16_t server;
    uint16_t serf;
    bool is_wan; /* @serf is ports.serf_wan */
};

struct join_result {
    int status; /* 0; E_INVAL: not an address; E_NOTFOUND: the name does not resolve; E_NOMEM */
    struct errmsg why;
    unsigned count;
    char addresses[JOIN_RESULTS_MAX][SERVER_ADDRESS_SIZE]; /* "ip:port" */
};

struct join_lookup;
typedef void join_lookup_fn(void *arg, const struct join_result *result);

/* Resolves @text. Returns NULL if the result is known at once; it is then in @now. Otherwise @done
 * runs later, and the lookup is freed afterwards. */
struct join_lookup *join_lookup_start(uv_loop_t *loop,
                                      const char *text,
                                      struct join_ports ports,
                                      struct join_result *now,
                                      join_lookup_fn *done,
                                      void *arg);
/* Converts the result of a `provider=srv` or `exec=` entry, with the port rules of a join address.
 * The status of @out is 0 if it has an address. */
void join_result_from_discovery(struct join_result *out,
                                const struct discovery_result *found,
                                struct join_ports ports);
/* Prevents the call of `done`. The memory is freed while the loop runs. NULL is allowed. */
void join_lookup_cancel(struct join_lookup *lookup);

#endif
