/* Appends MessagePack to a buffer, in the old format that Consul reads: without bin and str8.
 *
 * The writer counts the contents of maps and arrays, which libmpack needs in advance. An error
 * fails the buffer. Pure. */
#ifndef API_MIGRATION_MSGPACK_WRITER_H_
#define API_MIGRATION_MSGPACK_WRITER_H_

#include <jansson.h>

#include "api/migration/msgpack.h"
#include "registry/model.h"

/* Zeroed, except for `out`. */
struct msgpack_writer {
    struct buf *out;
    /* Private. */
    unsigned depth;
    struct msgpack_open {
        size_t start;
        uint32_t items;
    } open[MSGPACK_DEPTH_MAX];
};

/* Each of these writes a member of the open map. If @key is NULL, it writes only the value. */
void pack_map(struct msgpack_writer *w, const char *key);
void pack_array(struct msgpack_writer *w, const char *key);
void pack_bytes(struct msgpack_writer *w, const char *key, struct slice value);
void pack_bool(struct msgpack_writer *w, const char *key, bool value);
void pack_u64(struct msgpack_writer *w, const char *key, uint64_t value);
void pack_i64(struct msgpack_writer *w, const char *key, int64_t value);
/* Writes Unix time in the binary form of Go's time.Time. */
void pack_time(struct msgpack_writer *w, const char *key, int64_t unix_ns);
void pack_json(struct msgpack_writer *w, const char *key, const json_t *value);
/* These two omit an absent list. */
void pack_strings(struct msgpack_writer *w, const char *key, struct reg_list list);
void pack_string_map(struct msgpack_writer *w, const char *key, struct reg_list map);

/* Ends the innermost map or array. */
void pack_end(struct msgpack_writer *w);

#endif
