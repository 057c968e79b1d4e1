/* How much of a service's requests a change of routes takes away.
 *
 * Nobody counts requests here, so each route that a service had stands for an equal part of them,
 * and one request of the kind that it takes stands for all of its own. The part is lost when that
 * request goes to another service now, or to none. */
#ifndef CLI_ROUTE_LOSS_H_
#define CLI_ROUTE_LOSS_H_

#include <jansson.h>
#include <stdbool.h>

enum { ROUTE_LOSS_TEXT_SIZE = 256 };

struct route_loss {
    unsigned percent; /* of the service that loses most; 0: none loses anything */
    char text[ROUTE_LOSS_TEXT_SIZE]; /* "orders loses 4 of its 10 routes, one to pay"; fit for a person */
};

/* Both as GET /v1/routes shows them: @before is what a gateway runs. Do they say the same to it? */
bool route_lists_same(const json_t *before, const json_t *now);
/* Estimates the largest loss. Unless @services is NULL, adds an entry for each service that loses
 * requests: {"percent": N, "text": TEXT, "takers": {SERVICE: true}}. A taker has added or moved a
 * route that could receive them. Returns 0 or E_NOMEM. */
int route_loss(const json_t *before, const json_t *now, struct route_loss *out, json_t *services);
/* Returns an object with each service whose routes differ, and its routes in @list. The caller owns
 * it. Returns NULL without memory. */
json_t *route_lists_differ(const json_t *list, const json_t *other);

#endif
