/* A list of routes that owns their texts, for guards. Exhausted memory is fatal, as everywhere
 * in the state machine. The caller limits the length. */
#ifndef REGISTRY_ROUTES_ROUTE_LIST_H_
#define REGISTRY_ROUTES_ROUTE_LIST_H_

#include "base/vector.h"
#include "registry/routes/route.h"

/* A struct of zeros is empty. */
struct route_list {
    VECTOR(struct reg_route) routes;
    VECTOR(struct buf) records; /* private */
};

/* Appends a copy of @route. The array of routes may move, but their texts do not. An ID that is too
 * long is cut, and ends with a hash of the whole ID. Returns the copy. */
const struct reg_route *route_list_add(struct route_list *list, const struct reg_route *route);
/* Does the same, as a callback with the list in @list. */
void route_list_collect(void *list, const struct reg_route *route);
/* Removes the last route. */
void route_list_pop(struct route_list *list);
void route_list_fini(struct route_list *list);

#endif
