/* Lets a request wait until the mirror has the changes that Consul confirmed before the request.
 *
 * A request waits only if the mirror lacks its token or prepared query, or if it would be denied.
 * It observes the leader's reports, so it causes no request to Consul and no work for the mirror.
 * A client agent does not know the migration, and sends a probe that waits on its server. */
#ifndef API_HTTP_FORWARD_MIRROR_BARRIER_H_
#define API_HTTP_FORWARD_MIRROR_BARRIER_H_

#include "api/http/request/request.h"

enum { MIRROR_WAIT_MS = 4000 };

/* The header of the response to a probe, if the server follows Consul. */
#define MIRROR_PROBE_HEADER "X-Rollcall-Mirror"

/* The progress of one wait on a server. Its members are private. */
struct mirror_barrier {
    int64_t synced_ms;
    unsigned reports_left;
};

/* These four functions are for servers. Call them outside of a read transaction. */
struct mirror_barrier mirror_barrier_begin(struct api_loop *a);
/* Returns true if the mirror has completed a comparison that began after mirror_barrier_begin(), or
 * if the mirror does not run or is failing. */
bool mirror_barrier_has_passed(struct mirror_barrier *barrier, struct api_loop *a);
/* Returns true if ACLs are enabled, and the store lacks the token of @r. */
bool mirror_lacks_token(struct request *r);
/* Returns true if @r runs or explains a prepared query that the store lacks. */
bool mirror_lacks_query(struct request *r);

/* Returns true if @r is the probe of a client agent. */
bool mirror_is_probe(const struct request *r);
/* On a client agent, waits for the server's mirror and then for the cache, and calls @next. Returns
 * false, and does not wait, if the agent is disconnected, if it has just learned that there is no
 * mirror. */
bool mirror_probe(struct request *r, void (*next)(struct request *r));

#endif
