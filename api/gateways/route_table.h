/* The table of all routes in matching order, which each serving loop caches.
 *
 * The table is built at the first read after a change of the routes, so that lists and gateway
 * configurations neither read nor sort routes. It is not filtered by ACLs. Call these functions
 * inside a read transaction. */
#ifndef API_GATEWAYS_ROUTE_TABLE_H_
#define API_GATEWAYS_ROUTE_TABLE_H_

#include "api/gateways/claims/claim_list.h"
#include "api/gateways/route_match.h"
#include "api/gateways/route_swap.h"

/* A list of more routes, at about 100 bytes each, exceeds ANSWER_LOOP_MAX. */
enum { ROUTES_LONG = 8192 };

struct route_table {
    const struct reg_route *routes; /* in matching order, including the disabled ones */
    unsigned n;
    const struct route_rule *rules; /* the first that matches serves a request */
    unsigned n_rules;
    struct route_index index;
    const uint8_t *findings; /* enum route_finding, for each route */
    const unsigned *listed;  /* the positions of the routes, in the order for lists */
    bool has_peers;
    const unsigned *peers;     /* the position of each route's next peer (rules/peers.h), or 0 */
    const struct slice *names; /* the ID of each route, as route_name() writes it */
    /* Routes have the same *place* if they have the same service, subset, port, scheme, TLS
     * settings, partial pool and peers. They can then share an upstream. */
    const unsigned *places; /* the number of each route's place */
    unsigned n_places;
    const uint64_t *place_variants; /* for each route, a hash of its pool and peers, or 0 */
    const struct slice *services;   /* each once, sorted by name */
    unsigned n_services;
    const unsigned *service_numbers; /* for each route, its position in @services */
    struct claim_list claims;        /* the stored routes, before any swap */
    struct api_memo *memo;           /* its version is the index of REG_W_ROUTE_USE */
};

/* Returns false if @route is an import and the setting `route_imports` is off. */
bool route_is_active(const struct api_req *r, const struct reg_route *route);

/* Returns the table for the reader's state. It is valid until the next call. A table that a long
 * read builds is passed to the loop when the request ends. Returns NULL if memory is exhausted, or
 * if the read exceeds the limit for a loop (registry/core/reader.h) and restarts on a thread. */
const struct route_table *route_table(struct api_req *r);
/* Works like route_table() with the routes of @swap, and without the cache. The caller frees the
 * result. */
const struct route_table *route_table_new(struct api_req *r, const struct route_swap *swap);
/* @table may be NULL. */
void route_table_free(const struct route_table *table);

/* Sets @marks, one for each route, for the routes whose order depends only on their names, if @acl
 * can read both. Returns false if memory is exhausted. It is in route_conflict.c. */
bool route_conflicts_mark(const struct route_table *t, const struct acl *acl, bool *marks);

#endif
