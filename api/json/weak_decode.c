#include "api/json/weak_decode.h"

#include <errno.h>
#include <math.h>
#include <stdlib.h>

#include "base/text/json.h"

static json_t *weak_string(json_t *value)
{
    if (!json_is_number(value) && !json_is_boolean(value)) {
        return json_is_string(value) ? json_incref(value) : NULL;
    }
    struct buf text = BUF_INIT;
    struct json writer = json_to(&text);
    json_f64(&writer, json_is_true(value) ? 1 : json_number_value(value));
    json_t *out = buf_ok(&text) ? json_stringn(text.p, text.len) : NULL;
    buf_fini(&text);
    return out;
}

static json_t *weak_integer(json_t *value)
{
    if (json_string_length(value) > 0) {
        char *end;
        errno = 0;
        const long long number = strtoll(json_string_value(value), &end, 0);
        return errno == 0 && *end == '\0' ? json_integer(number) : NULL;
    }
    if (json_is_boolean(value) || (json_is_real(value) && fabs(json_real_value(value)) < 9e18)) {
        return json_integer(json_is_true(value) ? 1 : (json_int_t)json_real_value(value));
    }
    return json_is_integer(value) ? json_incref(value) : NULL;
}

/* A single value is a list with that value, and an empty object is an empty list. */
static json_t *weak_list(json_t *value)
{
    json_t *out = json_array();
    const bool single =
        !json_is_array(value) && (!json_is_object(value) || json_object_size(value) > 0);
    for (size_t i = 0; i < (single ? 1 : json_array_size(value)); i++) {
        json_t *item = single ? value : json_array_get(value, i);
        if (json_array_append_new(out, weak_decode(item, JSON_STRING)) != 0) {
            json_decref(out);
            return NULL;
        }
    }
    return out;
}

/* The objects of a list are merged. */
static json_t *weak_map(json_t *value)
{
    json_t *out = json_object();
    for (size_t i = 0; i < (json_is_array(value) ? json_array_size(value) : 1); i++) {
        json_t *part = json_is_array(value) ? json_array_get(value, i) : value;
        bool valid = json_is_object(part);
        for (void *at = json_object_iter(part); valid && at != NULL;
             at = json_object_iter_next(part, at)) {
            json_t *text = weak_decode(json_object_iter_value(at), JSON_STRING);
            valid = json_object_set_new(out, json_object_iter_key(at), text) == 0;
        }
        if (!valid) {
            json_decref(out);
            return NULL;
        }
    }
    return out;
}

json_t *weak_decode(json_t *value, json_type type)
{
    if (json_is_null(value)) {
        return json_null();
    }
    switch (type) {
        case JSON_INTEGER:
            return weak_integer(value);
        case JSON_ARRAY:
            return weak_list(value);
        case JSON_OBJECT:
            return weak_map(value);
        default:
            return weak_string(value);
    }
}
