/* Derives the encoder and the decoder of a binary message from one list of its fields.
 *
 *     CODEC(agent_call, E_PROTO, ALLOW_TRAILING, U64(id), U8(kind), BYTES(body));
 *
 * defines agent_call_encode() and agent_call_decode() for struct agent_call. The list is expanded
 * once in each function, where every row becomes one call. So there is no interpreter at run time,
 * and a row with the wrong type is an incompatible pointer. A condition calls the message `m`.
 *
 * Integers are little-endian. Decoded slices point into the input. After an error, the content of
 * the decoded struct is unspecified. Include this header only in .c files and other codec headers,
 * because its names are short. */
#ifndef BASE_CODEC_H_
#define BASE_CODEC_H_

#include <assert.h>

#include "base/buf.h"
#include "base/err.h"

/* ---- Rows ---- */

#define U8(member) CODEC_VALUE(codec_u8, member)
#define U16(member) CODEC_VALUE(codec_u16, member)
#define U32(member) CODEC_VALUE(codec_u32, member)
#define U64(member) CODEC_VALUE(codec_u64, member)
#define I32(member) CODEC_VALUE(codec_i32, member)
#define I64(member) CODEC_VALUE(codec_i64, member)
#define BOOL(member) CODEC_VALUE(codec_bool, member)   /* one byte; all but 0 are true */
#define ENUM8(member) CODEC_VALUE(codec_enum8, member) /* an enum or unsigned in one byte */
#define BYTES(member) CODEC_VALUE(codec_bytes, member) /* a slice, after its length as a u32 */
#define ARRAY(member) CODEC_ARRAY(codec_array, member) /* all bytes of a uint8_t array */
#define TEXT(member) \
    CODEC_ARRAY(codec_text, member) /* a string in a char array, encoded like BYTES */

/* These rows call type_pack() and type_unpack(), which FIELDS() or the caller defines. They pass a
 * member or the whole message. */
