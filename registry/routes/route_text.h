/* Routes as people and programs write them (docs/reference/routes.md has the forms).
 *
 *     GET,POST /v1/orders/{id} auth=required prio=10 scopes=orders.read; /v1/healthz
 *     {"routes": [{"path": "/v1/orders/{id}", "methods": ["GET"], "auth": true}]}
 *
 * JSON when the text begins with "{" or "[": one route, a list of routes and lines, or an object
 * with a list. Names of fields match in any case, with or without "_". A bad route is told and left
 * out; the others stay. What comes out depends on the text alone, on every server. Pure. */
#ifndef REGISTRY_ROUTE_TEXT_H_
#define REGISTRY_ROUTE_TEXT_H_

#include "base/err.h"
#include "registry/routes/route.h"

/* Whoever takes what a text says. Views die with the call. */
struct route_sink {
    void (*route)(void *arg, const struct reg_route *r);
    void (*error)(void *arg, const char *where, const char *text);
    void *arg;
};

/* What the text itself need not say. */
struct route_about {
    const char *where; /* for errors: "Meta route-x" */
    struct slice id;   /* of the first route, further ones get ".2", ".3"; empty: a hash of each */
    uint8_t source;
    uint8_t auth; /* enum route_auth, for routes that do not set it */
    uint64_t revision;
    bool closes; /* the sink also gets closed routes in place of rejected ones (route_closure.h) */
};

/* Returns how many routes there were, good or bad; after ROUTES_PER_SERVICE_MAX it ends with an
 * error. */
unsigned route_text(struct slice text,
                    const struct route_about *about,
                    const struct route_sink *to);

/* For importers: one route, field by field. */
struct route_draft {
    struct reg_route r;
    const char *where;
    bool has_match;
    bool has_auth;       /* the text has a valid option `auth` */
    bool closes;         /* as in struct route_about */
    unsigned doubts;     /* enum route_doubt */
    struct slice source; /* the text of the route; empty for an import */
    struct slice hosts[ROUTE_HOSTS_MAX];
    struct slice scopes[32];
    struct slice labels[2 * 32];
    unsigned n_hosts, n_scopes, n_labels;
    struct buf text;  /* what was not in the input as it is needed */
    struct buf lists; /* of the finished route */
};
void route_draft_begin(struct route_draft *d, size_t input_len, const struct route_about *about);
/* 0, or E_INVAL with @e set. @value lives until the end. */
int route_draft_set(struct route_draft *d, struct slice name, struct slice value, struct errmsg *e);
/* Check the whole, fill in what follows from it and hand it over, or the error: @bad (may be NULL)
 * is one from before. */
void route_draft_end(struct route_draft *d, const struct errmsg *bad, const struct route_sink *to);
/* Sets the hosts, scopes and labels of the route from the arrays of @d. */
void route_draft_fill_lists(struct route_draft *d);
void route_draft_fini(struct route_draft *d);

#endif
