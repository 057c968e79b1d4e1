/* Borrowed bytes: a pointer and a length, not NUL-terminated and owned by somebody else. */
#ifndef BASE_SLICE_H_
#define BASE_SLICE_H_

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

struct slice {
    const char *p; /* may be NULL when len is 0 */
    size_t len;
};

/* A string literal as a slice. */
#define SLICE_LIT(s) ((struct slice){"" s, sizeof(s) - 1})

/* The two arguments for "%.*s", from a slice or a buffer. */
#define SLICE_ARGS(s) (int)(s).len, (s).len > 0 ? (s).p : ""

static inline struct slice slice_of(const char *p, size_t len)
{
    return (struct slice){p, len};
}

/* @s without its first @n bytes, which it has. It may have no memory when @n is 0. */
static inline struct slice slice_from(struct slice s, size_t n)
{
    return n == 0 ? s : slice_of(s.p + n, s.len - n);
}

/* @s may be NULL: then the slice is empty. */
static inline struct slice slice_str(const char *s)
{
    return (struct slice){s, s == NULL ? 0 : strlen(s)};
}

static inline bool slice_eq(struct slice a, struct slice b)
{
    return a.len == b.len && (a.len == 0 || memcmp(a.p, b.p, a.len) == 0);
}

static inline bool slice_is(struct slice a, const char *s)
{
    return slice_eq(a, slice_str(s));
}

static inline char slice_lower(char c)
{
    return (char)(c >= 'A' && c <= 'Z' ? c - 'A' + 'a' : c);
}

/* Equal but for the case of ASCII letters. */
static inline bool slice_ieq(struct slice a, struct slice b)
{
    if (a.len != b.len) {
        return false;
    }
    for (size_t i = 0; i < a.len; i++) {
        if (slice_lower(a.p[i]) != slice_lower(b.p[i])) {
            return false;
        }
    }
    return true;
}

static inline bool slice_starts(struct slice a, struct slice prefix)
{
    return a.len >= prefix.len && (prefix.len == 0 || memcmp(a.p, prefix.p, prefix.len) == 0);
}

/* Like slice_starts(), but ignores the case of ASCII letters. */
static inline bool slice_istarts(struct slice a, struct slice prefix)
{
    return a.len >= prefix.len && slice_ieq(slice_of(a.p, prefix.len), prefix);
}

/* Returns @s without leading and trailing bytes that occur in @characters. */
static inline struct slice slice_trim(struct slice s, const char *characters)
{
    while (s.len > 0 && s.p[0] != '\0' && strchr(characters, s.p[0]) != NULL) {
        s = slice_of(s.p + 1, s.len - 1);
    }
    while (s.len > 0 && s.p[s.len - 1] != '\0' && strchr(characters, s.p[s.len - 1]) != NULL) {
        s.len--;
    }
    return s;
}

/* Order by bytes, shorter first when one is a prefix of the other. */
static inline int slice_cmp(struct slice a, struct slice b)
{
    size_t n = a.len < b.len ? a.len : b.len;
    int c = n == 0 ? 0 : memcmp(a.p, b.p, n);
    return c != 0 ? c : (a.len > b.len) - (a.len < b.len);
}

/* slice_cmp() for qsort() and bsearch(). An element is a slice, or a struct that starts with one. */
static inline int slice_order(const void *a, const void *b)
{
    return slice_cmp(*(const struct slice *)a, *(const struct slice *)b);
}

/* Return the part of @s before its first NUL byte. */
static inline struct slice slice_before_nul(struct slice s)
{
    return slice_of(s.p, s.len == 0 ? 0 : strnlen(s.p, s.len));
}

/* Return the decimal digits at the start of @s. */
static inline struct slice slice_digits(struct slice s)
{
    size_t n = 0;
    while (n < s.len && s.p[n] >= '0' && s.p[n] <= '9') {
        n++;
    }
    return slice_of(s.p, n);
}

/* Parse a decimal number from 0 to @max. Leading zeros are allowed, but signs and spaces are not.
 * Returns false, and leaves *@out unchanged, for any other text, including an empty one. */
static inline bool slice_to_u64(struct slice s, uint64_t max, uint64_t *out)
{
    uint64_t number = 0;
    for (size_t i = 0; i < s.len; i++) {
        const unsigned digit = (unsigned)(unsigned char)s.p[i] - '0';
        if (digit > 9 || __builtin_mul_overflow(number, 10U, &number) ||
            __builtin_add_overflow(number, digit, &number)) {
            return false;
        }
    }
    if (s.len == 0 || number > max) {
        return false;
    }
    *out = number;
    return true;
}

/* Return the number that slice_to_u64() finds in @s, or @fallback if it fails. */
static inline uint64_t slice_to_u64_or(struct slice s, uint64_t max, uint64_t fallback)
{
    uint64_t number;
    return slice_to_u64(s, max, &number) ? number : fallback;
}

/* Like slice_to_u64(), but also accept a "+" or "-". @max limits the absolute value. */
static inline bool slice_to_i64(struct slice s, int64_t max, int64_t *out)
{
    const bool negative = s.len > 0 && s.p[0] == '-';
    const bool has_sign = negative || (s.len > 0 && s.p[0] == '+');
    uint64_t number;
    if (!slice_to_u64(slice_from(s, has_sign ? 1 : 0), (uint64_t)max, &number)) {
        return false;
    }
    *out = negative ? -(int64_t)number : (int64_t)number;
    return true;
}

/* Likewise for an element that is a uint64_t, or a struct that starts with one. */
static inline int u64_order(const void *a, const void *b)
{
    const uint64_t x = *(const uint64_t *)a;
    const uint64_t y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

#endif
