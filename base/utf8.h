/* Validation and encoding of UTF-8. Pure; any thread. */
#ifndef BASE_UTF8_H_
#define BASE_UTF8_H_

#include <stddef.h>
#include <stdint.h>

/* Returns the length of the UTF-8 sequence at @p, or 0 if it is not valid by RFC 3629. @left is the
 * number of bytes at @p, at least 1. */
size_t utf8_len(const unsigned char *p, size_t left);
/* Writes the code point @code, which is at most 0x10ffff, to @out. Returns its length, 1 to 4. */
size_t utf8_put(uint32_t code, char *out);

#endif
