/* Each function makes a single pass over the text. */
#include "base/text/text_file.h"

#include <string.h>

#include "base/text.h"
#include "base/utf8.h"

/* Returns the length of the character at offset @at, or 0 if it is not valid UTF-8. */
static size_t character_size(struct slice text, size_t at)
{
    const unsigned char *p = (const unsigned char *)text.p + at;
    return *p < 0x80 ? 1 : utf8_len(p, text.len - at);
}

static bool is_crlf(struct slice text, size_t at)
{
    return text.p[at] == '\r' && at + 1 < text.len && text.p[at + 1] == '\n';
}

static unsigned line_number(struct slice text, size_t offset)
{
    unsigned line = 1;
    for (size_t at = 0; at < offset; at++) {
        line += text.p[at] == '\n' || (text.p[at] == '\r' && !is_crlf(text, at));
    }
    return line;
}

int text_file_decode(struct buf *text, struct errmsg *e)
{
    text_to_utf8(text);
    if (!buf_ok(text)) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    const char *nul = text->len == 0 ? NULL : memchr(text->p, '\0', text->len);
    if (nul != NULL) {
        return err_set(e, E_INVAL, "line %u contains a NUL byte; save the file as UTF-8 text",
                       line_number(buf_slice(text), (size_t)(nul - text->p)));
    }
    return 0;
}

unsigned text_file_invalid_line(struct slice text)
{
    for (size_t at = 0; at < text.len;) {
        const size_t size = character_size(text, at);
        if (size == 0) {
            return line_number(text, at);
        }
        at += size;
    }
    return 0;
}

void text_file_replace_invalid(struct buf *out, struct slice text)
{
    for (size_t at = 0; at < text.len;) {
        const size_t size = character_size(text, at);
        buf_add_slice(out, size == 0 ? SLICE_LIT("\xef\xbf\xbd") : slice_of(text.p + at, size));
        at += size == 0 ? 1 : size;
    }
}

void text_file_unify_newlines(struct buf *out, struct slice text)
{
    (void)buf_reserve(out, text.len); /* leaves no copies behind; @out records a failure */
    for (size_t at = 0; at < text.len; at++) {
        if (text.p[at] != '\r') {
            buf_add_char(out, text.p[at]);
        } else if (!is_crlf(text, at)) {
            buf_add_char(out, '\n');
        }
    }
}

void text_file_wipe(struct buf *text)
{
    if (text->p != NULL) {
        explicit_bzero(text->p, text->len);
    }
    buf_fini(text);
}
