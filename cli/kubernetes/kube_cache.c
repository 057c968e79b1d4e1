/* One mutex protects everything, and no function does I/O while it holds the mutex. */
#include "cli/kubernetes/kube_cache.h"

#include <stdio.h>

#include "cli/kubernetes/kube_mapping.h"
#include "cli/object.h"

void kube_cache_init(struct kube_cache *cache)
{
    *cache = (struct kube_cache){.mutex = PTHREAD_MUTEX_INITIALIZER,
                                 .slices_by_service = kube_new(json_object()),
                                 .changed = kube_new(json_object())};
    for (size_t kind = 0; kind < KUBE_KINDS; kind++) {
        cache->objects[kind] = kube_new(json_object());
    }
}

void kube_cache_fini(struct kube_cache *cache)
{
    for (size_t kind = 0; kind < KUBE_KINDS; kind++) {
        json_decref(cache->objects[kind]);
    }
    json_decref(cache->slices_by_service);
    json_decref(cache->changed);
    pthread_mutex_destroy(&cache->mutex);
}

/* Replaces the slice @previous by @slice in the index. Either may be NULL. A changed slice moves to
 * the end of its Service's slices. */
static void cache_index_slice(struct kube_cache *cache,
                              const char *key,
                              const json_t *previous,
                              json_t *slice)
{
    if (previous != NULL) {
        const char *service = object_str(previous, "service");
        json_t *slices = kube_child(cache->slices_by_service, service);
        (void)json_object_del(slices, key); /* it exists */
        if (json_object_size(slices) == 0) {
            (void)json_object_del(cache->slices_by_service, service);
        }
        kube_set(cache->changed, service, json_null());
    }
    if (slice != NULL) {
        const char *service = object_str(slice, "service");
        kube_set(kube_child(cache->slices_by_service, service), key, json_incref(slice));
        kube_set(cache->changed, service, json_null());
    }
}

/* Takes the reference to @object. The caller holds the mutex. */
static void cache_store(struct kube_cache *cache,
                        enum kube_kind kind,
                        const char *key,
                        json_t *object)
{
    json_t *previous = json_object_get(cache->objects[kind], key);
    json_t *error = json_object_get(object, "error");
    if (error != NULL && json_object_get(previous, "template") != NULL) {
        json_t *kept = kube_new(json_copy(previous));
        kube_set(kept, "error", json_incref(error));
        json_decref(object);
        object = kept;
    }
    if (previous == object || json_equal(previous, object)) {
        json_decref(object);
        return;
    }
    if (kind == KUBE_SERVICE) {
        kube_set(cache->changed, key, json_null());
    } else if (kind == KUBE_SLICE) {
        cache_index_slice(cache, key, previous, object);
    } else {
        cache->nodes_changed = true;
    }
    if (object != NULL) {
        kube_set(cache->objects[kind], key, object);
    } else {
        (void)json_object_del(cache->objects[kind], key); /* it exists */
    }
}

int kube_cache_put(struct kube_cache *cache, enum kube_kind kind, const char *key, json_t *object)
{
    pthread_mutex_lock(&cache->mutex);
    cache_store(cache, kind, key, object);
    const bool full = json_object_size(cache->objects[kind]) > KUBE_OBJECTS_MAX;
    pthread_mutex_unlock(&cache->mutex);
    return full ? E_FULL : 0;
}

void kube_cache_replace(struct kube_cache *cache, enum kube_kind kind, json_t *objects)
{
    const char *key;
    json_t *object;
    void *next;
    pthread_mutex_lock(&cache->mutex);
    json_object_foreach_safe(cache->objects[kind], next, key, object)
    {
        if (json_object_get(objects, key) == NULL) {
            cache_store(cache, kind, key, NULL);
        }
    }
    json_object_foreach(objects, key, object)
    {
        cache_store(cache, kind, key, json_incref(object));
    }
    pthread_mutex_unlock(&cache->mutex);
}

void kube_cache_report(struct kube_cache *cache, enum kube_kind kind, const struct errmsg *error)
{
    pthread_mutex_lock(&cache->mutex);
    cache->current[kind] = error == NULL;
    cache->errors[kind] = error != NULL ? *error : (struct errmsg){""};
    pthread_mutex_unlock(&cache->mutex);
}

bool kube_cache_identify(struct kube_cache *cache, const char *uid)
{
    pthread_mutex_lock(&cache->mutex);
    if (cache->uid[0] == '\0') {
        (void)snprintf(cache->uid, sizeof cache->uid, "%s", uid);
    }
    const bool same = strcmp(cache->uid, uid) == 0;
    pthread_mutex_unlock(&cache->mutex);
    return same;
}

struct kube_cache_state kube_cache_state(struct kube_cache *cache)
{
    struct kube_cache_state state = {.current = true};
    pthread_mutex_lock(&cache->mutex);
    for (size_t kind = 0; kind < KUBE_KINDS; kind++) {
        state.current = state.current && cache->current[kind];
        state.error = state.error.text[0] != '\0' ? state.error : cache->errors[kind];
    }
    memcpy(state.uid, cache->uid, sizeof state.uid);
    state.services = json_object_size(cache->objects[KUBE_SERVICE]);
    pthread_mutex_unlock(&cache->mutex);
    return state;
}

void kube_cache_take_changes(struct kube_cache *cache, bool all, json_t *keys)
{
    const char *key;
    json_t *value;
    pthread_mutex_lock(&cache->mutex);
    json_object_foreach(cache->changed, key, value)
    {
        kube_set(keys, key, json_integer(0));
    }
    json_object_foreach(all || cache->nodes_changed ? cache->objects[KUBE_SERVICE] : NULL, key,
                        value)
    {
        if (all || strcmp(object_str(value, "type"), "NodePort") == 0) {
            kube_set(keys, key, json_integer(0));
        }
    }
    (void)json_object_clear(cache->changed); /* it is an object */
    cache->nodes_changed = false;
    pthread_mutex_unlock(&cache->mutex);
}

json_t *kube_cache_map(struct kube_cache *cache, const char *key, json_t **targets)
{
    pthread_mutex_lock(&cache->mutex);
    json_t *service = json_incref(json_object_get(cache->objects[KUBE_SERVICE], key));
    json_t *slices = json_object_get(cache->slices_by_service, key);
    *targets =
        service != NULL ? kube_mapping_targets(service, slices, cache->objects[KUBE_NODE]) : NULL;
    pthread_mutex_unlock(&cache->mutex);
    return service;
}
