/* Orders the writes of a service whose restrictions and instances change together.
 *
 * A *transition* of such a service has these steps. The gateway gets time to load each one.
 *
 *     1. Instances that leave are removed, unless no other would remain.
 *     2. The routes get the previous and the next restrictions (route_change.h).
 *     3. The upstreams get their wanted instances.
 *     4. The routes get their wanted form.
 *
 * If the gateway accepts neither a protected route nor a blocker for it, the transition stops
 * before step 3. All steps follow from the stored objects, so another process can continue. One
 * thread. */
#ifndef CLI_SYNC_SYNC_ORDER_H_
#define CLI_SYNC_SYNC_ORDER_H_

#include "cli/sync/sync_driver.h"

struct reconciler;

/* All members are private. A *group* is the service's name at the start of a key. */
struct sync_order {
    json_t *restricted;  /* the groups that have, or have recently had, a protected route */
    json_t *changed;     /* by group: the times of the last changes of "routes" and "instances" */
    json_t *transitions; /* by group */
    json_t *waiting;     /* the group for which each upstream waits */
    json_t *prepared;    /* the keys that need nothing more before step 3 */
    json_t *busy;        /* by upstream key and by address: a group whose routes are changing */
    json_int_t recovered_ms; /* when the gateway loads changes again after its last outage */
};

enum order_pass {
    PASS_WRITE,  /* steps 1, 2 and 4, and all objects outside of transitions */
    PASS_RETIRE, /* the removals of step 2 */
    PASS_ARRIVE, /* step 3 */
    PASS_REMOVE
};

/* Returns false without memory. Call sync_order_fini() in either case. */
bool sync_order_init(struct sync_order *order);
void sync_order_fini(struct sync_order *order);

/* Records a wanted or stored @object. Returns false without memory. */
bool sync_order_note(struct reconciler *r, const char *key, const json_t *object);
/* Forgets the services that had protected routes. Call it only if nothing is left to write. */
void sync_order_reset(struct reconciler *r);
/* Records that the wanted form of @key has changed. */
void sync_order_invalidate(struct reconciler *r, const char *key);

/* Records the end of an outage of the gateway that has lasted @outage_ms. */
void sync_order_note_outage(struct reconciler *r, uint64_t outage_ms);

/* Marks the surplus routes as pending that could serve a request with fewer restrictions than the
 * wanted routes of their service. Their removal must not wait like that of the others. */
int sync_order_prune_exposing(struct reconciler *r, struct errmsg *e);

/* Returns a new set of the services that may have a rejected object, or NULL. A key can have an
 * escaped or shortened name, which is looked up in the set @known. */
json_t *sync_order_rejected_services(const struct reconciler *r, json_t *known);

/* Starts and ends transitions, before a series of passes. Returns 0 or E_NOMEM. */
int sync_order_begin(struct reconciler *r, struct errmsg *e);
/* Returns true if @key is to be read in @pass. Otherwise it stays pending. */
bool sync_order_selects(const struct reconciler *r, const char *key, enum order_pass pass);
/* Makes the temporary changes that @key needs. Returns 0 if it can be written or removed now,
 * E_BUSY if it stays pending, or an error of the driver. @stored may be NULL. */
int sync_order_admit(struct reconciler *r,
                     const char *key,
                     json_t *stored,
                     enum order_pass pass,
                     struct errmsg *e);
/* Records that an admitted object was processed, whether or not the gateway has accepted it. */
void sync_order_done(struct reconciler *r, const char *key, json_t *stored, bool has_changed);
/* Records that all passes up to PASS_ARRIVE are complete. */
void sync_order_end(struct reconciler *r);

#endif
