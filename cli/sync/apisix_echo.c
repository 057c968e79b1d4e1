/* The fact "echoes" is a map by the hash of the wanted form. A failed allocation only causes
 * another write, so it is ignored. */
#include "cli/sync/apisix_echo.h"

#include "cli/object.h"

static const char *echo_key(const json_t *wanted)
{
    return object_str(json_object_get(wanted, "labels"), APISIX_HASH_LABEL);
}

static json_t *echo_find(const struct admin_api *api, const json_t *wanted)
{
    return json_object_get(json_object_get(api->facts, "echoes"), echo_key(wanted));
}

void apisix_echo_record(const struct admin_api *api, const json_t *wanted, json_t *echo)
{
    (void)json_object_set(json_object_get(api->facts, "echoes"), echo_key(wanted), echo);
}

void apisix_echo_prune(const struct admin_api *api, json_t *objects)
{
    json_t *kept = json_object();
    for (void *it = json_object_iter(objects); it != NULL;
         it = json_object_iter_next(objects, it)) {
        const json_t *wanted = json_object_iter_value(it);
        json_t *echo = echo_find(api, wanted);
        if (echo != NULL) {
            (void)json_object_set(kept, echo_key(wanted), echo);
        }
    }
    (void)json_object_set_new(api->facts, "echoes", kept);
}

/* The JSON parser limits the depth of the recursion. */
static void echo_revert_members(json_t *stored, json_t *wanted, json_t *echo)
{
    for (void *it = json_object_iter(echo); it != NULL; it = json_object_iter_next(echo, it)) {
        const char *name = json_object_iter_key(it);
        if (json_object_get(wanted, name) == NULL &&
            json_equal(json_object_get(stored, name), json_object_iter_value(it))) {
            (void)json_object_del(stored, name);
        }
    }
    for (void *it = json_object_iter(wanted); it != NULL; it = json_object_iter_next(wanted, it)) {
        const char *name = json_object_iter_key(it);
        json_t *value = json_object_get(stored, name);
        json_t *echoed = json_object_get(echo, name);
        if ((value == NULL && echoed == NULL) || json_equal(value, echoed)) {
            (void)json_object_set(stored, name, json_object_iter_value(it));
        } else if (json_is_object(echoed)) {
            echo_revert_members(value, json_object_iter_value(it), echoed);
        }
    }
}

/* The hash label still reveals a change of the wanted key. */
static void echo_revert_client_key(json_t *stored, const json_t *wanted)
{
    json_t *tls = json_object_get(stored, "tls");
    json_t *key = json_object_get(json_object_get(wanted, "tls"), "client_key");
    const char *text = object_str(tls, "client_key");
    if (key != NULL && text[0] != '\0' && text[0] != '-') { /* PEM is not encrypted */
        (void)json_object_set(tls, "client_key", key);
    }
}

json_t *apisix_echo_revert(const struct admin_api *api, json_t *wanted, const json_t *stored)
{
    json_t *copy = json_deep_copy(stored);
    json_t *echo = echo_find(api, wanted);
    if (echo != NULL) {
        echo_revert_members(copy, wanted, echo);
    } else {
        echo_revert_client_key(copy, wanted);
        echo_revert_client_key(json_object_get(copy, "upstream"),
                               json_object_get(wanted, "upstream"));
    }
    return copy;
}
