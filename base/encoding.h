/* Hexadecimal, percent and base64 encoding. The functions are pure and may run on any thread.
 * Functions that append to a buffer report a failed allocation through the buffer. */
#ifndef BASE_ENCODING_H_
#define BASE_ENCODING_H_

#include <stdbool.h>
#include <stddef.h>

#include "base/buf.h"

/* Return the value of a hexadecimal digit in either case, or -1 for any other character. */
static inline int hex_value(char c)
{
    if (c >= '0' && c <= '9') {
        return c - '0';
    }
    const char lower = slice_lower(c);
    return lower >= 'a' && lower <= 'f' ? lower - 'a' + 10 : -1;
}

/* Like hex_value(), for formats that allow only lowercase digits. */
static inline int hex_value_lower(char c)
{
    return c == slice_lower(c) ? hex_value(c) : -1;
}

/* Return the lowercase digit for the lowest four bits of @value. */
static inline char hex_digit(unsigned value)
{
    return "0123456789abcdef"[value & 15];
}

/* Return the number in the first @count characters of @text, or -1 if @text is too short or
 * has an invalid digit. @count is at most 15, and @base at most 16. */
int64_t digits_value(struct slice text, size_t count, int base);

/* Write two lowercase digits for each of @size bytes to @out. No NUL is added. */
void hex_encode(char *out, const void *bytes, size_t size);

/* Append @c as "%XX", with uppercase digits. */
void percent_add(struct buf *out, char c);
/* Return the byte of the escape "%XX" at offset @at of @text, or -1 if there is no escape. */
int percent_at(struct slice text, size_t at);
/* Append @text with its escapes decoded. A '%' that starts no escape is kept. */
void percent_decode(struct buf *out, struct slice text);

/* Return the length of the padded base64 text for @size bytes. */
static inline size_t base64_length(size_t size)
{
    return (size + 2) / 3 * 4;
}

/* Write the base64_length() characters of the standard, padded encoding to @out, without a NUL. */
void base64_encode(char *out, struct slice bytes);
/* Append the standard, padded encoding of @bytes. */
void base64_add(struct buf *out, struct slice bytes);
/* Decode standard, padded base64, ignoring line breaks. @out needs room for three quarters of
 * @text, and may be the same memory. On success, *@size is the number of bytes. On failure, it is
 * the offset of the error in @text, as Go's decoder reports it. */
bool base64_decode(struct slice text, char *out, size_t *size);
/* Decode unpadded base64url (RFC 4648, section 5) and append the bytes. Returns false if @text is
 * invalid or memory is exhausted. */
bool base64url_decode(struct slice text, struct buf *out);

#endif
