/* registry/: what a checkpoint says of its cost. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "registry/disk/disk.h"
#include "tests/support/store.h"

enum { KEYS = 3000, VALUE = 300, PAGE = 4096 };

static struct test_store S;
static char value[VALUE + 1];

static int setup(void **state)
{
    (void)state;
    memset(value, 'v', VALUE);
    test_store_open(&S);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_store_close(&S);
    return 0;
}

static void put(unsigned key)
{
    char name[32];
    (void)snprintf(name, sizeof name, "key/%05u", key);
    value[0] = (char)('a' + S.raft_index % 20); /* equal values change nothing */
    (void)test_put(&S, name, value);
}

/* Pages that changed since the last checkpoint. */
static uint64_t changed_pages(void)
{
    uint64_t index;
    uint64_t term;
    uint64_t before = reg_changed(S.reg);
    assert_int_equal(reg_checkpoint(S.reg, &index, &term, NULL), 0);
    assert_int_equal((reg_changed(S.reg) - before) % PAGE, 0);
    return (reg_changed(S.reg) - before) / PAGE;
}

static void pages_count_once_for_each_checkpoint_that_finds_them_changed(void **state)
{
    (void)state;
    for (unsigned i = 0; i < KEYS; i++) {
        put(i);
    }
    uint64_t all = changed_pages();
    assert_in_range(all, KEYS * VALUE / PAGE, KEYS * VALUE / PAGE * 4);
    assert_int_equal(changed_pages(), 0);
    put(7);
    uint64_t one = changed_pages();
    assert_in_range(one, 2, 30);
    for (unsigned i = 0; i < 500; i++) { /* also when old pages are used again meanwhile */
        put(7);
        assert_int_equal(i % 50 == 0 ? reg_reclaim(S.reg, NULL) : 0, 0);
    }
    assert_in_range(changed_pages(), 2, one + 4);
    test_store_reopen(&S, false);
    for (unsigned i = 0; i < KEYS; i++) {
        put(i);
    }
    assert_in_range(changed_pages(), all / 2, all * 3 / 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(
            pages_count_once_for_each_checkpoint_that_finds_them_changed, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
