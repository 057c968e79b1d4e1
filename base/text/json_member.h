/* Members of JSON objects by their names in any case of letters, as Go reads them. */
#ifndef BASE_JSON_MEMBER_H_
#define BASE_JSON_MEMBER_H_

#include <jansson.h>
#include <stdint.h>
#include <strings.h>

/* The member of @o that is called so; one that is spelt like @name first. NULL: none, or @o is no
 * object. Borrowed. */
static inline json_t *json_member(const json_t *o, const char *name)
{
    json_t *found = json_object_get(o, name);
    const char *key;
    json_t *value;
    json_object_foreach((json_t *)(uintptr_t)o, key, value)
    {
        found = found == NULL && strcasecmp(key, name) == 0 ? value : found;
    }
    return found;
}

/* Returns the string member of @o with exactly this name, or "" if there is none. Borrowed. */
static inline const char *json_member_text(const json_t *o, const char *name)
{
    const char *text = json_string_value(json_object_get(o, name));
    return text == NULL ? "" : text;
}

#endif
