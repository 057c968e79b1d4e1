/* Typed access to the fields of one record of a Consul snapshot.
 *
 * A missing or nil field reads as empty, and so does every field of a NULL map. A field of another
 * type also reads as empty, and is noted in `invalid`; the caller checks that once for each record.
 * Results point into the record or into memory that lasts until fields_reset(). Pure. */
#ifndef API_MIGRATION_CONSUL_FIELDS_H_
#define API_MIGRATION_CONSUL_FIELDS_H_

#include "api/json/decode.h"
#include "api/json/schema.h"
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

/* Sets the members of @record for which @table has a row, and leaves the others unchanged. The
 * caller reads a SCHEMA_JSON row that has a table of its own. */
void fields_read(struct fields *f,
                 const struct msgpack_value *map,
                 const struct schema_field *table,
                 void *record);

/* These read a single field. field_map() returns NULL for a missing one. */
const struct msgpack_value *field_map(struct fields *f,
                                      const struct msgpack_value *map,
                                      const char *name);
struct slice field_bytes(struct fields *f, const struct msgpack_value *map, const char *name);
uint64_t field_u64(struct fields *f, const struct msgpack_value *map, const char *name);
int64_t field_i64(struct fields *f, const struct msgpack_value *map, const char *name);
struct reg_list field_strings(struct fields *f, const struct msgpack_value *map, const char *name);

#endif
