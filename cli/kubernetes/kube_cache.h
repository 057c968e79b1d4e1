/* The reduced objects of a Kubernetes cluster, and the keys of the Services that have changed.
 *
 * The watch threads write, and the main thread reads. Any thread may call these functions. A stored
 * object never changes, so a reader may keep a reference to it. */
#ifndef CLI_KUBERNETES_KUBE_CACHE_H_
#define CLI_KUBERNETES_KUBE_CACHE_H_

#include <pthread.h>

#include "cli/kubernetes/kube_object.h"

enum { KUBE_UID_SIZE = 64, KUBE_OBJECTS_MAX = 1000000 /* of one kind */ };

enum kube_source_state {
    KUBE_PENDING, /* its first list or watch is incomplete */
    KUBE_CURRENT,
    KUBE_FORBIDDEN, /* the API server returns 403 */
    KUBE_THROTTLED, /* a request has waited for several seconds, and is being repeated */
    KUBE_FAILED,
};

/* The objects of one kind in one namespace. One watch keeps them current. */
struct kube_source {
    enum kube_kind kind;
    const char *namespace; /* NULL: all */
    /* Private. */
    enum kube_source_state state;
    struct errmsg error;
    unsigned generation; /* in which its last list began */
};

struct kube_cache {
    /* Services and EndpointSlices for each namespace, and then Nodes. */
    struct kube_source *sources;
    size_t source_count;
    /* Private. */
    pthread_mutex_t mutex;
    json_t *objects[KUBE_KINDS];
    json_t *slices_by_service;
    json_t *changed;
    size_t unselected; /* Services that are cached only for their warning */
    bool nodes_changed, nodes_wanted;
    unsigned generation;
    char uid[KUBE_UID_SIZE];
};

/* A copy of the cache's state. It ignores Nodes, and namespaces that are forbidden while another
 * one is readable. Those affect only their own Services. */
struct kube_cache_state {
    bool current;            /* all lists are complete, and all watches work */
    bool throttled;          /* throttling is the only reason why it is not current */
    bool relisted;           /* all lists began after the last kube_cache_request_lists() */
    struct errmsg error;     /* why it is not current; empty during the first lists */
    char uid[KUBE_UID_SIZE]; /* empty if it cannot be read */
    size_t services;
};

/* Borrows @namespaces. If the list is empty, the cache covers all namespaces. */
void kube_cache_init(struct kube_cache *cache, const struct flag_list *namespaces);
void kube_cache_fini(struct kube_cache *cache);

/* ---- for the watches ---- */

/* Stores @object, or deletes @key if @object is NULL. Takes the reference.
 * E_FULL: there are KUBE_OBJECTS_MAX objects. */
int kube_cache_put(struct kube_cache *cache, enum kube_kind kind, const char *key, json_t *object);
/* Returns the cached object @key if it equals @object, and otherwise @object. Takes the reference,
 * and returns one. A repeated list thus needs no memory for unchanged objects. */
json_t *kube_cache_share(struct kube_cache *cache,
                         enum kube_kind kind,
                         const char *key,
                         json_t *object);
/* Replaces all objects of @source with the members of @objects, whose list began in @generation. */
void kube_cache_replace(struct kube_cache *cache,
                        struct kube_source *source,
                        json_t *objects,
                        unsigned generation);
/* Sets the state of @source. @error may be NULL. */
void kube_cache_report(struct kube_cache *cache,
                       struct kube_source *source,
                       enum kube_source_state state,
                       const struct errmsg *error);
/* Records the UID of the cluster. Returns false if the cache holds objects of another cluster. */
bool kube_cache_identify(struct kube_cache *cache, const char *uid);
/* Returns a number that changes when every source must be listed again. */
unsigned kube_cache_generation(struct kube_cache *cache);
/* Returns false for Nodes until a Service needs them, and again after they have failed. */
bool kube_cache_wants(struct kube_cache *cache, const struct kube_source *source);

/* ---- for the main thread ---- */

struct kube_cache_state kube_cache_state(struct kube_cache *cache);
void kube_cache_request_lists(struct kube_cache *cache);
/* Sets NAMESPACE.* in the object @errors to the error of each forbidden namespace. */
void kube_cache_add_errors(struct kube_cache *cache, json_t *errors);
/* Sets the keys of the changed Services, or with @all of all Services, to 0 in the object @keys. */
void kube_cache_take_changes(struct kube_cache *cache, bool all, json_t *keys);

/* Sets *@service to the reduced Service @key, or to NULL if it does not exist or is not selected.
 * The caller releases it. Returns false if its namespace is not current. */
bool kube_cache_find(struct kube_cache *cache, const char *key, json_t **service);
/* Returns the new targets (kube_mapping.h) of the resolved @service, and adds its errors to it. If
 * it needs Nodes that are not current, its targets have no address, and its member `lacks_nodes` is
 * true. */
json_t *kube_cache_targets(struct kube_cache *cache, const char *key, json_t *service);

#endif
