/* Makes the instances of one external node equal to those of the cached Services.
 *
 * An instance and its check are written together. An instance that the servers reject does not
 * affect the others. The main thread calls all functions. */
#ifndef CLI_KUBERNETES_KUBE_CATALOG_H_
#define CLI_KUBERNETES_KUBE_CATALOG_H_

#include "cli/kubernetes/kube_writer.h"

/* The caller sets the fields of the first group, zeroes the others, and calls kube_catalog_init().
 */
struct kube_catalog {
    struct kube_writer *writer;
    struct kube_cache *cache;
    unsigned removal_delay_ms; /* for an endpoint that disappears without terminating */
    unsigned retry_ms;         /* after a rejection; 0: never */
    bool has_timestamps;       /* errors and warnings are printed as log lines */

    /* Read-only for the caller. */
    json_t *errors;       /* the message for each Service that has a problem, by its key */
    json_t *warnings;     /* the same for annotations without effect */
    json_t *expiry_check; /* the node's check KUBE_EXPIRY_CHECK at the last scan, or NULL */
    size_t instances;
    bool has_hidden; /* the last scan found instances that the token cannot read */
    unsigned created, updated, deleted;

    /* Private. The objects have a member for each Service key. */
    json_t *entries;    /* instance ID -> entry (kube_catalog_private.h) */
    json_t *settings;   /* the stored settings (kube_settings.h) */
    json_t *inherited;  /* the settings of an instance, where none are stored */
    json_t *due;        /* the time at which the Service is compared again */
    json_t *rejections; /* see kube_batch.c */
    json_t *batch;      /* the changes of the next transaction */
    size_t batch_size;
    uint64_t deadline_ms; /* of this pass */
    size_t quota;         /* the changes that the current Service may still add */
    bool is_complete;     /* every Service that differs from its entries is due */
    bool was_rejected;    /* in this pass */
};

void kube_catalog_init(struct kube_catalog *catalog);
void kube_catalog_fini(struct kube_catalog *catalog);

/* Reads the node's owner, and decides which one the writer sets. @uid identifies the Kubernetes
 * cluster, and is empty if it is unknown. E_EXISTS: the node belongs to another cluster or program.
 */
int kube_catalog_check_owner(struct kube_catalog *catalog, const char *uid, struct errmsg *e);

/* Does the same, reads the node's instances and the stored settings, and marks the Services that
 * may differ. An instance that this process does not know is then removed without a delay. */
int kube_catalog_scan(struct kube_catalog *catalog, const char *uid, struct errmsg *e);

/* Compares and writes the changed Services for about a second. Returns 0, E_AGAIN if more changes
 * are due, or an error of kube_writer_transact(). After that, the caller must scan again. */
int kube_catalog_update(struct kube_catalog *catalog, struct errmsg *e);

/* Forgets the changes in the cache, which the next scan covers. */
void kube_catalog_skip(struct kube_catalog *catalog);

/* Forgets the instances, because another process may have changed them. A scan must follow. */
void kube_catalog_forget(struct kube_catalog *catalog);

#endif
