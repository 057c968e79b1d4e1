/* Decides which part of a route's change must precede a change of its service's instances.
 *
 * The previous instances need the restrictions of the stored routes, and the next instances need
 * those of the wanted routes. Before the instances change, the gateway must therefore have both.
 * The routes are described by `sync_driver.describe`. Makes no request. */
#ifndef CLI_SYNC_ROUTE_CHANGE_H_
#define CLI_SYNC_ROUTE_CHANGE_H_

#include <jansson.h>
#include <stdbool.h>

/* The actions, in the order in which they are performed. */
enum route_action {
    ACTION_COPY = 1 << 0,         /* keep the stored route under a temporary ID */
    ACTION_COPY_BLOCKER = 1 << 1, /* block its requests under a temporary ID */
    ACTION_BLOCK_STORED = 1 << 2,
    ACTION_BLOCK_WANTED = 1 << 3,
    ACTION_REMOVE = 1 << 4,  /* the wanted form is created after the instances have changed */
    ACTION_COMPLETE = 1 << 5 /* write the wanted form, or remove the route if there is none */
};

/* Returns a set of actions. @stored or @wanted is NULL if that form does not exist. @before and
 * @after are arrays with all stored and all wanted routes of the service. */
unsigned route_change_actions(const json_t *stored,
                              const json_t *wanted,
                              const json_t *before,
                              const json_t *after);
/* Returns true if @route, which may be NULL, may take requests from a stricter one of @others. */
bool route_change_exposes(const json_t *route, const json_t *others);
/* Returns true if @stored applies the restrictions of @wanted to all of its requests. */
bool route_change_is_covered(const json_t *stored, const json_t *wanted);

#endif
