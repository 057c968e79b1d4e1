/* The merge of what services publish into the table of routes. For registry/'s writer only.
 *
 * Derived in the log entry that changed a registration or a key below "routes/", once for each
 * service, after the entry's commands; where these are very many, in later ones (registry/gc/).
 *
 * - a key of an operator wins over what instances publish;
 * - of what they publish the highest revision wins, then what the youngest instance says;
 * - a version of a route replaces the current one only when one of its instances passes;
 * - a protected version stays while it is published, unless a higher revision has its match;
 * - instances without a share publish no route, and guards keep each instance's protection
 *   (route_release.c, route_protect.h);
 * - a route goes with the last instance that publishes it, unless a key defines it, or its service
 *   has no instance left (route_claim.h). */
#ifndef REGISTRY_ROUTES_H_
#define REGISTRY_ROUTES_H_

#include "registry/core/state.h"

/* An instance is about to be written over @was, or to go (@now is NULL), or to come. */
void routes_note_service(struct reg *r,
                         const struct reg_service *was,
                         const struct reg_service *now);
/* A check no longer keeps the instance @id from passing, so its routes may replace others. */
void routes_note_recovery(struct reg *r, struct slice node, struct slice id);
/* A KV key came, changed or went, and the table already shows it. */
void routes_note_key(struct reg *r, struct slice key);
/* The KV key @key is about to get @value, which is empty for a deletion. If that changes a split
 * for lookups, this raises the index of its service. */
void routes_note_value(struct reg *r, struct slice key, struct slice value);
/* Merge what was noted. */
void routes_settle(struct reg *r);
/* The same while rows are swept, which concern one service after another: not the last one alone,
 * as the next row may be of it. Returns its cost (registry/gc/). */
unsigned routes_settle_some(struct reg *r);
/* Keys or instances that may have a say in routes are in a grave from now on. What they defined is
 * merged when they are swept; until then route.c shows no route of which nothing is left. */
void routes_note_range_delete(struct reg *r);

/* route_anew.c. Make all routes anew; deletions before are forgotten. The second: outside of apply,
 * for a file that has none yet. */
void routes_rebuild(struct reg *r);
void routes_ensure(struct tables *t);
/* Lets later entries merge the routes of every service again. Unchanged ones keep their indexes. */
void routes_merge_all_later(struct reg *r);
/* What of that was left for later: some of it; returns how many rows were looked at, 0: there is
 * nothing. The second: it need not be done any more. */
unsigned routes_sweep(struct reg *r);
void routes_forget_place(struct reg *r);

#endif
