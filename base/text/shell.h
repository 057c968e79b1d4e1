/* Quoting for POSIX shells. Pure. */
#ifndef BASE_TEXT_SHELL_H_
#define BASE_TEXT_SHELL_H_

#include "base/buf.h"

/* Appends @text as one quoted word. Control characters become spaces. */
void shell_quote(struct buf *out, struct slice text);
/* Like shell_quote(), but appends a word without special characters unchanged. */
void shell_quote_if_needed(struct buf *out, struct slice text);

#endif
