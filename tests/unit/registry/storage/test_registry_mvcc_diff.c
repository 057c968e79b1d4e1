/* Whatever two versions of a record are, the older one is made of the newer one and the diff. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/rand.h"
#include "registry/storage/mvcc_diff.h"

enum { ROUNDS = 20000 };

static size_t random_text(struct rng *rng, char *p, size_t max)
{
    const size_t n = rng_below(rng, max + 1);
    const unsigned letters = 1 + (unsigned)rng_below(rng, 26);
    for (size_t i = 0; i < n; i++) {
        p[i] = (char)('a' + rng_below(rng, letters));
    }
    return n;
}

/* Change @p a little: replace, insert or remove somewhere. */
static size_t edit(struct rng *rng, char *p, size_t len, size_t max)
{
    char text[64];
    const size_t at = rng_below(rng, len + 1);
    const size_t out = rng_below(rng, len - at + 1) % sizeof text;
    const size_t in = random_text(rng, text, max - len < sizeof text ? max - len : sizeof text);
    memmove(p + at + in, p + at + out, len - at - out);
    memcpy(p + at, text, in);
    return len - out + in;
}

static void an_older_version_is_made_of_the_newer(void **state)
{
    static char was[MVCC_DIFF_MAX];
    static char now[MVCC_DIFF_MAX];
    static char diff[MVCC_DELTA_SIZE_MAX];
    static char again[MVCC_DIFF_MAX];
    static LZ4_stream_t lz;
    struct rng rng;
    (void)state;
    assert_non_null(LZ4_initStream(&lz, sizeof lz));
    rng_seed(&rng, 5);
    for (unsigned i = 0; i < ROUNDS; i++) {
        const size_t max = i % 8 == 0 ? sizeof was : 300;
        size_t len = random_text(&rng, was, max);
        const size_t was_len = len;
        memcpy(now, was, len);
        for (uint64_t n = rng_below(&rng, 4); n > 0; n--) {
            len = edit(&rng, now, len, sizeof now);
        }
        const struct slice delta = mvcc_diff(&lz, slice_of(was, was_len), slice_of(now, len), diff);
        assert_true(delta.len > 0 && delta.len <= sizeof diff);
        const struct slice got = mvcc_undiff(delta, slice_of(now, len), again);
        assert_true(slice_eq(got, slice_of(was, was_len)));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(an_older_version_is_made_of_the_newer)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
