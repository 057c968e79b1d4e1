/* Makes the instances of one external node equal to those of the cached Services.
 *
 * Every transaction starts with `check-session`, so a former lock holder changes nothing. An
 * instance and its check are written together. A Service that the servers reject is left unchanged,
 * and does not affect the others. The main thread calls all functions. */
#ifndef CLI_KUBERNETES_KUBE_CATALOG_H_
#define CLI_KUBERNETES_KUBE_CATALOG_H_

#include "cli/kubernetes/kube_cache.h"
#include "cli/request.h"

enum { KUBE_NAME_SIZE = 128 };

/* The caller sets the fields of the first group, zeroes the others, and calls kube_catalog_init().
 */
struct kube_catalog {
    struct cli_call *call;
    struct kube_cache *cache;
    const char *node;
    const char *lock_key;
    const char *session; /* that holds the lock; NULL: print the changes without making them */
    const char *uid;     /* of the Kubernetes cluster; NULL: any cluster may own the node */
    unsigned removal_delay_ms; /* for an endpoint that disappears without terminating */

    /* Read-only for the caller. */
    json_t *errors; /* the message for each Service that has a problem, by its key */
    size_t instances;
    unsigned created, updated, deleted;

    /* Private. */
    json_t *entries;  /* Service key -> instance ID -> enum entry_field */
    json_t *due;      /* Service key -> time at which it is compared again */
    json_t *rejected; /* the keys of the Services whose changes this pass omits */
    json_t *batch;    /* the changes of the next transaction */
    size_t batch_size;
    uint64_t deadline_ms; /* of this pass */
};

void kube_catalog_init(struct kube_catalog *catalog);
void kube_catalog_fini(struct kube_catalog *catalog);

/* Reads the node's instances, and marks all Services for comparison.
 * E_EXISTS: the node belongs to another cluster or program. */
int kube_catalog_scan(struct kube_catalog *catalog, struct errmsg *e);

/* Compares and writes the changed Services for about a second. Returns 0, or E_AGAIN if more
 * changes are due. After any other error, the caller must scan before it calls this again. */
int kube_catalog_update(struct kube_catalog *catalog, struct errmsg *e);

/* Forgets the changes in the cache, which a later scan covers. */
void kube_catalog_skip(struct kube_catalog *catalog);

/* Sends the operation @op, whose reference it takes, in a transaction of the lock holder. */
int kube_catalog_write(struct kube_catalog *catalog, json_t *op, struct errmsg *e);

#endif
