/* Keeps one kind of objects in the cache current, with lists and watches.
 *
 * A list replaces the cached objects only after its last page, so an error never removes any. */
#ifndef CLI_KUBERNETES_KUBE_WATCH_H_
#define CLI_KUBERNETES_KUBE_WATCH_H_

#include <stdatomic.h>

#include "cli/kubernetes/kube_api.h"
#include "cli/kubernetes/kube_cache.h"

enum { KUBE_VERSION_SIZE = 64 };

/* The caller sets the public fields, zeroes the others, and initializes and finishes @api. */
struct kube_watch {
    enum kube_kind kind;
    struct kube_api api;
    struct kube_cache *cache;
    const struct kube_selection *selection;
    const atomic_bool *stopping;
    /* private */
    char version[KUBE_VERSION_SIZE]; /* the resourceVersion to watch from; empty: list first */
    struct buf input;                /* a page, or the incomplete line of a watch */
    json_t *listed;
    unsigned events;    /* of the current watch */
    bool received_data; /* since the last error */
    struct errmsg event_error;
};

/* Lists the objects into the cache. Returns 0, or an error with @e. */
int kube_watch_list(struct kube_watch *watch, struct errmsg *e);

/* The function of a thread for the struct kube_watch @arg. It reports each error to the cache and
 * retries. It returns about a second after *stopping is set. */
void *kube_watch_run(void *arg);

/* Processes the next bytes of a watch response for the struct kube_watch @arg. Returns 0, E_AGAIN
 * if the resourceVersion has expired, or another error. The caller finishes `input`. */
int kube_watch_receive(void *arg, struct slice piece);

#endif
