/* The table of callers whose certificates are rejected or expire soon. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "base/tls/callers.h"

enum { HOUR_S = 3600, DAY_S = 24 * HOUR_S, YEAR_S = 365 * DAY_S };

static const struct tls_caller valid = {"/CN=app", YEAR_S, YEAR_S, NULL};
static const struct tls_caller expiring = {"/CN=app", YEAR_S, DAY_S, NULL};
static const struct tls_caller rejected = {"/CN=app", YEAR_S, -1, "certificate has expired"};

static uint64_t now_ms;
static struct tls_caller last_listed;

static void count_caller(void *arg, const struct tls_caller *caller, const char *address)
{
    (void)address;
    last_listed = *caller;
    ++*(unsigned *)arg;
}

static unsigned listed(void)
{
    unsigned count = 0;
    callers_each(count_caller, &count, now_ms);
    return count;
}

static void connect_briefly(const struct tls_caller *caller, const char *address)
{
    callers_release(callers_observe(caller, address, now_ms), now_ms);
}

/* The table belongs to the process, so each test waits until it is empty. */
static void reset(void)
{
    callers_set_warning((int64_t)30 * DAY_S);
    now_ms += CALLERS_RETENTION_MS;
    assert_int_equal(listed(), 0);
}

static void the_warning_follows_the_lifetime(void **state)
{
    (void)state;
    const struct {
        int lifetime_s, left_s;
        unsigned listed;
    } rows[] = {
        {YEAR_S, 31 * DAY_S, 0},      {YEAR_S, 29 * DAY_S, 1},
        {10 * YEAR_S, 31 * DAY_S, 0}, {90 * DAY_S, 9 * DAY_S, 0},
        {90 * DAY_S, 7 * DAY_S, 1},   {DAY_S, DAY_S / 10, 0},
        {DAY_S, HOUR_S, 1},           {HOUR_S, 1, 0},
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        reset();
        connect_briefly(&(struct tls_caller){"a", rows[i].lifetime_s, rows[i].left_s, NULL}, "x");
        if (listed() != rows[i].listed) {
            fail_msg("row %zu", i);
        }
    }
    reset();
    callers_set_warning(0);
    connect_briefly(&expiring, "x");
    assert_int_equal(listed(), 0);
}

static void a_renewal_ends_only_the_listing_of_its_address(void **state)
{
    (void)state;
    reset();
    connect_briefly(&expiring, "x");
    connect_briefly(&rejected, "x");
    connect_briefly(&rejected, "y");
    assert_int_equal(listed(), 2);
    connect_briefly(&valid, "x");
    assert_int_equal(listed(), 1);
    connect_briefly(&valid, "y");
    assert_int_equal(listed(), 0);
}

static void programs_with_one_name_and_address_do_not_flap(void **state)
{
    (void)state;
    reset();
    connect_briefly(&rejected, "x");
    connect_briefly(&valid, "x");
    for (int i = 0; i < 3; i++) {
        connect_briefly(&rejected, "x");
        connect_briefly(&valid, "x");
        assert_int_equal(listed(), 1);
    }
}

static void an_open_connection_keeps_its_caller_listed(void **state)
{
    (void)state;
    reset();
    const uint8_t handle = callers_observe(&expiring, "x", now_ms);
    now_ms += UINT64_C(1000) * 2 * DAY_S;
    assert_int_equal(listed(), 1);
    assert_int_equal(last_listed.left_s, -DAY_S);
    callers_release(handle, now_ms);
    now_ms += CALLERS_RETENTION_MS - 1;
    assert_int_equal(listed(), 1);
}

static void the_table_has_limits(void **state)
{
    (void)state;
    reset();
    struct tls_caller caller = rejected;
    for (int i = 0; i < 2 * CALLERS_MAX; i++) {
        char address[CALLERS_ADDRESS_SIZE];
        (void)snprintf(address, sizeof address, "10.0.0.%d", i);
        connect_briefly(&caller, address);
    }
    assert_int_equal(listed(), CALLERS_PER_NAME);
    for (int i = 0; i < 2 * CALLERS_MAX; i++) {
        (void)snprintf(caller.name, sizeof caller.name, "app-%d", i);
        connect_briefly(&caller, "x");
    }
    assert_int_equal(listed(), CALLERS_MAX);
    connect_briefly(&expiring, "z");
    assert_int_equal(listed(), CALLERS_MAX + 1);
    reset();
    connect_briefly(&caller, "x");
    assert_int_equal(listed(), 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_warning_follows_the_lifetime),
        cmocka_unit_test(a_renewal_ends_only_the_listing_of_its_address),
        cmocka_unit_test(programs_with_one_name_and_address_do_not_flap),
        cmocka_unit_test(an_open_connection_keeps_its_caller_listed),
        cmocka_unit_test(the_table_has_limits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
