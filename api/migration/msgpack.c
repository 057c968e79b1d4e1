/* Strings are collected in one buffer, which moves while it grows. Their pointers are therefore set
 * only when the value is complete. */
#include "api/migration/msgpack.h"

#include <math.h>
#include <mpack.h>
#include <stdlib.h>

#include "base/err.h"
#include "base/vector.h"

enum { FEED_MAX = 1 << 30 }; /* libmpack counts bytes in 32 bits */

struct open_container {
    size_t position;
    uint64_t missing; /* items */
};

struct msgpack_reader {
    mpack_tokbuf_t tokens;
    bool keep;
    uint64_t missing_parts;
    uint32_t missing_bytes; /* of the current string */
    VECTOR(struct msgpack_value) parts;
    struct buf strings;
    struct open_container open[MSGPACK_DEPTH_MAX];
    unsigned depth;
};

struct msgpack_reader *msgpack_reader_new(void)
{
    return calloc(1, sizeof(struct msgpack_reader));
}

void msgpack_reader_free(struct msgpack_reader *reader)
{
    if (reader != NULL) {
        vector_fini(&reader->parts);
        buf_fini(&reader->strings);
        free(reader);
    }
}

void msgpack_reader_begin(struct msgpack_reader *reader, bool keep)
{
    mpack_tokbuf_init(&reader->tokens);
    reader->keep = keep;
    reader->missing_parts = 1;
    reader->missing_bytes = 0;
    reader->parts.len = 0;
    reader->depth = 0;
    buf_reset(&reader->strings);
}

static struct msgpack_value msgpack_part_of(mpack_token_t token)
{
    switch (token.type) {
        case MPACK_TOKEN_BOOLEAN:
            return (struct msgpack_value){MSGPACK_BOOL, 1, .uint = token.data.value.lo != 0};
        case MPACK_TOKEN_UINT:
            return (struct msgpack_value){MSGPACK_UINT, 1, .uint = mpack_unpack_uint(token)};
        case MPACK_TOKEN_SINT:
            return (struct msgpack_value){MSGPACK_NEGATIVE, 1,
                                          .negative = mpack_unpack_sint(token)};
        case MPACK_TOKEN_FLOAT:
            return (struct msgpack_value){MSGPACK_FLOAT, 1, .real = mpack_unpack_float(token)};
        case MPACK_TOKEN_BIN:
        case MPACK_TOKEN_STR:
        case MPACK_TOKEN_EXT:
            return (struct msgpack_value){MSGPACK_BYTES, 1, .bytes = {NULL, token.length}};
        case MPACK_TOKEN_ARRAY:
            return (struct msgpack_value){MSGPACK_ARRAY, 1, .uint = token.length};
        case MPACK_TOKEN_MAP:
            return (struct msgpack_value){MSGPACK_MAP, 1, .uint = 2 * (uint64_t)token.length};
        case MPACK_TOKEN_NIL:
        case MPACK_TOKEN_CHUNK:
            break;
    }
    return (struct msgpack_value){MSGPACK_NIL, 1, .uint = 0};
}

/* Stores @part, which has @items items, and closes the containers that it completes. */
static int msgpack_store(struct msgpack_reader *reader,
                         const struct msgpack_value *part,
                         uint64_t items)
{
    if (reader->parts.len + reader->missing_parts >= MSGPACK_PARTS_MAX ||
        reader->strings.len + reader->missing_bytes > MSGPACK_BYTES_MAX ||
        (items > 0 && reader->depth == MSGPACK_DEPTH_MAX)) {
        return E_TOOBIG;
    }
    if (!vector_push(&reader->parts, part)) {
        return E_NOMEM;
    }
    if (items > 0) {
        reader->open[reader->depth++] = (struct open_container){reader->parts.len - 1, items};
        return 0;
    }
    while (reader->depth > 0 && --reader->open[reader->depth - 1].missing == 0) {
        const size_t position = reader->open[--reader->depth].position;
        reader->parts.items[position].parts = (uint32_t)(reader->parts.len - position);
    }
    return 0;
}

static int msgpack_on_token(struct msgpack_reader *reader, mpack_token_t token)
{
    if (token.type == MPACK_TOKEN_CHUNK) {
        reader->missing_bytes -= token.length;
        if (reader->keep) {
            buf_add(&reader->strings, token.data.chunk_ptr, token.length);
        }
        return buf_ok(&reader->strings) ? 0 : E_NOMEM;
    }
    const struct msgpack_value part = msgpack_part_of(token);
    const uint64_t items = part.type == MSGPACK_ARRAY || part.type == MSGPACK_MAP ? part.uint : 0;
    reader->missing_bytes = part.type == MSGPACK_BYTES ? token.length : 0;
    if (__builtin_add_overflow(reader->missing_parts - 1, items, &reader->missing_parts)) {
        return E_CORRUPT;
    }
    return reader->keep ? msgpack_store(reader, &part, items) : 0;
}

