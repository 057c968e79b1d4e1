/* The events of a Kubernetes watch. The input is read as each kind of object, and as a list. The
 * servers must accept the form of every instance that results. */
#include <assert.h>

#include "cli/kubernetes/kube_mapping.h"
#include "cli/kubernetes/kube_settings.h"
#include "cli/kubernetes/kube_watch.h"
#include "cli/object.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_instance(const json_t *instance)
{
    const json_t *ports = json_object_get(instance, "Ports");
    size_t defaults = 0;
    for (size_t i = 0; i < json_array_size(ports); i++) {
        defaults += json_is_true(json_object_get(json_array_get(ports, i), "Default"));
    }
    assert(object_str(instance, "Address")[0] != '\0');
    assert(json_object_size(json_object_get(instance, "Meta")) <= 64);
    assert(json_array_size(ports) <= 64 && defaults == (ports != NULL));
}

static void check_service(struct kube_cache *cache, const char *key)
{
    json_t *reduced = NULL;
    (void)kube_cache_find(cache, key, &reduced); /* every source is current */
    if (reduced == NULL || object_bool(reduced, "unselected")) {
        json_decref(reduced);
        return;
    }
    json_t *first = kube_settings_resolve(reduced, &(struct kube_history){.stored = NULL});
    const struct kube_history history = {.stored = json_object_get(first, "settings"),
                                         .has_instances = true};
    json_t *service = kube_settings_resolve(reduced, &history);
    kube_settings_report_ignored(service, reduced);
    json_t *targets =
        object_bool(service, "excluded") ? NULL : kube_cache_targets(cache, key, service);
    const char *name;
    json_t *target;
    json_object_foreach(targets, name, target)
    {
        json_t *instance = kube_mapping_instance(service, target, name);
        assert(kube_mapping_health(target) < KUBE_HEALTH_STATES);
        if (instance != NULL) {
            check_instance(instance);
        }
        json_decref(instance);
    }
    json_decref(targets);
    json_decref(service);
    json_decref(first);
    json_decref(reduced);
}

static void on_element(void *arg, json_t *element)
{
    (void)arg;
    assert(json_is_object(element));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct kube_selection selection = {.all = true, .tag = "k8s"};
    static atomic_bool stopping;
    const struct slice input = slice_of((const char *)data, size);
    struct kube_cache cache;
    kube_cache_init(&cache, &selection.namespaces);
    for (size_t i = 0; i < cache.source_count; i++) {
        struct kube_watch watch = {.source = &cache.sources[i],
                                   .cache = &cache,
                                   .selection = &selection,
                                   .stopping = &stopping};
        (void)kube_watch_receive(&watch, input); /* it may fail */
        buf_fini(&watch.input);
        kube_cache_report(&cache, watch.source, KUBE_CURRENT, NULL);
    }
    json_t *keys = json_object();
    const char *key;
    json_t *value;
    kube_cache_take_changes(&cache, true, keys);
    json_object_foreach(keys, key, value)
    {
        check_service(&cache, key);
    }
    (void)kube_each(input, "items", keys, on_element, NULL, NULL); /* it may fail */
    json_decref(keys);
    kube_cache_fini(&cache);
    return 0;
}
