/* Decoding of text files that people write: encodings and line endings.
 *
 * The functions work on a buffer that holds the whole file. They are pure and run on any thread. */
#ifndef BASE_TEXT_TEXT_FILE_H_
#define BASE_TEXT_TEXT_FILE_H_

#include "base/buf.h"
#include "base/err.h"

/* Converts @text as text_to_utf8() does, and verifies that it can be used as a C string. Returns
 * E_INVAL if it contains a NUL byte, and E_NOMEM. @e names the line, but never quotes the text. */
int text_file_decode(struct buf *text, struct errmsg *e);

/* Returns the number of the first line that is not valid UTF-8, starting at 1, or 0. */
unsigned text_file_invalid_line(struct slice text);

/* Appends @text to @out, with U+FFFD in place of each byte that is not valid UTF-8. */
void text_file_replace_invalid(struct buf *out, struct slice text);

/* Appends @text to @out, with LF in place of each CRLF and each single CR. */
void text_file_unify_newlines(struct buf *out, struct slice text);

/* Overwrites and frees @text, which may have held a secret. */
void text_file_wipe(struct buf *text);

#endif
