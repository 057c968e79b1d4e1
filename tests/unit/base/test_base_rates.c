/* base/rates: how often many callers may do something. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/rates.h"

#define MS UINT64_C(1000000)
#define START (1000 * MS)

static const struct rate ten_a_second = {.per_s = 10, .burst = 3};

static uint64_t take(struct rates *r, uint64_t key, uint64_t now_ns)
{
    const struct rate_claim c = {key, ten_a_second};
    return rates_take(r, &c, 1, now_ns, NULL);
}

static void a_bucket_gives_its_burst_and_then_its_rate(void **state)
{
    (void)state;
    struct rates *r = rates_new(100);
    assert_non_null(r);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(take(r, 1, START), 0);
    }
    assert_int_equal(take(r, 1, START), 100 * MS);
    assert_int_equal(take(r, 1, START + 40 * MS), 60 * MS);
    assert_int_equal(take(r, 1, START + 100 * MS), 0);
    assert_int_equal(take(r, 1, START + 100 * MS), 100 * MS);
    /* Long unused it is full, and no fuller than that. */
    for (int i = 0; i < 3; i++) {
        assert_int_equal(take(r, 1, START + 60000 * MS), 0);
    }
    assert_int_equal(take(r, 1, START + 60000 * MS), 100 * MS);
    rates_free(r);
}

static void callers_have_buckets_of_their_own(void **state)
{
    (void)state;
    struct rates *r = rates_new(100);
    const uint64_t a = rates_key(r, 1, SLICE_LIT("a"));
    const uint64_t b = rates_key(r, 1, SLICE_LIT("b"));
    assert_int_equal(a, rates_key(r, 1, SLICE_LIT("a")));
    assert_int_not_equal(a, rates_key(r, 2, SLICE_LIT("a")));
    while (take(r, a, START) == 0) {
    }
    assert_int_equal(take(r, b, START), 0);
    rates_free(r);
}

static void all_buckets_give_or_none(void **state)
{
    (void)state;
    struct rates *r = rates_new(100);
    const struct rate_claim both[] = {{1, {.per_s = 1000, .burst = 100}}, {2, ten_a_second}};
    unsigned which = 9;
    for (int i = 0; i < 3; i++) {
        assert_int_equal(rates_take(r, both, 2, START, &which), 0);
    }
    for (int i = 0; i < 1000; i++) { /* what is refused by the second costs nothing in the first */
        assert_int_equal(rates_take(r, both, 2, START, &which), 100 * MS);
        assert_int_equal(which, 1);
    }
    for (int i = 0; i < 97; i++) {
        assert_int_equal(rates_take(r, both, 1, START, NULL), 0);
    }
    assert_int_equal(rates_take(r, both, 1, START, NULL), MS);
    rates_free(r);
}

static void a_crowd_does_not_make_the_greedy_forgotten(void **state)
{
    (void)state;
    enum { GREEDY = 7, CROWD = 100000 };
    struct rates *r = rates_new(1024);
    while (take(r, GREEDY, START) == 0) {
    }
    for (uint64_t i = 0; i < CROWD; i++) {
        assert_int_equal(take(r, rates_key(r, 0, slice_of((const char *)&i, sizeof i)), START), 0);
    }
    assert_int_equal(take(r, GREEDY, START), 100 * MS);
    rates_free(r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_bucket_gives_its_burst_and_then_its_rate),
        cmocka_unit_test(callers_have_buckets_of_their_own),
        cmocka_unit_test(all_buckets_give_or_none),
        cmocka_unit_test(a_crowd_does_not_make_the_greedy_forgotten),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
