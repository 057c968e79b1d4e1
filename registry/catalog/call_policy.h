/* The timeout and the retries of gRPC calls, from the metadata of instances. Pure.
 *
 * A channel ignores its own service config if it uses xDS, so the route must supply both. */
#ifndef REGISTRY_CATALOG_CALL_POLICY_H_
#define REGISTRY_CATALOG_CALL_POLICY_H_

#include "registry/model.h"

#define CALL_TIMEOUT_KEY "grpc-timeout"
#define CALL_RETRIES_KEY "grpc-retries"
#define CALL_RETRY_ON_KEY "grpc-retry-on"

enum { CALL_RETRIES_MAX = 4 }; /* clients make at most five attempts */

struct call_policy {
    uint32_t timeout_ms; /* 0: none */
    uint32_t retries;
    uint32_t retry_on; /* a bit for each status; 0 if its value is invalid */
};

/* The keys of an instance whose values are invalid. */
struct call_policy_faults {
    bool timeout, retries, retry_on;
};

/* Reads the policy of one instance. An invalid value disables its setting. */
struct call_policy_faults call_policy_read(struct reg_list meta, struct call_policy *out);
/* Returns the most cautious combination: the longer timeout, and only the retries of both. */
struct call_policy call_policy_combine(struct call_policy a, struct call_policy b);
/* Appends the names of the statuses in @retry_on, with commas between them. */
void call_policy_add_statuses(struct buf *out, uint32_t retry_on);

#endif
