/* Records since when a service claims each of its routes, from FEATURE_ROUTE_CLAIMS on.
 *
 * A claim has three parts: the route's requests, its protection and its priority. Each part keeps
 * its index while any route of the service has it, whatever that route's ID. The routes of a
 * service without instances are retained for 72 hours of the log clock. Snapshots contain the
 * indexes, but no retained routes. api/gateways/claims/route_owner.h decides between the claims.
 *
 * Only registry/ may use the functions that take the store or a merge. */
#ifndef REGISTRY_ROUTES_ROUTE_CLAIM_H_
#define REGISTRY_ROUTES_ROUTE_CLAIM_H_

#include "base/hash_map.h"
#include "registry/command.h"
#include "registry/routes/route.h"

struct merge;
struct name_set;
struct reg;
struct tx;

/* Deletes the retained routes of a service, and makes its other routes the newest claims. */
struct reg_unclaim {
    struct slice service;
};

void reg_command_unclaim(struct buf *out, const struct reg_unclaim *message);
/* Returns 0 or E_CORRUPT. */
int reg_unclaim_decode(struct slice in, struct reg_unclaim *message);
void apply_unclaim(struct reg *r, const struct reg_unclaim *command, struct reg_result *out);

/* The routes from before a restore, which clears their table. */
struct previous_routes {
    struct buf records;      /* by service, each written with buf_put_bytes() */
    struct hash_map offsets; /* of the first record of each service */
};

/* Copies all routes to the zeroed @previous, whose members the caller frees, and adds their
 * services to @services. */
void route_claims_save(struct tx *tx, struct previous_routes *previous, struct name_set *services);

/* The claims of one merge. The fields are private. */
struct merge_claims {
    bool is_enabled, retains, has_closed;
    uint64_t new_index;    /* for a part that is not in @known */
    struct hash_map known; /* the index of each part, by its hash */
    struct buf rows;       /* the hashes of the stored rows */
    struct hash_map used;  /* the parts of the merged routes */
};

/* Reads the claims of the service, and adds its retained routes as candidates. Call it after the
 * instances are gathered, and before the keys. */
void route_claims_begin(struct merge *m);
/* Sets the claim of a merged @route. */
void route_claims_assign(struct merge *m, struct reg_route *route);
/* Deletes the claims that were not assigned, and frees the state. */
void route_claims_end(struct merge *m);

/* Notes the services whose retention has ended, so that routes_settle() deletes their routes. */
void route_claims_expire(struct reg *r);

#endif
