/* Validation of UTF-8. Pure; any thread. */
#ifndef BASE_UTF8_H_
#define BASE_UTF8_H_

#include <stddef.h>

/* Returns the length of the UTF-8 sequence at @p, or 0 if it is not valid by RFC 3629. @left is the
 * number of bytes at @p, at least 1. */
size_t utf8_len(const unsigned char *p, size_t left);

#endif
