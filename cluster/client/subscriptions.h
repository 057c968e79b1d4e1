/* The subscriptions of a client agent: the names in its cache, and their eviction.
 *
 * All functions run on the connection thread, except those of the port. */
#ifndef CLUSTER_CLIENT_SUBSCRIPTIONS_H_
#define CLUSTER_CLIENT_SUBSCRIPTIONS_H_

#include <uv.h>

#include "cluster/client/server_link.h"
#include "registry/acl/acl_config.h"
#include "registry/cache/update.h"
#include "registry/client_agent.h"
#include "registry/core/store.h"

struct subscriptions;

/* All pointers are borrowed until subscriptions_close(). */
struct subscriptions_options {
    uv_loop_t *loop;
    struct reg *store;
    struct server_link *link;
    const char *node;
    struct acl_config *acl; /* the agent's own tokens, which are always cached; may be NULL */
    /* Reports that one of these tokens may have gained permissions. It is required with @acl. */
    void (*on_own_token)(void *arg);
    /* Receives each update of the local node, after the cache has applied it. The first one on a
     * connection is REG_UPDATE_COMPLETE. */
    void (*on_local_node)(void *arg, const struct reg_update *update);
    void *arg;
};

/* Returns 0, E_NOMEM or E_FULL. */
int subscriptions_new(struct subscriptions **out,
                      const struct subscriptions_options *options,
                      struct errmsg *e);
/* Cancels all requests. The memory is freed while the loop runs to its end, so no thread may use
 * the port any more. */
void subscriptions_close(struct subscriptions *subscriptions);
struct reg_cache_port *subscriptions_port(struct subscriptions *subscriptions);

/* Subscribes to the local node and to every cached name. Call it after WELCOME. */
void subscriptions_connect(struct subscriptions *subscriptions,
                           const struct agent_welcome *welcome);
/* Applies an AGENT_UPDATE. Returns 0, or E_PROTO if the connection must be closed. */
int subscriptions_on_update(struct subscriptions *subscriptions, struct slice payload);
/* Keeps an AGENT_UPDATE_PART for the next update, with the same results. */
int subscriptions_on_part(struct subscriptions *subscriptions, struct slice payload);
/* Returns true once every subscription of subscriptions_connect() has had its first update. */
bool subscriptions_ready(const struct subscriptions *subscriptions);
/* Fails the pending requests with E_CONN. */
void subscriptions_disconnect(struct subscriptions *subscriptions);
/* Discards cached denials, and caches the own tokens. Call it after the agent has sent new tokens.
 */
void subscriptions_tokens_changed(struct subscriptions *subscriptions);

#endif
