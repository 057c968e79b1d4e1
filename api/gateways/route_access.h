/* For api/gateways/ only: detects that a gateway's token has lost a permission.
 *
 * A gateway removes the routes and instances that its configuration lacks. A route or an instance
 * is *lost* if it still exists, and the token could read it earlier but cannot read it now. The
 * server decides this from history, so that it also holds for gateways that keep no state. */
#ifndef API_GATEWAYS_ROUTE_ACCESS_H_
#define API_GATEWAYS_ROUTE_ACCESS_H_

#include "api/gateways/route_table.h"

/* The pointers are in the request's memory. */
struct route_access {
    const char *denial; /* names no hidden record; NULL: nothing is lost */
    /* For each place of the table, whether it has a lost instance, or a lost route that the token
     * could read in this version. NULL without a denial, or if the rest of the configuration is not
     * usable either. */
    const bool *lost_places;
    /* Between two results with the same fingerprint, no further route has been omitted. */
    uint64_t fingerprint;
};

/* Checks the routes of @table, which may be NULL, inside a read transaction. */
struct route_access route_access_check(struct api_req *r,
                                       const struct route_table *table,
                                       bool with_instances);

#endif
