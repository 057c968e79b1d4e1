/* A delta is an LZ4 block whose dictionary is the newer value. LZ4's encoder clears 16 KiB for each
 * block, which makes it 3 to 9 times slower for small records, so the common cases are encoded
 * here. The last sequence has at least 8 literal bytes,
 * because LZ4's decoder requires 5. */
#include "registry/history/mvcc_diff.h"

#include <lz4.h>
#include <stdint.h>
#include <string.h>

enum { STEP = 32 /* bytes that are compared at once */ };

/* Return the length of the common prefix or suffix of two values, up to @max. */
static size_t common_prefix(struct slice a, struct slice b, size_t max)
{
    size_t n = 0;
    while (n + STEP <= max && memcmp(a.p + n, b.p + n, STEP) == 0) {
        n += STEP;
    }
    while (n < max && a.p[n] == b.p[n]) {
        n++;
    }
    return n;
}

static size_t common_suffix(struct slice a, struct slice b, size_t max)
{
    size_t n = 0;
    while (n + STEP <= max && memcmp(a.p + a.len - n - STEP, b.p + b.len - n - STEP, STEP) == 0) {
        n += STEP;
    }
    while (n < max && a.p[a.len - 1 - n] == b.p[b.len - 1 - n]) {
        n++;
    }
    return n;
}

/* Write one LZ4 sequence: @literals, then a match of @match_size bytes at @distance. The last
 * sequence has no match. Returns the end of the output. */
static char *put_sequence(char *out, struct slice literals, size_t distance, size_t match_size)
{
    const size_t extra = match_size > 0 ? match_size - 4 : 0;
    *out++ = (char)((literals.len < 15 ? literals.len : 15) << 4 | (extra < 15 ? extra : 15));
    for (size_t n = literals.len; n >= 15; n = n - 15 < 255 ? 0 : n - 255) {
        *out++ = (char)(n - 15 < 255 ? n - 15 : 255);
    }
    memcpy(out, literals.p, literals.len);
    out += literals.len;
    if (match_size == 0) {
        return out;
    }
    *out++ = (char)distance;
    *out++ = (char)(distance >> 8);
    for (size_t n = extra; n >= 15; n = n - 15 < 255 ? 0 : n - 255) {
        *out++ = (char)(n - 15 < 255 ? n - 15 : 255);
    }
    return out;
}

struct encoder {
    struct slice older, newer;
    size_t encoded; /* the bytes of @older that are in the output */
    char *out;
};

/* Encode the @n bytes at @at of the older value as a copy from @from of the newer value. */
static void put_lz4_match(struct encoder *encoder, size_t at, size_t from, size_t n)
{
    const struct slice literals =
        slice_of(encoder->older.p + encoder->encoded, at - encoder->encoded);
    encoder->out = put_sequence(encoder->out, literals, encoder->newer.len - from + at, n);
    encoder->encoded = at + n;
}

static unsigned hash_word(const char *p)
{
    uint32_t word;
    memcpy(&word, p, sizeof word);
    return word * 2654435761U >> 24;
}

/* Encode the parts of older[at, end) that also occur in newer[from, from + n). */
static void put_moved_matches(struct encoder *encoder, size_t at, size_t end, size_t from, size_t n)
{
    enum { WORD = 4, MATCH_MIN = 6 };
    uint8_t positions[256] = {0}; /* by hash: the last position plus 1, or 0 */
    for (size_t i = 0; i + WORD <= n; i++) {
        positions[hash_word(encoder->newer.p + from + i)] = (uint8_t)(i + 1);
    }
    while (at + WORD <= end) {
        const size_t position = positions[hash_word(encoder->older.p + at)];
        const size_t left = position == 0 ? 0 : n - (position - 1);
        const size_t same =
            common_prefix(slice_of(encoder->older.p + at, end - at),
                          slice_of(encoder->newer.p + from + position - (position > 0), left),
                          left < end - at ? left : end - at);
        if (same >= MATCH_MIN) {
            put_lz4_match(encoder, at, from + position - 1, same);
        }
        at += same >= MATCH_MIN ? same : 1;
    }
}

/* Encode records that differ in one short range and in their final index, as most do. Returns the
 * delta's length, or 0 for other records. */
static int encode_small_change(struct slice older, struct slice newer, char *out)
{
    enum { TAIL = 8, AFFIX_MIN = 4, RANGE_MAX = 255 };
    struct encoder encoder = {older, newer, 0, out};
    if (older.len < TAIL || newer.len < TAIL) {
        return 0;
    }
    const struct slice a = slice_of(older.p, older.len - TAIL);
    const struct slice b = slice_of(newer.p, newer.len - TAIL);
    const size_t shorter = a.len < b.len ? a.len : b.len;
    size_t prefix = common_prefix(a, b, shorter);
    size_t suffix = common_suffix(a, b, shorter - prefix);
    prefix = prefix < AFFIX_MIN ? 0 : prefix;
    suffix = suffix < AFFIX_MIN ? 0 : suffix;
    if (a.len - prefix - suffix > RANGE_MAX || b.len - prefix - suffix > RANGE_MAX) {
        return 0;
    }
    if (prefix > 0) {
        put_lz4_match(&encoder, 0, 0, prefix);
    }
    put_moved_matches(&encoder, prefix, a.len - suffix, prefix, b.len - prefix - suffix);
    if (suffix > 0) {
        put_lz4_match(&encoder, a.len - suffix, b.len - suffix, suffix);
    }
    encoder.out = put_sequence(
        encoder.out, slice_of(older.p + encoder.encoded, older.len - encoder.encoded), 0, 0);
    return (int)(encoder.out - out);
}

static int encode_with_lz4(struct slice older, struct slice newer, char *out, int size)
{
    LZ4_stream_t lz;
    (void)LZ4_initStream(&lz, sizeof lz);             /* the size and alignment are right */
    (void)LZ4_loadDict(&lz, newer.p, (int)newer.len); /* returns the size in use */
    return LZ4_compress_fast_continue(&lz, older.p, out, (int)older.len, size, 1);
}

int mvcc_diff(struct slice older, struct slice newer, char *out, int size)
{
    const int n = encode_small_change(older, newer, out);
    return n > 0 ? n : encode_with_lz4(older, newer, out, size);
}

struct slice mvcc_undiff(struct slice delta, struct slice newer, char *out, int size)
{
    const int n =
        LZ4_decompress_safe_usingDict(delta.p, out, (int)delta.len, size, newer.p, (int)newer.len);
    return n < 0 ? slice_of(NULL, 0) : slice_of(out, (size_t)n);
}
