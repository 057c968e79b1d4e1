/* Compares the wanted and stored forms of a gateway's objects. Pure. */
#include <openssl/sha.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/encoding.h"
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

int sync_json_hash(const json_t *value, char hash[SYNC_HASH_SIZE])
{
    unsigned char digest[SHA256_DIGEST_LENGTH];
    char *text = json_dumps(value, JSON_COMPACT | JSON_SORT_KEYS | JSON_ENCODE_ANY);
    if (text == NULL) {
        return E_NOMEM;
    }
    SHA256((const unsigned char *)text, strlen(text), digest);
    free(text);
    for (size_t i = 0; i < SYNC_HASH_SIZE / 2; i++) {
        hash[2 * i] = hex_digit(digest[i] >> 4);
        hash[(2 * i) + 1] = hex_digit(digest[i]);
    }
    hash[SYNC_HASH_SIZE - 1] = '\0';
    return 0;
}
