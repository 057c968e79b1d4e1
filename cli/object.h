/* Reads JSON values of any type. An absent value, or one of another type, reads as empty. */
#ifndef CLI_OBJECT_H_
#define CLI_OBJECT_H_

#include <jansson.h>

#include "base/buf.h"

const char *object_str(const json_t *object, const char *key);
long long object_int(const json_t *object, const char *key);
bool object_bool(const json_t *object, const char *key);
const char *array_str(const json_t *array, size_t position);

/* Sets a string field, unless @value is NULL. The server reports a field that could not be set. */
void object_set_str(json_t *object, const char *key, const char *value);

/* Returns the sorted keys of an object or strings of an array, and stores their number in *@count.
 * The caller frees the result with free(). It is NULL if there are none. */
const char **sorted_names(const json_t *value, size_t *count);

/* Appends the strings of @array, with @separator between them. */
void array_join(struct buf *out, const json_t *array, const char *separator);
/* Appends the string fields of @object as "key=value", sorted and with @separator between them. */
void object_join(struct buf *out, const json_t *object, const char *separator);

#endif
