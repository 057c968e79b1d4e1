/* The number parsers of base/slice.h and base/encoding.h. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/encoding.h"
#include "base/slice.h"

static void a_number_has_only_digits_and_a_limit(void **state)
{
    static const char *const invalid[] = {
        "", "+1", "-0", " 1", "1 ", "1.0", "0x1", "/", ":", "18446744073709551616",
    };
    uint64_t number = 7;
    (void)state;
    for (size_t i = 0; i < sizeof invalid / sizeof invalid[0]; i++) {
        assert_false(slice_to_u64(slice_str(invalid[i]), UINT64_MAX, &number));
    }
    assert_false(slice_to_u64(SLICE_LIT("1\0"), UINT64_MAX, &number));
    assert_false(slice_to_u64(SLICE_LIT("256"), 255, &number));
    assert_int_equal(number, 7);
    assert_int_equal(slice_to_u64_or(SLICE_LIT("000000000000000000000255"), 255, 1), 255);
    assert_int_equal(slice_to_u64_or(SLICE_LIT("18446744073709551615"), UINT64_MAX, 1), UINT64_MAX);
    assert_int_equal(slice_to_u64_or(SLICE_LIT("184467440737095516150"), UINT64_MAX, 1), 1);
}

static void a_signed_number_has_one_sign(void **state)
{
    int64_t number;
    (void)state;
    assert_true(slice_to_i64(SLICE_LIT("+12"), 12, &number) && number == 12);
    assert_true(slice_to_i64(SLICE_LIT("-12"), 12, &number) && number == -12);
    assert_false(slice_to_i64(SLICE_LIT("-13"), 12, &number));
    assert_false(slice_to_i64(SLICE_LIT("-"), 12, &number));
    assert_false(slice_to_i64(SLICE_LIT("-+1"), 12, &number));
    assert_false(slice_to_i64(slice_of(NULL, 0), 12, &number));
}

static void a_prefix_stays_within_its_slice(void **state)
{
    (void)state;
    assert_true(slice_is(slice_digits(SLICE_LIT("090s")), "090"));
    assert_true(slice_is(slice_digits(slice_of("123", 2)), "12"));
    assert_true(slice_is(slice_before_nul(SLICE_LIT("a\0b")), "a"));
    assert_true(slice_is(slice_before_nul(slice_of(NULL, 0)), ""));
}

static void an_escape_has_a_fixed_number_of_digits(void **state)
{
    (void)state;
    assert_int_equal(digits_value(SLICE_LIT("fFffffff0"), 8, 16), UINT32_MAX);
    assert_int_equal(digits_value(SLICE_LIT("377"), 3, 8), 255);
    assert_int_equal(digits_value(SLICE_LIT("378"), 3, 8), -1);
    assert_int_equal(digits_value(slice_of("377", 2), 3, 8), -1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_number_has_only_digits_and_a_limit),
        cmocka_unit_test(a_signed_number_has_one_sign),
        cmocka_unit_test(a_prefix_stays_within_its_slice),
        cmocka_unit_test(an_escape_has_a_fixed_number_of_digits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
