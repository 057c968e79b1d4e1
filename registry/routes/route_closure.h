/* Derives closed routes from a rejected route that has a restriction.
 *
 * A rejected route would leave its requests to a broader route, which may be open. A closed route
 * makes gateways deny them instead. If the rejected route says exactly which requests it matches,
 * the closed route has the same match (ROUTE_CLOSES_PATH). Otherwise it has the part that is known,
 * and affects only the routes of its own service (ROUTE_CLOSES_OWN).
 *
 * The results are replicated state, so a change of these rules needs a feature version. Pure. */
#ifndef REGISTRY_ROUTES_ROUTE_CLOSURE_H_
#define REGISTRY_ROUTES_ROUTE_CLOSURE_H_

#include "registry/routes/route.h"

/* The scope of a closed route whose restriction is unknown. No other route can replace it then. */
#define ROUTE_SCOPE_CLOSED "rollcall-closed"

/* What is uncertain about a route that has an error. */
enum route_doubt {
    DOUBT_AUTH = 1 << 0,        /* it may require authentication */
    DOUBT_RESTRICTION = 1 << 1, /* it may have any restriction */
    DOUBT_UNKNOWN = 1 << 2,     /* it has an option that resembles no known one */
    DOUBT_HOSTS = 1 << 3,
    DOUBT_METHODS = 1 << 4,
    DOUBT_PRIORITY = 1 << 5,
    DOUBT_REQUESTS = 1 << 6, /* it may match only some requests below its path */
    DOUBT_PATH = 1 << 7      /* it may have other paths, which only its text names */
};

/* The end of the stored error of an imported option that closes its route. */
#define ROUTE_ERROR_CLOSED "this restriction cannot be applied, so the route is closed"

struct route_draft;
struct route_sink;

/* Returns the doubts about a route whose option @name was rejected. */
unsigned route_option_doubts(struct slice name, struct slice value);
/* Returns true if the words @typed and @known differ by at most one typing error, or in case. */
bool route_word_resembles(struct slice typed, const char *known);
/* Returns the ID of the rejected route that @closed stands for. */
struct slice route_rejected_id(const struct reg_route *closed);
/* Makes gateways deny all requests of @route. Its new scope is in @storage, which can fail. That
 * scope keeps a protected route of the same rank from preceding or replacing it. */
void route_close_path(struct reg_route *route, struct buf *storage);
/* Closes the imported route in @draft, which has a restriction that no route can express. */
void route_draft_close(struct route_draft *draft);
/* Passes the closed routes for the rejected @draft to @to, if it may have a restriction. */
void route_close(struct route_draft *draft, const struct route_sink *to);

#endif
