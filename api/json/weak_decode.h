/* The weak decoding that Consul applies to the Config of an auth method. Pure. */
#ifndef API_JSON_WEAK_DECODE_H_
#define API_JSON_WEAK_DECODE_H_

#include <jansson.h>

/* Converts @value to @type: JSON_STRING, JSON_INTEGER, or a JSON_ARRAY or JSON_OBJECT of strings.
 * Returns a new reference, or NULL if Consul rejects the value or memory is exhausted. A null stays
 * a null. */
json_t *weak_decode(json_t *value, json_type type);

#endif
