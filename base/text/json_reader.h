/* Reads JSON without building a tree: a value is borrowed text, which is examined when it is
 * needed. Pure.
 *
 * The state machine uses this reader, so the texts that it accepts must not change. */
#ifndef BASE_TEXT_JSON_READER_H_
#define BASE_TEXT_JSON_READER_H_

#include "base/buf.h"

enum { ROUTE_JSON_DEPTH = 16, RJ_DEPTH_MAX = 128 };

enum rj_type { RJ_NULL, RJ_BOOL, RJ_NUMBER, RJ_STRING, RJ_ARRAY, RJ_OBJECT };

struct rj_value {
    enum rj_type type;
    struct slice raw; /* as written, quotes and brackets included */
};

/* False unless all of @text, but for white space around it, is one value. */
bool rj_parse(struct slice text, struct rj_value *out);
/* Like rj_parse(), with a limit of @depth levels, at most RJ_DEPTH_MAX. A text that contains
 * instances needs that maximum for their free-form fields. */
bool rj_parse_nested(struct slice text, unsigned depth, struct rj_value *out);

/* The members of an array or object that rj_parse() took, or that are part of such a one. */
struct rj_iter {
    const char *p;
    const char *end;
    bool object;
};
struct rj_iter rj_iter(const struct rj_value *v);
/* @key: of an object's member, raw, between its quotes. */
bool rj_next(struct rj_iter *it, struct slice *key, struct rj_value *out);
/* Finds the first member @name of the JSON text @object. Returns false if there is none. */
bool rj_member(struct slice object, const char *name, struct rj_value *out);

/* Append a string without its escapes; anything else as written. What is escaped and not ASCII
 * becomes a byte that no text of a route may hold. Never longer than it was. */
void rj_text(const struct rj_value *v, struct buf *out);
/* Appends the string @v as UTF-8, without its escapes. Appends nothing for another type. */
void rj_string(const struct rj_value *v, struct buf *out);

/* Sets out[i] to the last member names[i] of @object, for @n names and in one pass. A value is
 * RJ_NULL with an empty text if the member is missing, or if @object is no object. */
void rj_members(const struct rj_value *object,
                const char *const *names,
                size_t n,
                struct rj_value *out);

#endif
