/* Keeps the node and the token of an alias check in the cache of a client agent. Only alias.c and
 * alias_access.c use this header. */
#ifndef HEALTHCHECK_ALIAS_FETCH_H_
#define HEALTHCHECK_ALIAS_FETCH_H_

#include "healthcheck/checker.h"

enum hc_alias_source {
    HC_ALIAS_CACHED,  /* the store has all records of the node */
    HC_ALIAS_PENDING, /* the node is being fetched, or no server is reachable */
    HC_ALIAS_DENIED,  /* the servers refuse to send the node */
    HC_ALIAS_FAILED   /* the cache is full, or the servers repeatedly did not respond */
};

/* Returns whether @node can be read in the current read transaction. If not, it fetches the node,
 * and marks HC_TOPIC_ALIASES when the result may have changed. @node must stay the same until
 * hc_alias_release(). */
enum hc_alias_source hc_alias_fetch(struct hc_check *check, struct slice node);
/* Fetches the token with @secret, which the cache lacks, at most once a second. It marks
 * HC_TOPIC_ALIASES after the reply, and when it can be called again. @secret is copied. */
void hc_alias_fetch_token(struct hc_check *check, struct slice secret);
/* Stops fetching for @check, and lets the cache evict the node. */
void hc_alias_release(struct hc_check *check);

#endif
