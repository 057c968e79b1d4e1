/* The state limit applies between the periodic measurements of the state. These tests do not run
 * the event loop, so its timer never measures the state, however slow the machine is. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdio.h>

#include "api/http/request/capacity.h"
#include "tests/support/api.h"

enum { MIB = 1024 * 1024, STATE_MAX = 4 * MIB, VALUE_SIZE = MIB / 4 };

static struct test_api api;

static int setup(void **state)
{
    (void)state;
    test_api_init(&api);
    test_api_start(&api);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_api_stop(&api);
    return 0;
}

/* Stores VALUE_SIZE bytes under a new key. Returns false if the write is not admitted. */
static bool add_key(unsigned number)
{
    static const char value[VALUE_SIZE] = {0};
    char key[16];
    (void)snprintf(key, sizeof key, "%u", number);
    const struct reg_kv_op set = {
        .verb = REG_KV_SET, .key = slice_str(key), .value = slice_of(value, sizeof value)};
    struct buf command = BUF_INIT;
    reg_command_kv(&command, &set);
    const bool admitted = capacity_refusal(api.loop, buf_slice(&command)) == NULL;
    if (admitted) {
        assert_int_equal(test_store_apply(&api.store, &command, 0).status, 0);
    }
    buf_fini(&command);
    return admitted;
}

static void a_new_limit_applies_to_the_first_write(void **state)
{
    (void)state;
    assert_true(add_key(0));
    api.server.state_max = VALUE_SIZE / 2;
    assert_false(add_key(1));
}

static void a_writer_stops_within_one_mib_of_the_limit(void **state)
{
    (void)state;
    api.server.state_max = STATE_MAX;
    capacity_look(api.loop);
    size_t stored = 0;
    for (unsigned i = 0; i < 2 * STATE_MAX / VALUE_SIZE && add_key(i); i++) {
        stored += VALUE_SIZE;
    }
    assert_in_range(stored, STATE_MAX - MIB, STATE_MAX + MIB);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_new_limit_applies_to_the_first_write, setup, teardown),
        cmocka_unit_test_setup_teardown(a_writer_stops_within_one_mib_of_the_limit, setup,
                                        teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
