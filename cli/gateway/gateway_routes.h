/* Selects the routes of a gateway, for route_feed.c: the latest ones, or the previous ones.
 *
 * The previous routes stay while a hold is active, or while the gateway rejects the latest ones.
 * The server then combines them with the current instances. One thread. */
#ifndef CLI_GATEWAY_GATEWAY_ROUTES_H_
#define CLI_GATEWAY_GATEWAY_ROUTES_H_

#include "cli/gateway/gateway_file.h"
#include "cli/gateway/route_hold.h"

struct gateway_routes {
    struct cli_call *call;
    const char *service, *gateway; /* the filters of the configuration; borrowed, may be NULL */
    struct route_hold hold;
    /* Read-only. */
    bool is_rejected;        /* the previous routes are selected because of a rejection */
    uint64_t latest_index;   /* 0 if the list must be read again */
    uint64_t previous_index; /* 0 if it is unknown */
    /* Private. */
    json_t *latest;
    json_t *previous; /* NULL if they are unknown */
    uint64_t rejected_index, retry_ms;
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
/* Reads the latest routes, and sets `hold.is_active` and `is_rejected`. */
int gateway_routes_select(struct gateway_routes *r, struct errmsg *e);
/* Returns true if the previous routes are selected. */
bool gateway_routes_are_withheld(const struct gateway_routes *r);
/* Returns true if the selected routes are known to differ from the previous ones. */
bool gateway_routes_are_new(const struct gateway_routes *r);
/* Appends the body of POST /v1/routes/render/ for the previous routes. Returns 0 or E_NOMEM. */
int gateway_routes_encode(const struct gateway_routes *r, struct buf *body);

/* Selects the previous routes for a minute, or until the latest ones change. */
void gateway_routes_reject(struct gateway_routes *r);
/* Makes the selected routes the previous ones, even if they cannot be saved. */
int gateway_routes_accept(struct gateway_routes *r, struct errmsg *e);

#endif
