/* Brings the objects of a gateway into their wanted state, and prints each change.
 *
 * A change of the configuration or a scan of the gateway marks objects as pending. The reconciler
 * reads a pending object again before it writes. It therefore never changes an object of another
 * owner, and does not repeat a write that a second process has made. One thread. */
#ifndef CLI_SYNC_RECONCILER_H_
#define CLI_SYNC_RECONCILER_H_

#include "cli/sync/sync_order.h"

struct reconciler {
    const struct sync_driver *driver;
    const struct admin_api *api;
    bool dry_run;
    unsigned created, updated, deleted; /* since the start */
    json_t *partial; /* that member of the configuration; NULL if the configuration is complete */
    /* The other fields are private. Only sync_order.c also uses them. The maps are by key. */
    json_t *wanted;   /* the wanted form; NULL before the first configuration */
    json_t *pending;  /* the stage */
    json_t *rejected; /* the stage, the reason and the retry schedule */
    json_t *surplus;  /* the stage of each owned object that the last scan found to be unwanted */
    json_t *services; /* by service instead: [stored routes, surplus routes] in the last scan */
    bool may_unblock; /* a new object is no longer rejected */
    struct sync_order order;
};

/* The first three fields of @r are set, and the others are zero. Returns 0 or E_NOMEM. */
int reconciler_init(struct reconciler *r, struct errmsg *e);
void reconciler_fini(struct reconciler *r);

/* Replace the wanted objects with those of @config, and mark the differences as pending. The first
 * configuration needs a scan instead. After an error, the wanted objects are unchanged.
 *
 * A partial configuration lacks the objects that the token can no longer read. An object is then
 * removed only if the previous configuration had it and was partial in the same way. */
int reconciler_configure(struct reconciler *r, json_t *config, struct errmsg *e);

/* Compare the gateway with the wanted objects. Marks missing and differing objects as pending, and
 * records surplus ones. @progress, if not NULL, is called after each object and may call the
 * functions of this module, except for this one. */
int reconciler_scan(struct reconciler *r, void (*progress)(void *arg), void *arg, struct errmsg *e);
/* If a service would lose more than @percent of its routes with the surplus objects, describe the
 * loss in @text and return true. */
bool reconciler_loses(const struct reconciler *r, unsigned percent, char *text, size_t size);
/* Mark the surplus objects as pending, unless the configuration is partial. Returns 0 or E_NOMEM.
 */
int reconciler_prune(struct reconciler *r, struct errmsg *e);

/* Process pending objects, and then the rejected ones whose retry is due, until none is left or
 * clock_mono_ms() reaches @deadline_ms. Returns an error only if the gateway is unusable. */
int reconciler_apply(struct reconciler *r, uint64_t deadline_ms, struct errmsg *e);

size_t reconciler_pending(const struct reconciler *r);
size_t reconciler_rejected(const struct reconciler *r);
/* Return the key and the reason of the oldest rejection, which must exist. The text is borrowed. */
const char *reconciler_rejection(const struct reconciler *r);
/* Return true if each rejected object is a wanted one that lists no instances. */
bool reconciler_has_all_instances(const struct reconciler *r);
/* Return the time of the next retry, or UINT64_MAX if no object is rejected. */
uint64_t reconciler_retry_at_ms(const struct reconciler *r);

#endif
