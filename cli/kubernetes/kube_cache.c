/* One mutex protects everything, and no function does I/O while it holds the mutex. */
#include "cli/kubernetes/kube_cache.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/vector.h"
#include "cli/kubernetes/kube_mapping.h"
#include "cli/kubernetes/kube_settings.h"
#include "cli/object.h"

void kube_cache_init(struct kube_cache *cache, const struct flag_list *namespaces)
{
    const size_t count = 2 * MAX(namespaces->n, (size_t)1) + 1;
    *cache = (struct kube_cache){.sources = kube_allocate(count, sizeof *cache->sources),
                                 .source_count = count,
                                 .mutex = PTHREAD_MUTEX_INITIALIZER,
                                 .slices_by_service = kube_new(json_object()),
                                 .changed = kube_new(json_object())};
    for (size_t i = 0; i < count - 1; i++) {
        cache->sources[i].kind = i % 2 == 0 ? KUBE_SERVICE : KUBE_SLICE;
        cache->sources[i].namespace = namespaces->n > 0 ? namespaces->items[i / 2] : NULL;
    }
    cache->sources[count - 1].kind = KUBE_NODE;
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
    free(cache->sources);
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
    if (previous == object || json_equal(previous, object)) {
        json_decref(object);
        return;
    }
    if (kind == KUBE_SERVICE) {
        kube_set(cache->changed, key, json_null());
        cache->unselected += object_bool(object, "unselected");
        cache->unselected -= object_bool(previous, "unselected");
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

json_t *kube_cache_share(struct kube_cache *cache,
                         enum kube_kind kind,
                         const char *key,
                         json_t *object)
{
    pthread_mutex_lock(&cache->mutex);
    json_t *cached = json_object_get(cache->objects[kind], key);
    json_t *shared = json_incref(json_equal(cached, object) ? cached : object);
    pthread_mutex_unlock(&cache->mutex);
    json_decref(object);
    return shared;
}

static bool source_has_key(const struct kube_source *source, const char *key)
{
    return source->namespace == NULL ||
           slice_is(slice_of(key, strcspn(key, ".")), source->namespace);
}

void kube_cache_replace(struct kube_cache *cache,
                        struct kube_source *source,
                        json_t *objects,
                        unsigned generation)
{
    const char *key;
    json_t *object;
    void *next;
    pthread_mutex_lock(&cache->mutex);
    json_object_foreach_safe(cache->objects[source->kind], next, key, object)
    {
        if (source_has_key(source, key) && json_object_get(objects, key) == NULL) {
            cache_store(cache, source->kind, key, NULL);
        }
    }
    json_object_foreach(objects, key, object)
    {
        cache_store(cache, source->kind, key, json_incref(object));
    }
    cache->nodes_changed = cache->nodes_changed || source->kind == KUBE_NODE;
    source->generation = generation;
    pthread_mutex_unlock(&cache->mutex);
}

void kube_cache_report(struct kube_cache *cache,
                       struct kube_source *source,
                       enum kube_source_state state,
                       const struct errmsg *error)
{
    pthread_mutex_lock(&cache->mutex);
    if (source->kind == KUBE_NODE && (state != KUBE_CURRENT || source->state != KUBE_CURRENT)) {
        /* A Service that still needs the Nodes asks for them again. */
        cache->nodes_wanted = state == KUBE_CURRENT;
        cache->nodes_changed = true;
    }
    source->state = state;
    source->error = error != NULL ? *error : (struct errmsg){""};
    pthread_mutex_unlock(&cache->mutex);
}

unsigned kube_cache_generation(struct kube_cache *cache)
{
    pthread_mutex_lock(&cache->mutex);
    const unsigned generation = cache->generation;
    pthread_mutex_unlock(&cache->mutex);
    return generation;
}

void kube_cache_request_lists(struct kube_cache *cache)
{
    pthread_mutex_lock(&cache->mutex);
    cache->generation++;
    pthread_mutex_unlock(&cache->mutex);
}

bool kube_cache_wants(struct kube_cache *cache, const struct kube_source *source)
{
    pthread_mutex_lock(&cache->mutex);
    const bool wanted = source->kind != KUBE_NODE || cache->nodes_wanted;
    pthread_mutex_unlock(&cache->mutex);
    return wanted;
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

/* Returns the forbidden one of a namespace's two sources, which start at @pair, or NULL. */
static const struct kube_source *pair_forbidden(const struct kube_source *pair)
{
    return pair[0].state == KUBE_FORBIDDEN   ? &pair[0]
           : pair[1].state == KUBE_FORBIDDEN ? &pair[1]
                                             : NULL;
}

static bool source_is_usable(const struct kube_cache *cache, const struct kube_source *source)
{
    return source->state == KUBE_CURRENT && source->generation == cache->generation;
}

void kube_cache_add_errors(struct kube_cache *cache, json_t *errors)
{
    pthread_mutex_lock(&cache->mutex);
    for (size_t i = 0; i + 1 < cache->source_count; i += 2) {
        const struct kube_source *forbidden = pair_forbidden(&cache->sources[i]);
        if (forbidden != NULL && forbidden->namespace != NULL) {
            char key[KUBE_KEY_SIZE];
            (void)snprintf(key, sizeof key, "%s.*", forbidden->namespace);
            kube_set(errors, key, kube_text(slice_str(forbidden->error.text)));
        }
    }
    pthread_mutex_unlock(&cache->mutex);
}

struct kube_cache_state kube_cache_state(struct kube_cache *cache)
{
    struct kube_cache_state state = {.current = true, .throttled = true, .relisted = true};
    bool any_allowed = false;
    pthread_mutex_lock(&cache->mutex);
    for (size_t i = 0; i + 1 < cache->source_count; i++) {
        const struct kube_source *source = &cache->sources[i];
        if (pair_forbidden(&cache->sources[i - i % 2]) == NULL) {
            any_allowed = true;
            state.current = state.current && source->state == KUBE_CURRENT;
            state.throttled = state.throttled &&
                              (source->state == KUBE_CURRENT || source->state == KUBE_THROTTLED);
            state.relisted = state.relisted && source_is_usable(cache, source);
            state.error = state.error.text[0] != '\0' ? state.error : source->error;
        }
    }
    if (!any_allowed) {
        state = (struct kube_cache_state){.error = pair_forbidden(cache->sources)->error};
    }
    state.throttled = state.throttled && !state.current;
    memcpy(state.uid, cache->uid, sizeof state.uid);
    state.services = json_object_size(cache->objects[KUBE_SERVICE]) - cache->unselected;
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

bool kube_cache_find(struct kube_cache *cache, const char *key, json_t **service)
{
    bool usable = true;
    pthread_mutex_lock(&cache->mutex);
    for (size_t i = 0; usable && i + 1 < cache->source_count; i++) {
        const struct kube_source *source = &cache->sources[i];
        usable = !source_has_key(source, key) || source_is_usable(cache, source);
    }
    *service = usable ? json_incref(json_object_get(cache->objects[KUBE_SERVICE], key)) : NULL;
    pthread_mutex_unlock(&cache->mutex);
    return usable;
}

json_t *kube_cache_targets(struct kube_cache *cache, const char *key, json_t *service)
{
    pthread_mutex_lock(&cache->mutex);
    const struct kube_source *nodes = &cache->sources[cache->source_count - 1];
    const bool needs_nodes = kube_mapping_needs_nodes(service);
    const bool lacks_nodes = needs_nodes && !source_is_usable(cache, nodes);
    json_t *slices = json_object_get(cache->slices_by_service, key);
    cache->nodes_wanted = cache->nodes_wanted || needs_nodes;
    kube_mapping_choose_port(service, slices);
    json_t *targets =
        kube_mapping_targets(service, slices, lacks_nodes ? NULL : cache->objects[KUBE_NODE]);
    kube_set(service, "lacks_nodes", json_boolean(lacks_nodes));
    if (!lacks_nodes) {
        kube_mapping_report_omitted(service, targets);
    } else if (nodes->error.text[0] != '\0') {
        kube_settings_add_error(service,
                                "%s; to register the pods instead of their nodes, set "
                                "rollcall/address: pod",
                                nodes->error.text);
    }
    pthread_mutex_unlock(&cache->mutex);
    return targets;
}
