/* Compares the wanted and stored forms of a gateway's objects. Pure. */
#include <stdio.h>

#include "base/hash.h"
#include "cli/sync/sync_driver.h"

static bool is_empty_table(const json_t *value)
{
    return (json_is_array(value) && json_array_size(value) == 0) ||
           (json_is_object(value) && json_object_size(value) == 0);
}

/* APISIX stores numbers with 14 significant digits. */
static bool is_same_number(double a, double b)
{
    char first[32];
    char second[32];
    if (a == b) {
        return true;
    }
    (void)snprintf(first, sizeof first, "%.14g", a);
    (void)snprintf(second, sizeof second, "%.14g", b);
    return strcmp(first, second) == 0;
}

/* The JSON parser limits the depth of the recursion. */
bool sync_json_contains(json_t *stored, json_t *wanted)
{
    if (json_is_number(wanted)) {
        return json_is_number(stored) &&
               is_same_number(json_number_value(stored), json_number_value(wanted));
    }
    if (is_empty_table(wanted) && is_empty_table(stored)) {
        return true;
    }
    if (json_is_array(wanted)) {
        bool same = json_is_array(stored) && json_array_size(stored) == json_array_size(wanted);
        for (size_t i = 0; same && i < json_array_size(wanted); i++) {
            same = sync_json_contains(json_array_get(stored, i), json_array_get(wanted, i));
        }
        return same;
    }
    if (!json_is_object(wanted)) {
        return json_equal(stored, wanted) || (stored == NULL && json_is_null(wanted));
    }
    bool same = json_is_object(stored);
    for (void *it = json_object_iter(wanted); same && it != NULL;
         it = json_object_iter_next(wanted, it)) {
        same = sync_json_contains(json_object_get(stored, json_object_iter_key(it)),
                                  json_object_iter_value(it));
    }
    return same;
}

/* Every change hashes all objects, so this function avoids serializing them. The hashes of members
 * are added up, which makes their order irrelevant. */
static uint64_t hash_value(json_t *value)
{
    if (value == NULL) {
        return 0;
    }
    uint64_t hash = hash64_step(HASH64_INIT, (unsigned char)json_typeof(value));
    if (json_is_string(value)) {
        return hash64_mix(
            hash64(hash, slice_of(json_string_value(value), json_string_length(value))));
    }
    if (json_is_number(value)) {
        const double number = json_number_value(value);
        uint64_t bits;
        memcpy(&bits, &number, sizeof bits);
        return hash64_mix(hash ^ bits);
    }
    for (size_t i = 0; i < json_array_size(value); i++) {
        hash = hash64_mix(hash ^ hash_value(json_array_get(value, i)));
    }
    for (void *it = json_object_iter(value); it != NULL; it = json_object_iter_next(value, it)) {
        const uint64_t member = hash_value(json_object_iter_value(it));
        hash += hash64_mix(hash64(member, slice_str(json_object_iter_key(it))));
    }
    return hash64_mix(hash);
}

int sync_json_hash(const json_t *value, char hash[SYNC_HASH_SIZE])
{
    if (value == NULL) {
        return E_NOMEM;
    }
    const union { /* Jansson has no iterator for const objects */
        const json_t *given;
        json_t *iterable;
    } object = {value};
    (void)snprintf(hash, SYNC_HASH_SIZE, "%016llx",
                   (unsigned long long)hash_value(object.iterable));
    return 0;
}
