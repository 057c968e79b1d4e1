/* Typed access to the fields of one record of a Consul snapshot.
 *
 * A missing or nil field reads as empty, and so does every field of a NULL map. A field of another
 * type also reads as empty, and is noted in `invalid`; the caller checks that once for each record.
 * Results point into the record or into memory that lasts until fields_reset(). Pure. */
#ifndef API_MIGRATION_CONSUL_FIELDS_H_
#define API_MIGRATION_CONSUL_FIELDS_H_

#include "api/json/decode.h"
#include "api/migration/msgpack.h"

/* Zeroed at first. */
struct fields {
    const char *invalid; /* the name of the first invalid field, or NULL */
    bool out_of_memory;
    /* Private. */
    struct fields_block *blocks;
};

/* Frees the memory of the current record. */
void fields_reset(struct fields *f);
/* Returns an allocator whose memory lasts until fields_reset(). */
struct decode_memory fields_memory(struct fields *f);
/* Moves the contents of @from into that memory, and frees @from. */
struct slice fields_keep(struct fields *f, struct buf *from);
/* Ends @list, moves it into that memory, and frees its buffer. An empty list becomes absent. */
struct reg_list fields_keep_list(struct fields *f, struct reg_list_builder *list);
/* Notes that the field @name has an invalid value. */
void fields_reject(struct fields *f, const char *name);

/* These return NULL for a missing field. */
const struct msgpack_value *field_map(struct fields *f,
                                      const struct msgpack_value *map,
                                      const char *name);
const struct msgpack_value *field_array(struct fields *f,
                                        const struct msgpack_value *map,
                                        const char *name);

struct slice field_bytes(struct fields *f, const struct msgpack_value *map, const char *name);
/* As field_bytes(), but an empty value is invalid. */
struct slice field_required(struct fields *f, const struct msgpack_value *map, const char *name);
bool field_bool(struct fields *f, const struct msgpack_value *map, const char *name);
uint64_t field_u64(struct fields *f, const struct msgpack_value *map, const char *name);
int64_t field_i64(struct fields *f, const struct msgpack_value *map, const char *name);
int32_t field_i32(struct fields *f, const struct msgpack_value *map, const char *name);
/* These two also accept the text that Consul's HTTP API has in place of the binary value. */
int64_t field_duration_ns(struct fields *f, const struct msgpack_value *map, const char *name);
/* Returns a timestamp as Unix time, or 0 for Go's zero time. */
int64_t field_time_ns(struct fields *f, const struct msgpack_value *map, const char *name);
/* Returns any value as JSON text. */
struct slice field_json(struct fields *f, const struct msgpack_value *map, const char *name);

/* These return the forms of DECODE_STRS, DECODE_MAP, DECODE_HEADERS and DECODE_ADDRS. */
struct reg_list field_strings(struct fields *f, const struct msgpack_value *map, const char *name);
struct reg_list field_string_map(struct fields *f,
                                 const struct msgpack_value *map,
                                 const char *name);
struct reg_list field_headers(struct fields *f, const struct msgpack_value *map, const char *name);
struct reg_list field_addresses(struct fields *f,
                                const struct msgpack_value *map,
                                const char *name);

#endif
