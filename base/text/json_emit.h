/* json_emit(j, template, arguments...) writes a template, which is a string literal:
 *
 *     json_emit(j, "{name:?,type:'static',tls:true,ports:[", J(name));
 *
 * A template is compact JSON with three differences. A key needs no quotes. A string is in single
 * quotes, and must not need escaping. Each "?" is replaced with the next argument, which can be a
 * value or a key. A template can open and close any brackets, and the writer adds the comma between
 * two calls. tests/system/project/test_json_templates.py checks every template.
 *
 * The arguments are evaluated in any order, and before anything is written. The writer reserves
 * twice the length of a template, so it can reach the limit of a buffer that much earlier. */
#ifndef BASE_TEXT_JSON_EMIT_H_
#define BASE_TEXT_JSON_EMIT_H_

#include "base/text/json.h"

#define json_emit(...) JSON_EMIT(__VA_ARGS__, {.write = NULL})
#define JSON_EMIT(j, text, ...) \
    json_emit_args(j, SLICE_LIT(text), (const struct json_arg[]){__VA_ARGS__})

/* An argument of a template. Other modules can define further types with their own @write. */
struct json_arg {
    void (*write)(struct json *j, const struct json_arg *arg);
    union {
        struct slice text;
        const struct buf *buf;
        uint64_t u64;
        int64_t i64;
        double f64;
    };
};

/* A number, or a string from a slice, a C string or a buffer. A failed buffer fails the output. */
#define J(value)                          \
    _Generic((value),                     \
        struct slice: json_arg_str,       \
        char *: json_arg_cstr,            \
        const char *: json_arg_cstr,      \
        struct buf *: json_arg_buf,       \
        uint8_t: json_arg_u64,            \
        uint16_t: json_arg_u64,           \
        unsigned: json_arg_u64,           \
        unsigned long: json_arg_u64,      \
        unsigned long long: json_arg_u64, \
        int: json_arg_i64,                \
        long: json_arg_i64,               \
        long long: json_arg_i64,          \
        double: json_arg_f64)(value)
/* A condition has the type int in C, so J() could not distinguish it from a number. */
#define J_BOOL(value) J_RAW((value) ? SLICE_LIT("true") : SLICE_LIT("false"))
#define J_RAW(encoded) ((struct json_arg){json_write_raw, .text = (encoded)})
#define J_DURATION(ns) ((struct json_arg){json_write_duration, .i64 = (ns)})
#define J_DATE(unix_ns) ((struct json_arg){json_write_date, .i64 = (unix_ns)})
#define J_TIME_MS(ms) ((struct json_arg){json_write_time_ms, .i64 = (ms)}) /* see json_put_ms() */

/* The rest of this file implements the macros above. */
void json_emit_args(struct json *j, struct slice text, const struct json_arg *args);
void json_write_str(struct json *j, const struct json_arg *arg);
void json_write_buf(struct json *j, const struct json_arg *arg);
void json_write_u64(struct json *j, const struct json_arg *arg);
void json_write_i64(struct json *j, const struct json_arg *arg);
void json_write_f64(struct json *j, const struct json_arg *arg);
void json_write_raw(struct json *j, const struct json_arg *arg);
void json_write_duration(struct json *j, const struct json_arg *arg);
void json_write_date(struct json *j, const struct json_arg *arg);
void json_write_time_ms(struct json *j, const struct json_arg *arg);

#define JSON_ARG_TYPE(name, type, member)                             \
    static inline struct json_arg json_arg_##name(type value)         \
    {                                                                 \
        return (struct json_arg){json_write_##name, .member = value}; \
    }
JSON_ARG_TYPE(str, struct slice, text)
JSON_ARG_TYPE(buf, const struct buf *, buf)
JSON_ARG_TYPE(u64, uint64_t, u64)
JSON_ARG_TYPE(i64, int64_t, i64)
JSON_ARG_TYPE(f64, double, f64)

static inline struct json_arg json_arg_cstr(const char *value)
{
    return json_arg_str(slice_str(value));
}

#endif
