/* A diff is an LZ4 block with @now as its dictionary. LZ4 itself clears 16 KiB for each, so the
 * usual ones are written here. Its last step has at least 8 bytes, as LZ4's decoder needs 5. */
#include "registry/history/mvcc_diff.h"

#include <lz4.h>
#include <stdint.h>
#include <string.h>

enum { STEP = 32 /* bytes that are compared at once */ };

/* Bytes that the two have in common, at most @max: from the front, and from the end. */
static size_t common_front(struct slice a, struct slice b, size_t max)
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

static size_t common_end(struct slice a, struct slice b, size_t max)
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

/* One step of an LZ4 block: @literals, then @copied bytes from @back behind them; 0: it is the
 * last. */
static char *lz4_step(char *out, struct slice literals, size_t back, size_t copied)
{
    const size_t more = copied > 0 ? copied - 4 : 0;
    *out++ = (char)((literals.len < 15 ? literals.len : 15) << 4 | (more < 15 ? more : 15));
    for (size_t n = literals.len; n >= 15; n = n - 15 < 255 ? 0 : n - 255) {
        *out++ = (char)(n - 15 < 255 ? n - 15 : 255);
    }
    memcpy(out, literals.p, literals.len);
    out += literals.len;
    if (copied == 0) {
        return out;
    }
    *out++ = (char)back;
    *out++ = (char)(back >> 8);
    for (size_t n = more; n >= 15; n = n - 15 < 255 ? 0 : n - 255) {
        *out++ = (char)(n - 15 < 255 ? n - 15 : 255);
    }
    return out;
}

/* What differs between two records, as it is written. */
struct diff {
    struct slice was, now;
    size_t written; /* bytes of @was that @out has */
    char *out;
};

/* @was has from @at on the @n bytes that @now has from @from on. */
static void diff_copy(struct diff *d, size_t at, size_t from, size_t n)
{
    const struct slice literals = slice_of(d->was.p + d->written, at - d->written);
    d->out = lz4_step(d->out, literals, d->now.len - from + at, n);
    d->written = at + n;
}

static unsigned diff_hash(const char *p)
{
    uint32_t w;
    memcpy(&w, p, sizeof w);
    return w * 2654435761u >> 24;
}

/* Texts that stand elsewhere in @now, between its places @from and @from + @n, from the place @at
 * of @was to @end. */
static void diff_moved(struct diff *d, size_t at, size_t end, size_t from, size_t n)
{
    enum { WORD = 4, WORTH = 6 };
    uint8_t places[256] = {0}; /* behind the last one with that hash */
    for (size_t i = 0; i + WORD <= n; i++) {
        places[diff_hash(d->now.p + from + i)] = (uint8_t)(i + 1);
    }
    while (at + WORD <= end) {
        const size_t place = places[diff_hash(d->was.p + at)];
        const size_t left = place == 0 ? 0 : n - (place - 1);
        const size_t same = common_front(slice_of(d->was.p + at, end - at),
                                         slice_of(d->now.p + from + place - (place > 0), left),
                                         left < end - at ? left : end - at);
        if (same >= WORTH) {
            diff_copy(d, at, from + place - 1, same);
        }
        at += same >= WORTH ? same : 1;
    }
}

/* Most records differ in one place, and in their last index. That is found at once, and written as
 * LZ4 would write it. Returns the length, or 0: they are not like that. */
static int diff_simple(struct slice was, struct slice now, char *out)
{
    enum { TAIL = 8, LEAST = 4, FEW = 255 };
    struct diff d = {was, now, 0, out};
    if (was.len < TAIL || now.len < TAIL) {
        return 0;
    }
    const struct slice a = slice_of(was.p, was.len - TAIL);
    const struct slice b = slice_of(now.p, now.len - TAIL);
    const size_t least = a.len < b.len ? a.len : b.len;
    size_t front = common_front(a, b, least);
    size_t end = common_end(a, b, least - front);
    front = front < LEAST ? 0 : front;
    end = end < LEAST ? 0 : end;
    if (a.len - front - end > FEW || b.len - front - end > FEW) {
        return 0;
    }
    if (front > 0) {
        diff_copy(&d, 0, 0, front);
    }
    diff_moved(&d, front, a.len - end, front, b.len - front - end);
    if (end > 0) {
        diff_copy(&d, a.len - end, b.len - end, end);
    }
    d.out = lz4_step(d.out, slice_of(was.p + d.written, was.len - d.written), 0, 0);
    return (int)(d.out - out);
}

static int diff_lz4(struct slice was, struct slice now, char *out, int size)
{
    LZ4_stream_t lz;
    (void)LZ4_initStream(&lz, sizeof lz);         /* it has its size and alignment */
    (void)LZ4_loadDict(&lz, now.p, (int)now.len); /* how much of it is used */
    return LZ4_compress_fast_continue(&lz, was.p, out, (int)was.len, size, 1);
}

int mvcc_diff(struct slice was, struct slice now, char *out, int size)
{
    const int n = diff_simple(was, now, out);
    return n > 0 ? n : diff_lz4(was, now, out, size);
}

struct slice mvcc_undiff(struct slice diff, struct slice now, char *out, int size)
{
    const int n =
        LZ4_decompress_safe_usingDict(diff.p, out, (int)diff.len, size, now.p, (int)now.len);
    return n < 0 ? slice_of(NULL, 0) : slice_of(out, (size_t)n);
}
