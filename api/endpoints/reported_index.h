/* Consul reports the index of a whole table for some queries that only their own records wake. */
#ifndef API_ENDPOINTS_REPORTED_INDEX_H_
#define API_ENDPOINTS_REPORTED_INDEX_H_

#include "api/endpoints/common.h"

/* Raises the index of @res to that of (@kind, @name), whose changes wake no blocking query. Call it
 * after the keys that the body depends on have been added.
 *
 * On a client agent, they still wake it. A local change raises an index by one, which the higher
 * index can hide until it changes too. */
static inline void handler_report_index(struct api_req *r,
                                        struct api_resource *res,
                                        enum reg_watch_kind kind,
                                        struct slice name)
{
    const unsigned n = res->n_watch;
    handler_signal(r, res, kind, name);
    if (res->n_watch > n) { /* otherwise the key is also needed for another reason */
        res->watch[n].index_only = r->server->client == NULL;
    }
}

#endif
