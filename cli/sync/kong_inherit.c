/* Gives the copies of a route the plugins that other owners attached to the original.
 *
 * With a traditional router, a copy receives a part of the original's requests. The fact
 * "foreign_plugins" has a map of plugins for the ID of each route. */
#include <stdio.h>

#include "cli/object.h"
#include "cli/sync/sync_kong.h"

struct foreign_plugins {
    const struct admin_api *api;
    json_t *by_route;
};

static int on_listed_plugin(void *arg, json_t *plugin, struct errmsg *e)
{
    static const char *const unique[] = {"id", "instance_name", "route", "service", "tags"};
    const struct foreign_plugins *found = arg;
    const char *route = object_str(json_object_get(plugin, "route"), "id");
    if (route[0] == '\0' || kong_owns(found->api, plugin)) {
        return 0;
    }
    char key[KONG_KEY_SIZE];
    (void)snprintf(key, sizeof key, "%s%s%s", object_str(plugin, "name"),
                   object_str(json_object_get(plugin, "consumer"), "id"),
                   object_str(json_object_get(plugin, "consumer_group"), "id"));
    json_t *settings = kong_entity_of(plugin);
    for (size_t i = 0; i < sizeof unique / sizeof unique[0]; i++) {
        (void)json_object_del(settings, unique[i]); /* it may be absent */
    }
    if (json_object_get(found->by_route, route) == NULL) {
        (void)json_object_set_new(found->by_route, route, json_object()); /* the next call fails */
    }
    json_t *siblings = json_object_get(found->by_route, route);
    return json_object_set_new(siblings, key, settings) == 0 ? 0 : kong_no_memory(e);
}

int kong_read_foreign_plugins(struct admin_api *api, struct errmsg *e)
{
    struct foreign_plugins found = {api, json_object()};
    int rc = kong_list(api, "/plugins?", on_listed_plugin, &found, e);
    if (rc == 0 && !json_equal(found.by_route, kong_facts(api, "foreign_plugins"))) {
        api->needs_split = true;
        if (json_object_set(api->facts, "foreign_plugins", found.by_route) != 0) {
            rc = kong_no_memory(e);
        }
    }
    json_decref(found.by_route);
    return rc;
}

bool kong_is_copy(const json_t *route, const json_t *original)
{
    const struct slice name = slice_str(object_str(route, "name"));
    const struct slice prefix = slice_str(object_str(original, "name"));
    return slice_starts(name, prefix) &&
           slice_starts(slice_from(name, prefix.len), SLICE_LIT("..")) &&
           json_equal(json_object_get(route, "paths"), json_object_get(original, "paths"));
}

static json_t *foreign_plugins_of(const struct admin_api *api, const json_t *route)
{
    char id[KONG_ID_SIZE];
    kong_derive_id(api, kong_routes.collection, object_str(route, "name"), id);
    return json_object_get(kong_facts(api, "foreign_plugins"), id);
}

static bool plugin_is_enabled(const json_t *plugin)
{
    return plugin != NULL && !json_is_false(json_object_get(plugin, "enabled"));
}

/* Make @route a protected one, which is blocked until Kong has loaded its plugins. */
static bool protect_route(json_t *route)
{
    json_t *tags = json_object_get(route, "tags");
    for (size_t i = 0; i < json_array_size(tags); i++) {
        const char *tag = json_string_value(json_array_get(tags, i));
        if (slice_starts(slice_str(tag), SLICE_LIT(KONG_AUTH_TAG))) {
            return json_array_set_new(tags, i, json_string(KONG_AUTH_TAG "required")) == 0;
        }
    }
    return true;
}

/* Add a hash of the hosts to the name, as the server does for a protected copy. A change of the
 * hosts then replaces the copy, and the old one stays until the open routes are deleted. */
static bool name_after_hosts(json_t *copy)
{
    char hash[SYNC_HASH_SIZE];
    const json_t *hosts = json_object_get(copy, "hosts");
    return hosts == NULL ||
           (sync_json_hash(hosts, hash) == 0 &&
            json_object_set_new(copy, "name",
                                json_pack("s++", object_str(copy, "name"), "-", hash)) == 0);
}

bool kong_inherit(const struct admin_api *api,
                  json_t *copy,
                  const json_t *original,
                  const struct plugin_sets *sets)
{
    json_t *plugins = foreign_plugins_of(api, original);
    const json_t *of_copy = foreign_plugins_of(api, copy);
    const bool was_protected = kong_is_protected(copy);
    bool ok = true;
    for (void *it = json_object_iter(plugins); ok && it != NULL;
         it = json_object_iter_next(plugins, it)) {
        const char *key = json_object_iter_key(it);
        json_t *plugin = json_object_iter_value(it);
        const json_t *attached = json_object_get(of_copy, key);
        if (!plugin_is_enabled(plugin) || plugin_is_enabled(attached)) {
            continue;
        }
        if (kong_is_access_plugin(object_str(plugin, "name"))) {
            ok = json_object_set(sets->access, key, plugin) == 0 && protect_route(copy);
        } else if (attached == NULL) { /* a route cannot have a plugin twice */
            ok = json_object_set(sets->others, key, plugin) == 0;
        }
    }
    /* A new name would separate the copy from the plugins that are attached to it. */
    return ok &&
           (kong_is_protected(copy) == was_protected || of_copy != NULL || name_after_hosts(copy));
}
