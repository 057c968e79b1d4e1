#include "cli/object.h"

#include <stdlib.h>
#include <string.h>

const char *object_str(const json_t *object, const char *key)
{
    const char *text = json_string_value(json_object_get(object, key));
    return text != NULL ? text : "";
}

long long object_int(const json_t *object, const char *key)
{
    return (long long)json_integer_value(json_object_get(object, key));
}

bool object_bool(const json_t *object, const char *key)
{
    return json_is_true(json_object_get(object, key));
}

const char *array_str(const json_t *array, size_t position)
{
    const char *text = json_string_value(json_array_get(array, position));
    return text != NULL ? text : "";
}

void object_set_str(json_t *object, const char *key, const char *value)
{
    if (value != NULL) {
        (void)json_object_set_new(object, key, json_string(value));
    }
}

static int names_compare(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

const char **sorted_names(const json_t *value, size_t *count)
{
    const size_t max = json_object_size(value) + json_array_size(value);
    const char **names = max > 0 ? calloc(max, sizeof *names) : NULL;
    *count = 0;
    if (names == NULL) {
        return NULL;
    }
    json_t *object = (json_t *)(uintptr_t)value; /* NOLINT(performance-no-int-to-ptr) */
    for (void *at = json_object_iter(object); at != NULL; at = json_object_iter_next(object, at)) {
        names[(*count)++] = json_object_iter_key(at);
    }
    for (size_t i = 0; i < json_array_size(value); i++) {
        if (json_is_string(json_array_get(value, i))) {
            names[(*count)++] = array_str(value, i);
        }
    }
    qsort(names, *count, sizeof *names, names_compare);
    return names;
}

void array_join(struct buf *out, const json_t *array, const char *separator)
{
    for (size_t i = 0; i < json_array_size(array); i++) {
        buf_printf(out, "%s%s", i > 0 ? separator : "", array_str(array, i));
    }
}

void object_join(struct buf *out, const json_t *object, const char *separator)
{
    size_t count;
    const char **keys = sorted_names(object, &count);
    for (size_t i = 0; i < count; i++) {
        buf_printf(out, "%s%s=%s", i > 0 ? separator : "", keys[i], object_str(object, keys[i]));
    }
    free(keys);
}
