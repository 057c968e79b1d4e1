/* The hash multiplies eight bytes at a time with odd constants and folds the halves of the product,
 * twice with different constants. The values are stored: they never change. */
#include "registry/storage/sums.h"

#include <string.h>

#include "base/err.h"

static uint64_t fold(uint64_t a, uint64_t b)
{
    __extension__ const unsigned __int128 wide = (unsigned __int128)a * b;
    return (uint64_t)wide ^ (uint64_t)(wide >> 64);
}

static uint64_t word(const char *p, size_t n)
{
    uint64_t w = 0;
    memcpy(&w, p, n);
#if __BYTE_ORDER__ == __ORDER_BIG_ENDIAN__
    w = __builtin_bswap64(w);
#endif
    return w;
}

static void mix(struct sum *h, uint64_t w)
{
    h->a = fold(h->a ^ w, 0x9e3779b97f4a7c15u) + 0x632be59bd9b4e019u;
    h->b = fold(h->b + w, 0xd6e8feb86659fd93u) ^ 0xa0761d6478bd642fu;
}

static void mix_slice(struct sum *h, struct slice s)
{
    mix(h, s.len);
    size_t at = 0;
    for (; at + 8 <= s.len; at += 8) {
        mix(h, word(s.p + at, 8));
    }
    if (at < s.len) {
        mix(h, word(s.p + at, s.len - at));
    }
}

static struct sum hash_row(enum table t, struct slice key, struct slice value)
{
    struct sum h = {0xe7037ed1a0b428dbu + (uint64_t)t, 0x8ebc6af09c88c6e3u};
    mix_slice(&h, key);
    mix_slice(&h, value);
    return (struct sum){fold(h.a, h.b | 1), fold(h.b, 0x589965cc75374cc3u) ^ h.a};
}

void sums_add(struct sums *s, enum table t, struct slice key, struct slice value)
{
    const struct sum h = hash_row(t, key, value);
    s->of[t].a += h.a;
    s->of[t].b += h.b;
}

void sums_take(struct sums *s, enum table t, struct slice key, struct slice value)
{
    const struct sum h = hash_row(t, key, value);
    s->of[t].a -= h.a;
    s->of[t].b -= h.b;
}

bool sums_equal(const struct sums *a, const struct sums *b)
{
    for (int t = 0; t < TABLE_COUNT; t++) {
        if (a->of[t].a != b->of[t].a || a->of[t].b != b->of[t].b) {
            return false;
        }
    }
    return true;
}

static char *put(char *to, uint64_t v, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        *to++ = (char)(v >> 8 * i);
    }
    return to;
}

size_t sums_encode(char out[SUMS_SIZE], const struct sums *s)
{
    char *to = put(out, TABLE_COUNT, 4);
    for (int t = 0; t < TABLE_COUNT; t++) {
        to = put(put(to, s->of[t].a, 8), s->of[t].b, 8);
    }
    return (size_t)(to - out);
}

int sums_decode(struct slice in, struct sums *s)
{
    struct rd r = rd_of(in);
    uint32_t n = rd_u32(&r);
    memset(s, 0, sizeof *s);
    if (n > TABLE_COUNT) {
        return E_CORRUPT;
    }
    for (uint32_t t = 0; t < n; t++) {
        s->of[t].a = rd_u64(&r);
        s->of[t].b = rd_u64(&r);
    }
    return rd_done(&r) ? 0 : E_CORRUPT;
}
