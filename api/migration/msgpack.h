/* Reads one MessagePack value at a time from pieces of any size, using libmpack's tokenizer.
 *
 * A complete value is an array of its parts in the order of the input: each array or map is
 * followed by its contents. Memory is limited by the constants below. Pure. */
#ifndef API_MIGRATION_MSGPACK_H_
#define API_MIGRATION_MSGPACK_H_

#include <stdint.h>

#include "base/slice.h"
#include "base/text/json.h"

enum {
    MSGPACK_BYTES_MAX = 8 * 1024 * 1024, /* of all strings in one value */
    MSGPACK_PARTS_MAX = 256 * 1024,
    MSGPACK_DEPTH_MAX = 32
};

enum msgpack_type {
    MSGPACK_NIL,
    MSGPACK_BOOL,
    MSGPACK_UINT,
    MSGPACK_NEGATIVE,
    MSGPACK_FLOAT,
    MSGPACK_BYTES, /* str, bin and ext */
    MSGPACK_ARRAY,
    MSGPACK_MAP /* its contents are key, value, key, value */
};

struct msgpack_value {
    enum msgpack_type type;
    uint32_t parts; /* this value and all of its contents */
    union {
        uint64_t uint; /* also of a bool */
        int64_t negative;
        double real;
        struct slice bytes;
    };
};

struct msgpack_reader;

/* Returns NULL without memory. */
struct msgpack_reader *msgpack_reader_new(void);
void msgpack_reader_free(struct msgpack_reader *reader);

/* Starts the next value. Without @keep, the value is skipped, has no limits and reads as nil. */
void msgpack_reader_begin(struct msgpack_reader *reader, bool keep);
/* Consumes the front of *@in. Returns 0 and sets *@value, which is valid until the next
 * msgpack_reader_begin(), or E_AGAIN if the input ended first. E_CORRUPT, E_TOOBIG and E_NOMEM are
 * final. */
int msgpack_reader_feed(struct msgpack_reader *reader,
                        struct slice *in,
                        const struct msgpack_value **value);

/* Iterates over the contents of @parent, which may be NULL. @previous is NULL for the first item.
 * Returns NULL after the last. */
const struct msgpack_value *msgpack_next(const struct msgpack_value *parent,
                                         const struct msgpack_value *previous);
/* Returns the member @name of @map, or NULL if @map is NULL or no map, or the member is missing or
 * nil. */
const struct msgpack_value *msgpack_member(const struct msgpack_value *map, const char *name);
/* Writes @value as JSON. Members whose key is not a string are omitted. */
void msgpack_to_json(struct json *out, const struct msgpack_value *value);

#endif
