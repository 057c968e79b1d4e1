/* The service definition of `run`.
 *
 * Its address, and so its ID and check targets, can depend on the route to the registry. It is
 * therefore validated before the program starts, and completed when it is registered. */
#ifndef CLI_RUN_RUN_DEFINITION_H_
#define CLI_RUN_RUN_DEFINITION_H_

#include "cli/definition.h"

#define RUN_CHECK_INTERVAL "5s"
#define RUN_DEREGISTER_AFTER "10m"

struct run_definition {
    json_t *service; /* without the checks from flags; the call owns it */
    /* private */
    struct definition_flags flags; /* with the defaults of `run` */
    const char *deregister_after;
};

/* Combines the file @path, which may be NULL, with @flags, and validates the result as a server
 * would. Invalid routes and checks that can never work are errors too. */
int run_definition_init(struct run_definition *definition,
                        struct cli_call *call,
                        const struct definition_flags *flags,
                        const char *path,
                        struct errmsg *e);

/* Implements `define` of client/registration/supervision.h for a struct run_definition. */
json_t *run_definition_complete(void *definition,
                                const char *own_address,
                                const char *node_address);

#endif
