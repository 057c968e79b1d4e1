/* Estimates when all workers of all Kong nodes have loaded a change. No endpoint confirms that.
 *
 * Times count from this process's own first observation, so they also cover the writes of a second
 * copy or an earlier run. Without memory, a wait starts again. */
#include "base/clock.h"
#include "base/vector.h"
#include "cli/object.h"
#include "cli/sync/sync_kong.h"

enum {
    REBUILD_MIN_MS = 400,
    REBUILD_PLUGINS_PER_MS = 2,
    REBUILD_PAGE_SIZE = 1000, /* with more plugins, each plugin write restarts a rebuild */
    DRAINING_EXPIRY_MS = 600000
};

/* "survey_ms" is the time in which Kong last read all plugins, including those of other owners. */
json_int_t kong_loading_ms(const struct admin_api *api)
{
    const json_int_t own_ms = object_int(api->facts, "plugin_count") / REBUILD_PLUGINS_PER_MS;
    return object_int(api->facts, "polling_ms") + REBUILD_MIN_MS +
           MAX(own_ms, object_int(api->facts, "survey_ms"));
}

bool kong_plugins_loaded(const struct admin_api *api, const json_t *service)
{
    char hash[SYNC_HASH_SIZE];
    const json_int_t now_ms = (json_int_t)clock_mono_ms();
    const json_t *plugins = json_object_get(service, "plugins");
    const char *id = object_str(service, "id");
    json_t *loading = kong_facts(api, "loading");
    json_t *entry = json_object_get(loading, id);
    if (json_array_size(plugins) == 0) {
        return true;
    }
    /* The hash includes the timestamps, so it changes when a plugin is created again. */
    if (sync_json_hash(plugins, hash) != 0) {
        return false;
    }
    if (strcmp(object_str(entry, "hash"), hash) != 0) {
        (void)json_object_set_new(loading, id, json_pack("{ss,sI}", "hash", hash, "since", now_ms));
        return false;
    }
    json_int_t since_ms = object_int(entry, "since");
    if (object_int(api->facts, "plugin_count") > REBUILD_PAGE_SIZE) {
        since_ms = MAX(since_ms, object_int(api->facts, "plugin_written_ms"));
    }
    if (now_ms >= since_ms + kong_loading_ms(api)) {
        (void)json_object_set_new(entry, "loaded", json_true());
    }
    return json_is_true(json_object_get(entry, "loaded"));
}

bool kong_routes_settled(const struct admin_api *api, const json_t *service, bool has_routes)
{
    const json_int_t now_ms = (json_int_t)clock_mono_ms();
    const char *id = object_str(service, "id");
    json_t *draining = kong_facts(api, "draining");
    const json_t *entry = json_object_get(draining, id);
    const bool unchanged =
        entry != NULL && json_is_true(json_object_get(entry, "has_routes")) == has_routes;
    const json_int_t since_ms = unchanged ? object_int(entry, "since") : now_ms;
    if (json_object_set_new(draining, id,
                            json_pack("{sb,sI,sI,ss}", "has_routes", has_routes, "since", since_ms,
                                      "seen", now_ms, "host", object_str(service, "host"))) != 0) {
        (void)json_object_del(draining, id);
    }
    return now_ms >= since_ms + kong_loading_ms(api);
}

void kong_prune_delays(const struct admin_api *api)
{
    const json_int_t expired_ms = (json_int_t)clock_mono_ms() - DRAINING_EXPIRY_MS;
    json_t *loading = kong_facts(api, "loading");
    json_t *draining = kong_facts(api, "draining");
    void *next = NULL;
    for (void *it = json_object_iter(loading); it != NULL; it = next) {
        next = json_object_iter_next(loading, it);
        if (kong_find_wanted(api, json_object_iter_key(it)) == NULL) {
            (void)json_object_del(loading, json_object_iter_key(it)); /* it is present */
        }
    }
    for (void *it = json_object_iter(draining); it != NULL; it = next) {
        next = json_object_iter_next(draining, it);
        if (kong_find_wanted(api, json_object_iter_key(it)) != NULL ||
            object_int(json_object_iter_value(it), "seen") < expired_ms) {
            (void)json_object_del(draining, json_object_iter_key(it)); /* it is present */
        }
    }
}
