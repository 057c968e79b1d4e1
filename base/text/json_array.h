/* JSON arrays whose elements are written before the object that contains them. */
#ifndef BASE_TEXT_JSON_ARRAY_H_
#define BASE_TEXT_JSON_ARRAY_H_

#include "base/text/json.h"

/* Writes the member @key, as an array of the values that were written to @elements. */
static inline void json_put_array(struct json *j, const char *key, const struct json *elements)
{
    json_key(j, key);
    json_arr(j);
    buf_add_slice(j->b, buf_slice(elements->b));
    j->b->failed = j->b->failed || !buf_ok(elements->b);
    json_arr_end(j);
}

#endif
