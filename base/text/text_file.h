/* Text files that people write: encodings and line endings.
 *
 * A file is UTF-8, unless it starts with the byte order mark of UTF-16. Nothing is guessed, and a
 * parser receives UTF-8 without a mark. Request bodies and binary values are not text files.
 *
 * The functions run on any thread. All but text_file_read() are pure. */
#ifndef BASE_TEXT_TEXT_FILE_H_
#define BASE_TEXT_TEXT_FILE_H_

#include "base/file_read.h"

/* Calls file_read() and text_file_decode(), and returns their errors. */
int text_file_read(const char *path,
                   size_t max,
                   unsigned options,
                   struct buf *out,
                   struct errmsg *e);

/* Converts the content of a file to UTF-8 without a byte order mark. Returns E_NOMEM, or E_INVAL
 * for another encoding, an invalid character or a NUL byte. @e names the line, but never quotes the
 * text. @options is 0 or FILE_KEEP_INVALID_UTF8. */
int text_file_decode(struct buf *text, unsigned options, struct errmsg *e);

/* Returns true if @text starts with the byte order mark of UTF-16. */
bool text_file_is_utf16(struct slice text);

/* Returns the number of the first line that is not valid UTF-8, starting at 1, or 0. */
unsigned text_file_invalid_line(struct slice text);

/* Appends @text to @out, with U+FFFD in place of each byte that is not valid UTF-8. */
void text_file_replace_invalid(struct buf *out, struct slice text);

/* Appends @text to @out, with LF in place of each CRLF and each single CR. */
void text_file_unify_newlines(struct buf *out, struct slice text);

/* Overwrites and frees @text, which may have held a secret. */
void text_file_wipe(struct buf *text);

#endif