#define FIELD(type, member) CODEC_SELECT(type)(io, &m->member)
#define PART(type) CODEC_SELECT(type)(io, m)
/* The first m->count elements of an array of FIELDS(type). The decoder checks the array's size. */
#define EACH(type, member, count)                             \
    (CHECK(m->count <= sizeof m->member / sizeof *m->member), \
     CODEC_SELECT(type##_each)(io, m->member, m->count))
/* Another message after its length. It needs NESTABLE(type). */
#define NESTED(type, member) FIELD(type##_nested, member)

/* The rows exist only if the condition on earlier fields holds. */
#define WHEN(condition, ...) ((condition) ? (void)(__VA_ARGS__) : (void)0)
/* The rows are encoded if the condition holds, and decoded unless the input has ended. */
#define OPTIONAL(condition, ...) \
    WHEN(CODEC_DECODING ? CODEC_SELECT(codec_more)(io) : (bool)(condition), __VA_ARGS__)
/* The decoder fails unless the condition holds. It is not evaluated after an error. */
#define CHECK(condition) WHEN(CODEC_DECODING && !io->failed, io->failed = !(condition))
/* The decoder sets the whole message to zero, or one member to a value. */
#define CLEAR() CODEC_SELECT(codec_clear)(io, m, sizeof *m)
#define DEFAULT(member, value) \
    CODEC_SELECT(codec_default)(io, &m->member, (__typeof__(m->member)[]){value}, sizeof m->member)

/* A version byte. Each EXTRA() slice that is present adds 1 to it. EXTRA() rows come last, and the
 * message ends with the last one that is not empty, so older messages keep their bytes. */
#define VERSION(first) CODEC_SELECT_ANY(codec_version)(io, &extras, first)
#define EXTRA(member) CODEC_SELECT_ANY(codec_extra)(io, &extras, &m->member)

/* name_same() ignores these rows. */
#define UNCOMPARED(...) \
    WHEN(_Generic(io, struct codec_comparison *: false, default: true), __VA_ARGS__)

/* ---- Definitions ---- */

/* Defines static functions for struct @name. name_pack() appends the fields. name_unpack()
 * reads them, and fails the reader on an error. name_unpack_row() decodes a whole stored value, and
 * returns 0 or E_CORRUPT. */
#define FIELDS(name, ...)                                                                   \
    CODEC_INLINE void name##_pack(struct buf *io, const struct name *m)                     \
    {                                                                                       \
        __attribute__((unused)) struct codec_extras extras = {0, 0};                        \
        __VA_ARGS__;                                                                        \
    }                                                                                       \
    CODEC_INLINE void name##_unpack(struct rd *io, struct name *m)                          \
    {                                                                                       \
        struct codec_extras extras = {0, 0};                                                \
        __VA_ARGS__;                                                                        \
        io->failed = io->failed || extras.count > 0; /* an unknown version */               \
    }                                                                                       \
    CODEC_INLINE void name##_each_pack(struct buf *out, const struct name *array, size_t n) \
    {                                                                                       \
        for (size_t i = 0; i < n; i++) {                                                    \
            name##_pack(out, &array[i]);                                                    \
        }                                                                                   \
    }                                                                                       \
    CODEC_INLINE void name##_each_unpack(struct rd *in, struct name *array, size_t n)       \
    {                                                                                       \
        for (size_t i = 0; i < n && rd_ok(in); i++) {                                       \
            name##_unpack(in, &array[i]);                                                   \
        }                                                                                   \
    }                                                                                       \
    CODEC_INLINE DECODER(name##_unpack_row, name, E_CORRUPT, REJECT_TRAILING)

/* The rules for bytes after the last field. */
#define ALLOW_TRAILING rd_ok
#define REJECT_TRAILING rd_done

/* Defines @function, which decodes a slice with FIELDS(@name) and returns 0 or @error. All calls in
 * it are inlined, because scans of the catalog spend most of their time in decoders. */
#define DECODER(function, name, error, trailing)                              \
    __attribute__((flatten)) int function(struct slice input, struct name *m) \
    {                                                                         \
        struct rd in = rd_of(input);                                          \
        name##_unpack(&in, m);                                                \
        return trailing(&in) ? 0 : (error);                                   \
    }                                                                         \
    struct name

/* Defines @function, which appends a message with FIELDS(@name). */
#define ENCODER(function, name)                          \
    void function(struct buf *out, const struct name *m) \
    {                                                    \
        name##_pack(out, m);                             \
    }                                                    \
    struct name

/* Defines name_encode() and name_decode(). */
#define CODEC(name, error, trailing, ...) \
    FIELDS(name, __VA_ARGS__);            \
    ENCODER(name##_encode, name);         \
    DECODER(name##_decode, name, error, trailing)

/* Like CODEC(), but name_decode() reads the next item of a sequence from a struct rd. */
#define ITEM_CODEC(name, error, ...)                 \
    FIELDS(name, __VA_ARGS__);                       \
    int name##_decode(struct rd *in, struct name *m) \
    {                                                \
        name##_unpack(in, m);                        \
        return rd_ok(in) ? 0 : (error);              \
    }                                                \
    ENCODER(name##_encode, name)

/* Like CODEC(), and also defines name_same(). It supports integers, slices and versions. */
#define COMPARABLE_CODEC(name, error, trailing, ...)                 \
    bool name##_same(const struct name *m, const struct name *other) \
    {                                                                \
        struct codec_comparison comparison = {m, other, false};      \
        struct codec_comparison *io = &comparison;                   \
        __attribute__((unused)) struct codec_extras extras = {0, 0}; \
        __VA_ARGS__;                                                 \
        return !comparison.failed;                                   \
    }                                                                \
    CODEC(name, error, trailing, __VA_ARGS__)

/* Allows NESTED(@name, ...) for a message that has name_encode() and name_decode(). */
#define NESTABLE(name)                                                          \
    CODEC_INLINE void name##_nested_pack(struct buf *out, const struct name *m) \
    {                                                                           \
        const size_t at = codec_length_begin(out);                              \
        name##_encode(out, m);                                                  \
        codec_length_end(out, at);                                              \
    }                                                                           \
    CODEC_INLINE void name##_nested_unpack(struct rd *in, struct name *m)       \
    {                                                                           \
        in->failed = name##_decode(rd_bytes(in), m) != 0 || in->failed;         \
    }                                                                           \
    struct name

/* ---- Lengths that are known only after their content ---- */

enum { CODEC_LENGTH_SIZE = 4 };

/* Reserves a length, and returns its offset. */
static inline size_t codec_length_begin(struct buf *out)
{
    const size_t at = out->len;
    buf_put_u32(out, 0);
    return at;
}

static inline void codec_length_write(char *to, size_t length)
{
    for (size_t i = 0; i < CODEC_LENGTH_SIZE; i++) {
        to[i] = (char)(length >> (8 * i));
    }
}

/* Sets the length at @at to the number of bytes that were appended after it. */
static inline void codec_length_end(struct buf *out, size_t at)
{
    if (buf_ok(out)) {
        codec_length_write(out->p + at, out->len - at - CODEC_LENGTH_SIZE);
    }
}

/* ---- The functions behind the rows. The type of `io` selects one of them. ---- */

#define CODEC_INLINE __attribute__((unused)) static inline
#define CODEC_DECODING _Generic(io, struct rd *: true, default: false)
#define CODEC_SELECT(type) _Generic(io, struct buf *: type##_pack, struct rd *: type##_unpack)
#define CODEC_SELECT_ANY(type) \
    _Generic(io, struct buf *: type##_pack, struct rd *: type##_unpack, default: type##_compare)
#define CODEC_VALUE(type, member) CODEC_SELECT_ANY(type)(io, &m->member)
#define CODEC_ARRAY(type, member) CODEC_SELECT(type)(io, m->member, sizeof m->member)

struct codec_comparison {
    const void *first;
    const void *second;
    bool failed;
};

struct codec_extras {
    size_t version_at; /* the offset of the version byte in the output */
    unsigned count;    /* encoding: slices that were skipped; decoding: slices still to read */
};

/* Returns the member of the second message that corresponds to @member of the first. */
static inline const void *codec_counterpart(const struct codec_comparison *c, const void *member)
{
    return (const char *)c->second + ((const char *)member - (const char *)c->first);
}

/* Defines the functions for an integer of @type that is encoded in @bits. */
/* NOLINTBEGIN(bugprone-macro-parentheses): the arguments are types */
#define CODEC_INTEGER(name, type, bits)                                                \
    CODEC_INLINE void name##_pack(struct buf *out, const type *value)                  \
    {                                                                                  \
        buf_put_u##bits(out, (uint##bits##_t) * value);                                \
    }                                                                                  \
    CODEC_INLINE void name##_unpack(struct rd *in, type *value)                        \
    {                                                                                  \
        *value = (type)rd_u##bits(in);                                                 \
    }                                                                                  \
    CODEC_INLINE void name##_compare(struct codec_comparison *c, const type *value)    \
    {                                                                                  \
        c->failed = c->failed || *value != *(const type *)codec_counterpart(c, value); \
    }                                                                                  \
    struct codec_comparison
/* NOLINTEND(bugprone-macro-parentheses) */

CODEC_INTEGER(codec_u8, uint8_t, 8);
CODEC_INTEGER(codec_u16, uint16_t, 16);
CODEC_INTEGER(codec_u32, uint32_t, 32);
CODEC_INTEGER(codec_u64, uint64_t, 64);
CODEC_INTEGER(codec_i32, int32_t, 32);
CODEC_INTEGER(codec_i64, int64_t, 64);
CODEC_INTEGER(codec_bool, bool, 8);
CODEC_INTEGER(codec_enum8, unsigned, 8);

static inline void codec_bytes_pack(struct buf *out, const struct slice *value)
{
    buf_put_bytes(out, *value);
}

static inline void codec_bytes_unpack(struct rd *in, struct slice *value)
{
    *value = rd_bytes(in);
}

static inline void codec_bytes_compare(struct codec_comparison *c, const struct slice *value)
{
    c->failed = c->failed || !slice_eq(*value, *(const struct slice *)codec_counterpart(c, value));
}

static inline void codec_array_pack(struct buf *out, const uint8_t *array, size_t size)
{
    buf_add(out, array, size);
}

static inline void codec_array_unpack(struct rd *in, uint8_t *array, size_t size)
{
    const struct slice bytes = rd_raw(in, size);
    if (bytes.len > 0) {
        memcpy(array, bytes.p, size);
    }
}

static inline void codec_text_pack(struct buf *out, const char *text, size_t size)
{
    const size_t length = strnlen(text, size);
    assert(length < size);
    buf_put_bytes(out, slice_of(text, length));
}

/* Fails if the text contains a NUL, or does not fit with its terminator. */
static inline void codec_text_unpack(struct rd *in, char *text, size_t size)
{
    const struct slice bytes = rd_bytes(in);
    if (bytes.len >= size || (bytes.len > 0 && memchr(bytes.p, '\0', bytes.len) != NULL)) {
        in->failed = true;
        return;
    }
    if (bytes.len > 0) {
        memcpy(text, bytes.p, bytes.len);
    }
    text[bytes.len] = '\0';
}

/* These rows do nothing in one of the directions. */
static inline bool codec_nothing(const void *io, ...)
{
    (void)io;
    return false;
}
#define codec_more_pack codec_nothing
#define codec_clear_pack codec_nothing
#define codec_default_pack codec_nothing
#define codec_version_compare codec_nothing

static inline bool codec_more_unpack(const struct rd *in)
{
    return rd_ok(in) && rd_left(in) > 0;
}

static inline void codec_clear_unpack(struct rd *in, void *message, size_t size)
{
    (void)in;
    memset(message, 0, size);
}

static inline void codec_default_unpack(struct rd *in, void *member, const void *value, size_t size)
{
    (void)in;
    memcpy(member, value, size);
}

static inline void codec_version_pack(struct buf *out, struct codec_extras *extras, uint8_t first)
{
    extras->version_at = out->len;
    buf_put_u8(out, first);
}

static inline void codec_version_unpack(struct rd *in, struct codec_extras *extras, uint8_t first)
{
    extras->count = (unsigned)rd_u8(in) - first; /* a lower version wraps, and is unknown too */
}

static inline void codec_extra_pack(struct buf *out,
                                    struct codec_extras *extras,
                                    const struct slice *value)
{
    extras->count++;
    for (; value->len > 0 && extras->count > 0; extras->count--) {
        buf_put_bytes(out, extras->count == 1 ? *value : slice_of(NULL, 0));
        if (buf_ok(out)) {
            out->p[extras->version_at]++;
        }
    }
}

static inline void codec_extra_unpack(struct rd *in,
                                      struct codec_extras *extras,
                                      struct slice *value)
{
    *value = slice_of(NULL, 0);
    if (extras->count > 0) {
        extras->count--;
        *value = rd_bytes(in);
    }
}

static inline void codec_extra_compare(struct codec_comparison *c,
                                       struct codec_extras *extras,
                                       const struct slice *value)
{
    (void)extras;
    codec_bytes_compare(c, value);
}

#endif