static const struct msgpack_value *msgpack_finish(struct msgpack_reader *reader)
{
    static const struct msgpack_value nil = {MSGPACK_NIL, 1, .uint = 0};
    size_t offset = 0;
    for (size_t i = 0; i < reader->parts.len; i++) {
        struct msgpack_value *part = &reader->parts.items[i];
        if (part->type == MSGPACK_BYTES && part->bytes.len > 0) {
            part->bytes.p = reader->strings.p + offset;
            offset += part->bytes.len;
        }
    }
    return reader->keep ? reader->parts.items : &nil;
}

int msgpack_reader_feed(struct msgpack_reader *reader,
                        struct slice *in,
                        const struct msgpack_value **value)
{
    while (reader->missing_parts > 0 || reader->missing_bytes > 0) {
        if (in->len == 0) {
            return E_AGAIN;
        }
        mpack_token_t token = {.type = MPACK_TOKEN_NIL};
        const size_t offered = MIN(in->len, (size_t)FEED_MAX);
        size_t left = offered;
        const int status = mpack_read(&reader->tokens, &in->p, &left, &token);
        in->len -= offered - left;
        if (status == MPACK_EOF) {
            continue;
        }
        const int rc = status == MPACK_OK ? msgpack_on_token(reader, token) : E_CORRUPT;
        if (rc != 0) {
            return rc;
        }
    }
    *value = msgpack_finish(reader);
    return 0;
}

/* ---- complete values ---- */

const struct msgpack_value *msgpack_next(const struct msgpack_value *parent,
                                         const struct msgpack_value *previous)
{
    if (parent == NULL) {
        return NULL;
    }
    const struct msgpack_value *next = previous == NULL ? parent + 1 : previous + previous->parts;
    return next < parent + parent->parts ? next : NULL;
}

const struct msgpack_value *msgpack_member(const struct msgpack_value *map, const char *name)
{
    if (map == NULL || map->type != MSGPACK_MAP) {
        return NULL;
    }
    const struct slice wanted = slice_str(name);
    const struct msgpack_value *value = NULL;
    for (const struct msgpack_value *key; (key = msgpack_next(map, value)) != NULL;) {
        value = key + key->parts;
        if (key->type == MSGPACK_BYTES && slice_eq(key->bytes, wanted)) {
            return value->type == MSGPACK_NIL ? NULL : value;
        }
    }
    return NULL;
}

/* NOLINTNEXTLINE(misc-no-recursion): MSGPACK_DEPTH_MAX limits the depth. */
static void msgpack_contents_to_json(struct json *out, const struct msgpack_value *parent)
{
    const struct msgpack_value *value = NULL;
    for (const struct msgpack_value *item; (item = msgpack_next(parent, value)) != NULL;) {
        value = parent->type == MSGPACK_MAP ? item + item->parts : item;
        if (parent->type == MSGPACK_MAP) {
            if (item->type != MSGPACK_BYTES) {
                continue;
            }
            json_key_slice(out, item->bytes);
        }
        msgpack_to_json(out, value);
    }
}

/* NOLINTNEXTLINE(misc-no-recursion): MSGPACK_DEPTH_MAX limits the depth. */
void msgpack_to_json(struct json *out, const struct msgpack_value *value)
{
    switch (value->type) {
        case MSGPACK_NIL:
            json_nil(out);
            break;
        case MSGPACK_BOOL:
            json_bool(out, value->uint != 0);
            break;
        case MSGPACK_UINT:
            json_u64(out, value->uint);
            break;
        case MSGPACK_NEGATIVE:
            json_i64(out, value->negative);
            break;
        case MSGPACK_FLOAT:
            json_f64(out, isfinite(value->real) ? value->real : 0);
            break;
        case MSGPACK_BYTES:
            json_str(out, value->bytes);
            break;
        case MSGPACK_ARRAY:
            json_arr(out);
            msgpack_contents_to_json(out, value);
            json_arr_end(out);
            break;
        case MSGPACK_MAP:
            json_obj(out);
            msgpack_contents_to_json(out, value);
            json_obj_end(out);
            break;
    }
}
