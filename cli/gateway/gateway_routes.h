/* The latest and the previous routes of a gateway, for route_feed.c.
 *
 * route_selection.h decides which services keep their previous routes. The server combines these
 * with the current instances and restrictions. One thread. */
#ifndef CLI_GATEWAY_GATEWAY_ROUTES_H_
#define CLI_GATEWAY_GATEWAY_ROUTES_H_

#include "cli/gateway/gateway_file.h"
#include "cli/gateway/route_hold.h"
#include "cli/gateway/route_selection.h"

struct gateway_routes {
    struct cli_call *call;
    const char *service, *gateway; /* the filters of the configuration; borrowed, may be NULL */
    struct route_hold hold;
    /* Read-only. */
    struct route_selection selection;
    uint64_t latest_index;   /* 0 if the list must be read again */
    uint64_t previous_index; /* of the last list from which nothing was withheld, or 0 */
    /* Private. */
    json_t *latest;
    json_t *previous;        /* NULL if they are unknown */
    json_t *held;            /* the large losses that the hold is about */
    uint64_t accepted_index; /* of the list in the last accepted round, or 0 */
    uint64_t retry_ms;       /* when rejected routes are tried again */
    struct buf path;
    struct gateway_file file;
};

/* Loads the previous routes from @path.routes, and saves them there from now on. Without this call,
 * they are kept only in memory. */
int gateway_routes_load(struct gateway_routes *r, const char *path, struct errmsg *e);
/* Continues a hold that the gateway's stored report has, with the previous routes from the server's
 * history. Does nothing if the history lacks them. */
int gateway_routes_resume(struct gateway_routes *r, struct errmsg *e);
void gateway_routes_fini(struct gateway_routes *r);

/* Makes the next selection read the whole list, although its index may be the same. */
void gateway_routes_invalidate(struct gateway_routes *r);
/* Reads the latest routes, and sets `hold` and `selection`. */
int gateway_routes_select(struct gateway_routes *r, struct errmsg *e);
/* Returns true if the server reports a change of the routes since the last selection. */
bool gateway_routes_are_outdated(const struct gateway_routes *r);
/* Returns true if a service keeps its previous routes. */
bool gateway_routes_are_withheld(const struct gateway_routes *r);
/* Returns true if the gateway has never had a route, and all new ones are withheld. */
bool gateway_routes_are_all_withheld(const struct gateway_routes *r);
/* Adds the withheld routes to @q, a POST /v1/routes/render/. Returns 0 or E_NOMEM. */
int gateway_routes_encode(const struct gateway_routes *r, struct cli_request *q, struct errmsg *e);

/* See route_selection_reject(). A rejection lasts a minute, or until the routes change. */
bool gateway_routes_reject(struct gateway_routes *r);
/* Makes the selected routes the previous ones, even if they cannot be saved. */
int gateway_routes_accept(struct gateway_routes *r, struct errmsg *e);

#endif
