/* For api/ only: the instances that a gateway may send requests to: those whose checks, and whose
 * node's, all pass, or else those of the last resort, and that are admitted
 * (registry/routes/route_admission.h). */
#ifndef API_GATEWAYS_ROUTE_BACKEND_H_
#define API_GATEWAYS_ROUTE_BACKEND_H_

#include "api/http/endpoint.h"
#include "registry/routes/route_admission.h"
#include "registry/selection/candidate.h"

struct route_backend {
    struct slice id;
    struct slice node;
    struct slice address; /* the node's where the instance has none: */
    bool at_node;
    int32_t port;
    int32_t weight;      /* as registered; while one of its service warms up: as of now */
    int32_t full_weight; /* as registered */
    uint32_t warmup_ms;  /* how long it warms up when it begins to pass; 0: it does not */
    unsigned warm_step;  /* of WARMUP_STEPS, now */
    struct reg_list tags;
    struct slice zone; /* only if the walk has `with_zones` */
};

/* A walk through the instances that a route selects with its service, subset, port and pool, by
 * node, then id. The route must outlive it. Inside a bracket of the reader; ends with
 * route_backends_end(). @b is zeroed before its first walk; within the bracket another one may
 * follow, which knows the last node still. */
struct route_backends {
    struct candidate_reader candidates;
    struct reg_iter it;
    const struct reg_route *route;
    bool with_zones;       /* set by the caller */
    bool with_last_resort; /* set by the caller; otherwise all results pass */
    struct route_admission admission;
    struct reg_service instance; /* the record of the last result */
    unsigned n_withheld;         /* the passing instances of this walk that were not admitted */
};
void route_backends_begin(struct route_backends *b,
                          struct reg_reader *rd,
                          const struct reg_route *route);
bool route_backends_next(struct route_backends *b, struct route_backend *out);
void route_backends_end(struct route_backends *b);
/* 1 or more: an instance that passes gets some requests, even with the weight 0. */
unsigned route_backend_weight(const struct route_backend *b);

/* If one of the @n instances of a service is warming up, give each the weight that it has now: as
 * most weights are 1, those of all grow, so that a part of one can be told. */
void route_backends_warm(struct route_backend *b, unsigned n);

struct selection_member route_backend_member(const struct route_backend *b);
/* Selects among the @n instances of @list, with the arguments of selector_init(). */
void route_backends_select(const struct route_backend *list,
                           unsigned n,
                           const struct route_split *split,
                           struct slice zone,
                           struct selection *out);

#endif
