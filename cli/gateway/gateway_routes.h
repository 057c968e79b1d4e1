/* Which routes a gateway gets: the newest, or those of before with the instances of now.
 *
 * Newer routes are kept from it
 * - while its check refuses them: else it would not hear either of instances that fail;
 * - while they wait: a change by which a service would lose more than a set share of its requests
 *   goes to other gateways first. It waits until another one has run it for a set time without
 *   refusing it, or an operator lets it go. A gateway that is told of no share takes every change
 * at once, so it is the first.
 *
 * What the gateway has is kept beside its file, as NAME.routes, for the next start. One thread. */
#ifndef CLI_GATEWAY_ROUTES_H_
#define CLI_GATEWAY_ROUTES_H_

#include "cli/gateway/gateway_file.h"
#include "cli/gateway/gateway_report.h"
#include "cli/gateway/route_loss.h"

struct gateway_routes {
    const struct cli_request *rendering; /* the model of the request for the configuration */
    const struct cli_request *list;      /* the model of the request for the same routes as a list */
    const char *name;                 /* the gateway's */
    unsigned percent;                 /* of a service's requests: more waits; 0: nothing does */
    unsigned for_s;                   /* that another gateway must have run it */
    enum report_newer newer;          /* why the gateway does not get the newest routes ... */
    uint64_t newer_index;             /* ... of this index */
    struct route_loss loss;           /* with NEWER_WAITING */
    /* Private. */
    const char *of; /* the gateway's file */
    struct buf path;
    struct gateway_file file;
    json_t *runs;       /* that the gateway has; NULL: that is not known */
    json_t *now;        /* the newest */
    uint64_t index;     /* of these */
    uint64_t refused;   /* the index of those that the check has refused, ... */
    uint64_t again_ms;  /* ... which are tried again then */
    uint64_t waits;     /* the index of the change that waits */
    uint64_t proven_ms; /* since when another gateway runs that; 0: none does */
};

/* Sends the request @q for a rendering, and processes its host names (gateway_names.h). @file is
 * the gateway's, or NULL. Sets *@n_names, unless that is NULL. Returns the errors of cli_perform().
 */
int gateway_rendering(struct cli_request *q, const char *file, size_t *n_names, struct errmsg *e);

/* The first five fields are set, the others zeroed; @path, which is borrowed, is that of the
 * gateway's file. Without this call, the routes are kept only in memory. */
int gateway_routes_open(struct gateway_routes *r, const char *path, struct errmsg *e);
void gateway_routes_close(struct gateway_routes *r);

/* Continue the hold that an earlier process reported as @waiting, with the routes of @index as the
 * previous ones. Does nothing if the server's history lacks them. Fails if the server is down. */
int gateway_routes_resume(struct gateway_routes *r,
                          uint64_t index,
                          const json_t *waiting,
                          struct errmsg *e);

/* Set @may if the change of the index @r->waits was released, or if another gateway has run it for
 * long enough. */
int gateway_routes_may_go(struct gateway_routes *r, bool *may, struct errmsg *e);

/* The rendering @a has come. If it has to be another one its body is changed, and @r->newer says
 * why. An error: that could not be done, and @a is as it was. */
int gateway_routes_choose(struct gateway_routes *r, struct http_answer *a, struct errmsg *e);
/* Returns whether the chosen routes differ from the gateway's known routes. */
bool gateway_routes_are_new(const struct gateway_routes *r);
/* The check has refused what was chosen. 0: @a is now what to try instead; E_NOTFOUND: there is
 * nothing else; or another error. */
int gateway_routes_refuse(struct gateway_routes *r, struct http_answer *a, struct errmsg *e);
/* The gateway has what was chosen. */
int gateway_routes_keep(struct gateway_routes *r, struct errmsg *e);

#endif
