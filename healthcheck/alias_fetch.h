/* Keeps the node of an alias check in the cache of a client agent. Only alias.c uses this header.
 */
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
/* Stops fetching for @check, and lets the cache evict the node. */
void hc_alias_release(struct hc_check *check);

#endif
