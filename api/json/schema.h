/* Tables that describe Consul's objects, and the function that renders an object from its table.
 *
 * A row connects a field of Consul with a member of a struct. The same table drives responses, the
 * import from Consul and both exports to it (api/migration/). The functions are pure. */
#ifndef API_JSON_SCHEMA_H_
#define API_JSON_SCHEMA_H_

#include <stddef.h>

#include "base/text/json_emit.h"
#include "registry/model.h"

/* schema_is_empty() relies on the order: slices, lists, single bytes, numbers, and the others. */
enum schema_type {
    SCHEMA_TEXT,      /* struct slice */
    SCHEMA_BYTES,     /* struct slice; base64 in JSON */
    SCHEMA_NAMES,     /* struct slice with commas; an array in Consul */
    SCHEMA_PORTS,     /* struct slice, as in registry/ports.h */
    SCHEMA_JSON,      /* struct slice with an object; `nested` may list its members */
    SCHEMA_MESH,      /* the same, with the members of `mesh` */
    SCHEMA_STRINGS,   /* struct reg_list, as are the next four */
    SCHEMA_MAP,       /* as DECODE_MAP */
    SCHEMA_HEADERS,   /* as DECODE_HEADERS */
    SCHEMA_ADDRESSES, /* as DECODE_ADDRS */
    SCHEMA_TUPLES,    /* each `width` strings are a struct schema_tuple, which `nested` describes */
    SCHEMA_BOOL,
    SCHEMA_SWITCH, /* int8_t; true if it is positive */
    SCHEMA_I32,
    SCHEMA_I64,
    SCHEMA_U64,
    SCHEMA_DURATION, /* int64_t nanoseconds; a string in JSON */
    SCHEMA_TIME,     /* int64_t nanoseconds of Unix time */
    SCHEMA_OBJECT,   /* `nested` has more members of the same struct */
    SCHEMA_OPAQUE    /* it has no value in Consul, except for the constant in `empty` */
};

enum schema_flag {
    SCHEMA_OMIT_EMPTY = 1 << 0,
    SCHEMA_NULL_IF_ABSENT = 1 << 1, /* otherwise an absent list is rendered like an empty one */
    SCHEMA_NULL_IN_TXN = 1 << 2,    /* the same, but only in the results of a transaction */
    SCHEMA_REQUIRED = 1 << 3,       /* the import rejects an empty text */
    SCHEMA_NOT_IN_DETAIL = 1 << 4,
    SCHEMA_NOT_IN_LIST = 1 << 5, /* of ACL objects */
    SCHEMA_NOT_SHOWN = SCHEMA_NOT_IN_DETAIL | SCHEMA_NOT_IN_LIST,
    SCHEMA_NOT_MOVED = 1 << 6,   /* imports and exports skip the row */
    SCHEMA_NOT_EXPORTED = 1 << 7 /* Consul's copy of a Rollcall member lacks the value */
};

/* The value of each purpose has the flags that apply only to it. */
enum schema_purpose {
    SCHEMA_FOR_DETAIL = SCHEMA_NOT_IN_DETAIL,
    SCHEMA_FOR_LIST = SCHEMA_NOT_IN_LIST,
    SCHEMA_FOR_TXN = SCHEMA_NOT_IN_DETAIL | SCHEMA_NULL_IN_TXN,
    /* A request to Consul, which rejects unknown fields. Empty fields are omitted for its older
     * versions. */
    SCHEMA_FOR_REQUEST = SCHEMA_NOT_MOVED | SCHEMA_NOT_EXPORTED | SCHEMA_OMIT_EMPTY
};

#define CONSUL_VERSION(major, minor) ((major) * 100 + (minor))
enum { SCHEMA_ROLLCALL_ONLY = UINT16_MAX }; /* in place of a version */

/* A table is an array of rows that ends with SCHEMA_END. */
struct schema_field {
    const char *name;
    uint8_t name_len;
    uint8_t type;   /* enum schema_type */
    uint8_t flags;  /* enum schema_flag */
    uint8_t width;  /* of SCHEMA_TUPLES */
    uint16_t since; /* the first CONSUL_VERSION() that stores the field; 0: all do */
    uint16_t offset;
    uint16_t size;
    const char *empty; /* the JSON text of an empty value, if it is special */
    const struct schema_field *nested;
    const struct mesh_type *mesh;
};

struct schema_tuple {
    struct slice item[3];
};

/* The rows of a table for the struct that the macro SCHEMA_RECORD names. The last arguments are the
 * flags, followed by any other members of the row. */
#define SCHEMA_ROW(key, kind, ...) \
    {.name = (key), .name_len = sizeof(key) - 1, .type = SCHEMA_##kind, .flags = __VA_ARGS__}
#define SCHEMA_FIELD(key, kind, member, ...)                                      \
    SCHEMA_ROW(key, kind, __VA_ARGS__, .offset = offsetof(SCHEMA_RECORD, member), \
               .size = sizeof(((SCHEMA_RECORD *)NULL)->member))
#define SCHEMA_CONSTANT(key, text) SCHEMA_ROW(key, OPAQUE, SCHEMA_NOT_MOVED, .empty = (text))
/* A stored member that the import derives, or that only Rollcall's own operation needs. */
#define SCHEMA_INTERNAL(member) \
    SCHEMA_FIELD("", OPAQUE, member, SCHEMA_NOT_SHOWN | SCHEMA_NOT_MOVED | SCHEMA_NOT_EXPORTED)
#define SCHEMA_INDEXES(create, modify) \
    SCHEMA_FIELD("CreateIndex", U64, create, 0), SCHEMA_FIELD("ModifyIndex", U64, modify, 0)
#define SCHEMA_END {.name = NULL}

/* Returns the member of @record that @field describes. */
#define SCHEMA_VALUE(type, field, record) \
    (*(const type *)(const void *)((const char *)(record) + (field)->offset))

/* Returns true if the value of @field is zero or false, or has no content. */
bool schema_is_empty(const struct schema_field *field, const void *record);
/* Reads the next item of a SCHEMA_TUPLES list. Returns false if no complete item is left. */
bool schema_next_tuple(struct rd *items, unsigned width, struct schema_tuple *out);
/* Reads the next item of a SCHEMA_NAMES text, which *@rest is at first. */
bool schema_next_name(struct slice *rest, struct slice *out);

/* Writes @record as an object. */
void schema_render(struct json *j,
                   const struct schema_field *table,
                   const void *record,
                   enum schema_purpose purpose);
/* Writes the members of @record into the open object. */
void schema_render_members(struct json *j,
                           const struct schema_field *table,
                           const void *record,
                           enum schema_purpose purpose);

/* These write an absent list like an empty one, unless their name says otherwise. */
void render_strings(struct json *j, struct reg_list l);
void render_map(struct json *j, struct reg_list l);
void render_map_or_null(struct json *j, struct reg_list l);

/* Arguments of json_emit() for a struct reg_list. */
#define J_STRINGS(list) ((struct json_arg){schema_write_strings, .text = (list).raw})
#define J_MAP(list) ((struct json_arg){schema_write_map, .text = (list).raw})
void schema_write_strings(struct json *j, const struct json_arg *arg);
void schema_write_map(struct json *j, const struct json_arg *arg);

#endif
