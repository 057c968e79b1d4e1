/* Keeps the configuration of one gateway up to date: asks the registry, has the answer checked,
 * puts it in place, tells the gateway, and reports what came of it.
 *
 * A registry that does not answer, or answers what the gateway refuses, changes nothing: the
 * gateway goes on with what it has. What failed is tried again, after a second at first, later
 * after up to a minute, and at once when the routes change.
 *
 * The first change after a quiet second applies at once. The changes of the second after an update
 * are batched. gateway_watch.c lists the pauses. */
#ifndef CLI_GATEWAY_WATCH_H_
#define CLI_GATEWAY_WATCH_H_

#include "cli/gateway/gateway_file.h"
#include "cli/gateway/gateway_limits.h"
#include "cli/gateway/gateway_routes.h"
#include "cli/gateway/inventory.h"

/* The result of the last response, which determines the pause before the next request. */
enum watch_next { WATCH_AFTER_NO_CHANGE, WATCH_AFTER_NEW_ROUTES, WATCH_AFTER_UPDATE };

struct gateway_watch {
    const struct cli_request *rendering; /* the model of the request for the configuration */
    char *const *command; /* borrowed; run when the file has changed; @n_command 0: none */
    int n_command;
    bool ca_file_ambiguous;   /* legacy_ca_file_warn_if_ambiguous() has yet to warn */
    const char *own_file;     /* for own_config_merge(); borrowed */
    struct gateway_file file; /* open, as the next two, but for gateway_watch_once() */
    struct gateway_routes routes;
    struct gateway_report report;
    struct gateway_limits limits;
    struct inventory inventory;
    /* Private. */
    struct buf written; /* what the file has */
    bool any;           /* ... unless that is not known */
    bool told;          /* the gateway: the command ended well */
    struct buf refused;
    uint64_t again_ms; /* when what was refused is tried again */
    unsigned pause_s;  /* until the next try of what failed; 0: nothing did */
    enum watch_next next;
    struct errmsg said;
    unsigned times; /* that it would have been said */
};

/* Write the file now. Returns the exit status. */
int gateway_watch_once(struct gateway_watch *w);
/* Until the process is ended. */
void gateway_watch_forever(struct gateway_watch *w) __attribute__((noreturn));

#endif
