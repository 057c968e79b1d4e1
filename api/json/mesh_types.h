/* Consul's types for the objects that records store as JSON text: Proxy, Connect and Locality.
 *
 * A Go client cannot decode a response if a single member has another type. Member names match
 * without regard to case and underscores. Unknown members are kept, because later versions of
 * Consul add some. The functions are pure. */
#ifndef API_JSON_MESH_TYPES_H_
#define API_JSON_MESH_TYPES_H_

#include <jansson.h>

#include "base/buf.h"

struct mesh_type;
extern const struct mesh_type mesh_proxy, mesh_connect, mesh_locality;

enum mesh_source {
    MESH_FROM_REQUEST, /* the types must match exactly */
    MESH_FROM_FILE,    /* a value and a list with only that value are interchangeable */
    MESH_FROM_RECORD   /* as in a file, but a member with a wrong type is omitted */
};

struct mesh_error {
    char path[96];       /* below the object, such as ".Upstreams[1].LocalBindPort" */
    const json_t *value; /* borrowed from the input; NULL if memory is exhausted */
    const char *go_type; /* the expected type, such as "int" */
    const char *noun;    /* the same, such as "a whole number" */
};

/* Returns the type of the field @name of a registration, or NULL if it is not one of the three. */
const struct mesh_type *mesh_type_of(const char *name);

/* Returns a new reference to @value with Consul's names and types, or NULL with @e set. */
json_t *mesh_convert(const struct mesh_type *type,
                     json_t *value,
                     enum mesh_source source,
                     struct mesh_error *e);

/* Parses and converts the @text of a record. Returns a new reference, or NULL if it is no object.
 */
json_t *mesh_load(const struct mesh_type *type, struct slice text);

/* As mesh_load(), but without empty members, and without those that Consul could fail to decode.
 * *@is_complete is false if one of the latter has a value. Returns NULL if no member remains. */
json_t *mesh_export(const struct mesh_type *type, struct slice text, bool *is_complete);

/* Returns the @text of a record with Consul's names and types; earlier releases store any JSON.
 * A correct text is returned without an allocation. Otherwise the result is in @storage, and is
 * empty if the text is no object. */
struct slice mesh_repair(const struct mesh_type *type, struct slice text, struct buf *storage);

#endif
