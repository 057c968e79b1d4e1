/* The reduced objects of a Kubernetes cluster, and the keys of the Services that have changed.
 *
 * The watch threads write, and the main thread reads. Any thread may call these functions. A stored
 * object never changes, so a reader may keep a reference to it. */
#ifndef CLI_KUBERNETES_KUBE_CACHE_H_
#define CLI_KUBERNETES_KUBE_CACHE_H_

#include <pthread.h>

#include "cli/kubernetes/kube_object.h"

enum { KUBE_UID_SIZE = 64, KUBE_OBJECTS_MAX = 1000000 /* of one kind */ };

/* The fields are private. */
struct kube_cache {
    pthread_mutex_t mutex;
    json_t *objects[KUBE_KINDS];
    json_t *slices_by_service;
    json_t *changed;
    bool nodes_changed;
    bool current[KUBE_KINDS];
    struct errmsg errors[KUBE_KINDS];
    char uid[KUBE_UID_SIZE];
};

/* A copy of the cache's state. */
struct kube_cache_state {
    bool current;        /* all lists are complete, and all watches work */
    struct errmsg error; /* why it is not current; empty during the first lists */
    char uid[KUBE_UID_SIZE];
    size_t services;
};

void kube_cache_init(struct kube_cache *cache);
void kube_cache_fini(struct kube_cache *cache);

/* Stores @object, or deletes @key if @object is NULL. Takes the reference. A Service with an
 * invalid annotation keeps its previous settings. E_FULL: there are KUBE_OBJECTS_MAX objects. */
int kube_cache_put(struct kube_cache *cache, enum kube_kind kind, const char *key, json_t *object);
/* Replaces all objects of @kind with the members of @objects. */
void kube_cache_replace(struct kube_cache *cache, enum kube_kind kind, json_t *objects);
/* Marks @kind as current if @error is NULL, and otherwise as outdated. */
void kube_cache_report(struct kube_cache *cache, enum kube_kind kind, const struct errmsg *error);
/* Records the UID of the cluster. Returns false if the cache holds objects of another cluster. */
bool kube_cache_identify(struct kube_cache *cache, const char *uid);

struct kube_cache_state kube_cache_state(struct kube_cache *cache);
/* Sets the keys of the changed Services, or with @all of all Services, to 0 in the object @keys. */
void kube_cache_take_changes(struct kube_cache *cache, bool all, json_t *keys);
/* Returns the Service @key and sets its *@targets (kube_mapping.h). The caller releases both. Both
 * are NULL if the Service does not exist or is not selected. */
json_t *kube_cache_map(struct kube_cache *cache, const char *key, json_t **targets);

#endif
