/* Of so many changes of a record about one keeps a version whole, and none waits long for that. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/rand.h"
#include "registry/storage/mvcc_full_version.h"

enum { EVERY = 10 };

static struct mvcc_count counts[MVCC_COUNTS];

static bool change(unsigned record, uint64_t number)
{
    char key[16];
    const int len = snprintf(key, sizeof key, "r%u", record);
    return mvcc_full_version_is_due(counts, 1, slice_of(key, (size_t)len), number, EVERY);
}

static void a_record_is_whole_in_turn(void **state)
{
    unsigned since = 0;
    (void)state;
    memset(counts, 0, sizeof counts);
    for (uint64_t n = 1; n <= 1000; n++) {
        const bool due = change(0, n);
        since++;
        assert_true(n <= EVERY ? since <= EVERY : due == (since == EVERY));
        since = due ? 0 : since;
    }
}

/* More records than places. */
static void those_without_a_place_are_whole_as_often(void **state)
{
    enum { RECORDS = 3 * MVCC_COUNTS, CHANGES = 30, LONG = 25 * EVERY };
    static uint16_t since[RECORDS];
    struct rng rng;
    unsigned whole = 0;
    (void)state;
    memset(counts, 0, sizeof counts);
    rng_seed(&rng, 3);
    for (uint64_t n = 1; n <= (uint64_t)RECORDS * CHANGES; n++) {
        const unsigned record = (unsigned)rng_below(&rng, RECORDS);
        const bool due = change(record, n);
        since[record] = due ? 0 : (uint16_t)(since[record] + 1);
        assert_true(since[record] < LONG);
        whole += due;
    }
    const unsigned fair = RECORDS * CHANGES / EVERY;
    assert_in_range(whole, fair - fair / 20, fair + fair / 20);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_record_is_whole_in_turn),
        cmocka_unit_test(those_without_a_place_are_whole_as_often),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
