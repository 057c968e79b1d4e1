/* Windows' shells write UTF-16 when output goes to a file, and many editors a mark before UTF-8. No
 * text that this program reads holds a NUL, so one of the first two bytes tells UTF-16 apart. */
#include "base/text.h"

#include "base/utf8.h"

static uint32_t text_unit(struct slice s, size_t at, bool big)
{
    unsigned char first = (unsigned char)s.p[at];
    unsigned char second = (unsigned char)s.p[at + 1];
    return big ? (uint32_t)first << 8 | second : (uint32_t)second << 8 | first;
}

static void add_utf16(struct buf *out, struct slice s, bool big)
{
    enum { REPLACEMENT = 0xfffd };
    for (size_t at = 0; at + 1 < s.len; at += 2) {
        uint32_t c = text_unit(s, at, big);
        uint32_t next = at + 3 < s.len ? text_unit(s, at + 2, big) : 0;
        if ((c & 0xfc00) == 0xd800 && (next & 0xfc00) == 0xdc00) {
            c = 0x10000 + ((c & 0x3ff) << 10 | (next & 0x3ff));
            at += 2;
        }
        char encoded[4];
        buf_add(out, encoded, utf8_put((c & 0xfffff800) == 0xd800 ? REPLACEMENT : c, encoded));
    }
}

void text_to_utf8(struct buf *b)
{
    struct slice s = buf_slice(b);
    bool mark8 = slice_starts(s, SLICE_LIT("\xef\xbb\xbf"));
    bool little = slice_starts(s, SLICE_LIT("\xff\xfe"));
    bool big = slice_starts(s, SLICE_LIT("\xfe\xff"));
    size_t skip = mark8 ? 3 : little || big ? 2 : 0;
    little = little || (s.len > 1 && s.p[0] != '\0' && s.p[1] == '\0');
    big = big || (s.len > 1 && s.p[0] == '\0' && s.p[1] != '\0');
    if (little || big) {
        struct buf out = {.max = b->max};
        add_utf16(&out, slice_of(s.p + skip, s.len - skip), big);
        bool failed = out.failed;
        buf_fini(b);
        *b = out;
        b->failed = failed;
    } else if (skip > 0) {
        memmove(b->p, b->p + skip, b->len - skip);
        b->len -= skip;
    }
}
