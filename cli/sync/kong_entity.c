/* The IDs, names and tags of Kong's entities. Makes no request. */
#include <openssl/sha.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/encoding.h"
#include "cli/object.h"
#include "cli/sync/sync_kong.h"

const struct kong_kind kong_upstreams = {"upstreams", "targets", "targets/all", "upstream",
                                         "target"};
const struct kong_kind kong_services = {"services", "plugins", "plugins", "service", "name"};
const struct kong_kind kong_routes = {"routes", "plugins", "plugins", "route", "name"};

int kong_no_memory(struct errmsg *e)
{
    return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
}

const struct kong_kind *kong_kind_of(const char *key)
{
    if (slice_starts(slice_str(key), slice_str(kong_upstreams.collection))) {
        return &kong_upstreams;
    }
    const bool service = slice_starts(slice_str(key), slice_str(kong_services.collection));
    return service ? &kong_services : &kong_routes;
}

json_t *kong_facts(const struct admin_api *api, const char *name)
{
    if (json_object_get(api->facts, name) == NULL) {
        (void)json_object_set_new(api->facts, name, json_object()); /* the result shows a failure */
    }
    return json_object_get(api->facts, name);
}

json_t *kong_find_wanted(const struct admin_api *api, const char *id)
{
    return json_object_get(json_object_get(api->facts, "wanted"), id);
}

static bool is_uuid_dash(size_t position)
{
    return position == 8 || position == 13 || position == 18 || position == 23;
}

void kong_derive_id(const struct admin_api *api,
                    const char *scope,
                    const char *name,
                    char id[KONG_ID_SIZE])
{
    char text[2 * KONG_KEY_SIZE];
    unsigned char digest[SHA256_DIGEST_LENGTH];
    (void)snprintf(text, sizeof text, "%s/%s/%s", api->owner, scope, name);
    SHA256((const unsigned char *)text, strlen(text), digest);
    digest[6] = (unsigned char)((digest[6] & 0x0F) | 0x80); /* version 8 of RFC 9562 */
    digest[8] = (unsigned char)((digest[8] & 0x3F) | 0x80);
    for (size_t at = 0, i = 0; at < KONG_ID_SIZE - 1; i++) {
        if (is_uuid_dash(at)) {
            id[at++] = '-';
        }
        id[at++] = hex_digit(digest[i] >> 4);
        id[at++] = hex_digit(digest[i]);
    }
    id[KONG_ID_SIZE - 1] = '\0';
}

bool kong_is_id(const char *text)
{
    return strlen(text) == KONG_ID_SIZE - 1 &&
           strspn(text, "0123456789abcdef-") == KONG_ID_SIZE - 1;
}

bool kong_is_name(const char *name)
{
    static const char allowed[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.~";
    const size_t length = strlen(name);
    return length <= KONG_NAME_MAX && strspn(name, allowed) == length && strspn(name, ".") < length;
}

const char *kong_find_tag(const json_t *entity, const char *prefix)
{
    const json_t *tags = json_object_get(entity, "tags");
    for (size_t i = 0; i < json_array_size(tags); i++) {
        const char *tag = json_string_value(json_array_get(tags, i));
        if (tag != NULL && strncmp(tag, prefix, strlen(prefix)) == 0) {
            return tag + strlen(prefix);
        }
    }
    return NULL;
}

bool kong_add_tag(json_t *entity, const char *prefix, const char *value)
{
    json_t *old = json_object_get(entity, "tags");
    json_t *tags = json_is_array(old) ? json_copy(old) : json_array();
    return json_object_set_new(entity, "tags", tags) == 0 &&
           json_array_append_new(tags, json_pack("s+", prefix, value)) == 0;
}

bool kong_owns(const struct admin_api *api, const json_t *entity)
{
    return slice_is(slice_str(kong_find_tag(entity, KONG_OWNER_TAG)), api->owner);
}

bool kong_is_protected(const json_t *route)
{
    return slice_is(slice_str(kong_find_tag(route, KONG_AUTH_TAG)), "required");
}

json_t *kong_sorted_values(const json_t *map)
{
    size_t n = 0;
    const char **keys = sorted_names(map, &n);
    json_t *values = json_array();
    for (size_t i = 0; keys != NULL && i < n; i++) {
        (void)json_array_append(values, json_object_get(map, keys[i])); /* the size is checked */
    }
    free(keys);
    if (json_array_size(values) != json_object_size(map)) {
        json_decref(values);
        return NULL;
    }
    return values;
}

json_t *kong_entity_of(json_t *object)
{
    static const char *const omitted[] = {"collection",       "targets",    "plugins",
                                          "foreign_children", "created_at", "updated_at"};
    json_t *entity = json_copy(object);
    if (json_object_size(entity) != json_object_size(object)) {
        json_decref(entity);
        return NULL;
    }
    for (size_t i = 0; i < sizeof omitted / sizeof omitted[0]; i++) {
        (void)json_object_del(entity, omitted[i]); /* it may be absent */
    }
    return entity;
}
