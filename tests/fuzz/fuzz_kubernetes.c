/* The events of a Kubernetes watch. The input is read as each kind of object, and as a list. The
 * servers must accept the form of every instance that results. */
#include <assert.h>

#include "cli/kubernetes/kube_mapping.h"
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
    json_t *targets = NULL;
    json_t *service = kube_cache_map(cache, key, &targets);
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
}

static void on_element(void *arg, json_t *element)
{
    (void)arg;
    assert(json_is_object(element));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct kube_selection selection = {.all = true};
    static atomic_bool stopping;
    const struct slice input = slice_of((const char *)data, size);
    struct kube_cache cache;
    kube_cache_init(&cache);
    for (enum kube_kind kind = 0; kind < KUBE_KINDS; kind++) {
        struct kube_watch watch = {
            .kind = kind, .cache = &cache, .selection = &selection, .stopping = &stopping};
        (void)kube_watch_receive(&watch, input); /* it may fail */
        buf_fini(&watch.input);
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
