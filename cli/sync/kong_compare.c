/* Decides whether a stored entity has drifted. Makes no request.
 *
 * Each field must have its wanted value, or else the default of Kong's schema. Kong also rewrites
 * some values, such as deprecated plugin settings. For those entities, the response to our own
 * write is recorded, so that they are written once per process and not after each scan.
 *
 * The JSON parser limits the depth of the recursion. */
#include <stdio.h>

#include "cli/object.h"
#include "cli/sync/sync_kong.h"

enum { ACCEPTED_MAX = 100000 };

/* A schema's fields are a list of objects with one member each. */
static json_t *kong_find_field(const json_t *fields, const char *name)
{
    for (size_t i = 0; i < json_array_size(fields); i++) {
        json_t *field = json_object_get(json_array_get(fields, i), name);
        if (field != NULL) {
            return field;
        }
    }
    return NULL;
}

static bool record_matches(const json_t *fields,
                           const json_t *base_fields,
                           json_t *wanted,
                           json_t *stored);

/* @wanted is NULL if the configuration omits the field. */
static bool value_matches(const json_t *field, json_t *wanted, json_t *stored)
{
    if (wanted == NULL && json_is_true(json_object_get(field, "auto"))) {
        return true;
    }
    wanted = wanted != NULL ? wanted : json_object_get(field, "default");
    const json_t *fields = json_object_get(field, "fields");
    if (fields != NULL && json_is_object(stored) && !json_is_null(wanted)) {
        return record_matches(fields, NULL, wanted, stored);
    }
    if (json_array_size(wanted) > 0) {
        bool same = json_array_size(stored) == json_array_size(wanted);
        for (size_t i = 0; same && i < json_array_size(wanted); i++) {
            same = value_matches(json_object_get(field, "elements"), json_array_get(wanted, i),
                                 json_array_get(stored, i));
        }
        return same;
    }
    if (wanted == NULL) {
        return json_is_null(stored);
    }
    return sync_json_contains(stored, wanted) && sync_json_contains(wanted, stored);
}

static bool is_timestamp(const char *name)
{
    return strcmp(name, "created_at") == 0 || strcmp(name, "updated_at") == 0;
}

/* Members that are in neither list of fields are the driver's own, or aliases of other fields. A
 * wanted member that Kong does not return is covered by the hash tag. */
static bool record_matches(const json_t *fields,
                           const json_t *base_fields,
                           json_t *wanted,
                           json_t *stored)
{
    for (void *it = json_object_iter(stored); it != NULL; it = json_object_iter_next(stored, it)) {
        const char *name = json_object_iter_key(it);
        const json_t *field = kong_find_field(fields, name);
        field = field != NULL ? field : kong_find_field(base_fields, name);
        if (field != NULL && !is_timestamp(name) &&
            !value_matches(field, json_object_get(wanted, name), json_object_iter_value(it))) {
            return false;
        }
    }
    return true;
}

static bool matches_schema(const struct admin_api *api,
                           const char *collection,
                           json_t *wanted,
                           json_t *stored)
{
    const json_t *schemas = kong_facts(api, "schemas");
    const json_t *base_fields = json_object_get(schemas, collection);
    const json_t *fields = base_fields;
    if (strcmp(collection, "plugins") == 0) {
        char path[KONG_KEY_SIZE];
        (void)snprintf(path, sizeof path, "plugins/%s", object_str(wanted, "name"));
        fields = json_object_get(schemas, path);
    }
    return json_array_size(fields) > 0 && json_array_size(base_fields) > 0 &&
           json_equal(json_object_get(wanted, "tags"), json_object_get(stored, "tags")) &&
           record_matches(fields, base_fields, wanted, stored);
}

static bool hash_pair(json_t *wanted, json_t *stored, char hash[SYNC_HASH_SIZE])
{
    json_t *pair = json_pack("[oo]", kong_entity_of(wanted), kong_entity_of(stored));
    const bool ok = pair != NULL && sync_json_hash(pair, hash) == 0;
    json_decref(pair);
    return ok;
}

bool kong_entity_matches(const struct admin_api *api,
                         const char *collection,
                         json_t *wanted,
                         json_t *stored)
{
    char hash[SYNC_HASH_SIZE];
    if (stored == NULL) {
        return false;
    }
    const char *accepted = object_str(kong_facts(api, "accepted"), object_str(wanted, "id"));
    return matches_schema(api, collection, wanted, stored) ||
           (accepted[0] != '\0' && hash_pair(wanted, stored, hash) && strcmp(hash, accepted) == 0);
}

bool kong_children_match(const struct admin_api *api, json_t *wanted, json_t *stored)
{
    const char *collection = kong_kind_of(object_str(wanted, "collection"))->children;
    const json_t *wanted_list = json_object_get(wanted, collection);
    const json_t *stored_list = json_object_get(stored, collection);
    bool same = stored != NULL && json_array_size(wanted_list) == json_array_size(stored_list);
    for (size_t i = 0; same && i < json_array_size(wanted_list); i++) {
        same = kong_entity_matches(api, collection, json_array_get(wanted_list, i),
                                   json_array_get(stored_list, i));
    }
    return same;
}

void kong_accept(const struct admin_api *api,
                 const char *collection,
                 json_t *wanted,
                 json_t *response)
{
    char hash[SYNC_HASH_SIZE];
    json_t *accepted = kong_facts(api, "accepted");
    if (!json_is_object(response) || matches_schema(api, collection, wanted, response) ||
        !hash_pair(wanted, response, hash)) {
        return;
    }
    /* A lost entry only causes another write. */
    if (json_object_size(accepted) >= ACCEPTED_MAX) {
        (void)json_object_clear(accepted);
    }
    (void)json_object_set_new(accepted, object_str(wanted, "id"), json_string(hash));
}
