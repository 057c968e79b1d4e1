/* Jansson converts UTF-16, as the \u escapes of a JSON string. It is the only library of the C
 * client that handles surrogate pairs: OpenSSL rejects them, and iconv() fails in the static
 * program. */
#include "base/text/text_file.h"

#include <jansson.h>
#include <string.h>

#include "base/encoding.h"
#include "base/utf8.h"

enum text_encoding { TEXT_UTF8, TEXT_UTF16_LE, TEXT_UTF16_BE, TEXT_UTF32 };

struct text_mark {
    const char *bytes;
    size_t size;
    enum text_encoding encoding;
};

/* Returns the byte order mark at the start of @text. Its size is 0 if there is none. */
static struct text_mark text_file_mark(struct slice text)
{
    /* The first mark starts with the third one, so the order matters. */
    static const struct text_mark marks[] = {
        {"\xff\xfe\0\0", 4, TEXT_UTF32}, {"\0\0\xfe\xff", 4, TEXT_UTF32},
        {"\xff\xfe", 2, TEXT_UTF16_LE},  {"\xfe\xff", 2, TEXT_UTF16_BE},
        {"\xef\xbb\xbf", 3, TEXT_UTF8},
    };
    for (size_t i = 0; i < sizeof marks / sizeof marks[0]; i++) {
        if (slice_starts(text, slice_of(marks[i].bytes, marks[i].size))) {
            return marks[i];
        }
    }
    return (struct text_mark){.encoding = TEXT_UTF8};
}

bool text_file_is_utf16(struct slice text)
{
    const enum text_encoding encoding = text_file_mark(text).encoding;
    return encoding == TEXT_UTF16_LE || encoding == TEXT_UTF16_BE;
}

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

/* Moves the first line of the UTF-16 text *@rest to @json, as a JSON string. */
static void text_file_quote_line(struct buf *json, struct slice *rest, bool is_big_endian)
{
    buf_add_char(json, '"');
    for (bool has_ended = false; !has_ended && rest->len >= 2; *rest = slice_from(*rest, 2)) {
        const char unit[2] = {rest->p[is_big_endian ? 0 : 1], rest->p[is_big_endian ? 1 : 0]};
        char escape[sizeof "\\u0000"] = "\\u";
        hex_encode(escape + 2, unit, sizeof unit);
        buf_add(json, escape, sizeof escape - 1);
        has_ended = unit[0] == '\0' && unit[1] == '\n';
    }
    buf_add_char(json, '"');
}

/* Replaces the UTF-16 @text with UTF-8. It converts single lines, because escapes are large. */
static int text_file_convert_utf16(struct buf *text, struct text_mark mark, struct errmsg *e)
{
    struct slice rest = slice_from(buf_slice(text), mark.size);
    struct buf utf8 = BUF_INIT;
    struct buf json = BUF_INIT;
    (void)buf_reserve(&utf8, rest.len / 2 * 3); /* leaves no copies behind */
    bool is_valid = true;
    while (is_valid && rest.len >= 2 && buf_ok(&json)) {
        text_file_quote_line(&json, &rest, mark.encoding == TEXT_UTF16_BE);
        json_t *line = json_loadb(json.p, json.len, JSON_DECODE_ANY | JSON_ALLOW_NUL, NULL);
        is_valid = line != NULL;
        buf_add(&utf8, json_string_value(line), json_string_length(line));
        json_decref(line);
        if (buf_ok(&json)) {
            explicit_bzero(json.p, json.len);
            json.len = 0;
        }
    }
    int rc = 0;
    if (!buf_ok(&json) || !buf_ok(&utf8)) {
        rc = err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    } else if (!is_valid || rest.len > 0) {
        rc = err_set(e, E_INVAL, "line %u is not valid UTF-16; save the file as UTF-8",
                     line_number(buf_slice(&utf8), utf8.len));
    }
    text_file_wipe(&json);
    text_file_wipe(text);
    *text = utf8;
    return rc;
}

int text_file_decode(struct buf *text, unsigned options, struct errmsg *e)
{
    if (!buf_ok(text)) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    const struct text_mark mark = text_file_mark(buf_slice(text));
    if (mark.encoding == TEXT_UTF32) {
        return err_set(e, E_INVAL, "the file is in UTF-32; save it as UTF-8");
    }
    if (mark.encoding != TEXT_UTF8) {
        const int rc = text_file_convert_utf16(text, mark, e);
        if (rc != 0) {
            return rc;
        }
    } else if (mark.size > 0) {
        text->len -= mark.size;
        memmove(text->p, text->p + mark.size, text->len);
        explicit_bzero(text->p + text->len, mark.size);
    }
    const char *nul = text->len == 0 ? NULL : memchr(text->p, '\0', text->len);
    if (nul != NULL) {
        return err_set(e, E_INVAL, "line %u contains a NUL byte%s; save the file as UTF-8",
                       line_number(buf_slice(text), (size_t)(nul - text->p)),
                       mark.size > 0 ? ""
                                     : ", so it is not UTF-8 text (it may be UTF-16 without a byte "
                                       "order mark)");
    }
    const unsigned invalid_line =
        (options & FILE_KEEP_INVALID_UTF8) != 0 ? 0 : text_file_invalid_line(buf_slice(text));
    return invalid_line == 0
               ? 0
               : err_set(e, E_INVAL, "line %u is not valid UTF-8; save the file as UTF-8",
                         invalid_line);
}

int text_file_read(const char *path,
                   size_t max,
                   unsigned options,
                   struct buf *out,
                   struct errmsg *e)
{
    const int rc = file_read(path, max, options, out, e);
    return rc == 0 ? text_file_decode(out, options, e) : rc;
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
