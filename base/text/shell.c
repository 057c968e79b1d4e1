/* Single quotes protect every character except the single quote itself. */
#include "base/text/shell.h"

#include <ctype.h>

void shell_quote(struct buf *out, struct slice text)
{
    buf_add_char(out, '\'');
    for (size_t i = 0; i < text.len; i++) {
        if (text.p[i] == '\'') {
            buf_add_str(out, "'\\''");
        } else {
            buf_add(out, (unsigned char)text.p[i] < ' ' ? " " : &text.p[i], 1);
        }
    }
    buf_add_char(out, '\'');
}

void shell_quote_if_needed(struct buf *out, struct slice text)
{
    bool is_plain = text.len > 0;
    for (size_t i = 0; is_plain && i < text.len; i++) {
        const char c = text.p[i];
        is_plain = isalnum((unsigned char)c) || c == '-' || c == '_' || c == '.';
    }
    if (is_plain) {
        buf_add_slice(out, text);
    } else {
        shell_quote(out, text);
    }
}
