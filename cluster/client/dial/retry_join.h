/* Keeps the addresses of the setting retry_join in the server list. While the agent looks for a
 * server, it resolves their names again and again, because servers may move. */
#ifndef CLUSTER_CLIENT_DIAL_RETRY_JOIN_H_
#define CLUSTER_CLIENT_DIAL_RETRY_JOIN_H_

#include "cluster/client/dial/join_lookup.h"
#include "cluster/client/dial/server_list.h"

struct retry_join;

/* All pointers are borrowed until retry_join_close(). */
struct retry_join_options {
    uv_loop_t *loop;
    struct server_list *servers;
    const char *const *addresses;
    size_t count;
    struct join_ports ports;
};

/* Returns NULL without memory. */
struct retry_join *retry_join_new(const struct retry_join_options *options);
/* Starts or stops resolving. Repeated calls with the same value do nothing. */
void retry_join_enable(struct retry_join *join, bool enable);
/* Returns true while a name is being resolved. */
bool retry_join_is_resolving(const struct retry_join *join);
/* The memory is freed while the loop runs. NULL is allowed. */
void retry_join_close(struct retry_join *join);

#endif
