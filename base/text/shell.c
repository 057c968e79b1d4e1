/* Single quotes protect every character except the single quote itself. */
#include "base/text/shell.h"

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
