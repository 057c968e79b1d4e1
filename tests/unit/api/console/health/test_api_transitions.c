/* api/console/health/: the transition cache, and the intervals and flapping derived from it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "api/console/health/intervals.h"
#include "tests/support/store.h"

static struct test_store store;
static struct transition_cache cache = {.lock = PTHREAD_MUTEX_INITIALIZER};
static struct transitions all;
static uint64_t start;

static int setup(void **state)
{
    (void)state;
    test_store_open(&store);
    store.history_bytes = 1 << 24;
    test_store_reopen(&store, true);
    (void)test_node(&store, "n", "10.0.0.1");
    (void)test_put(&store, "start", "");
    start = reg_published_index(store.reg);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    transitions_fini(&all);
    all = (struct transitions){0};
    transition_cache_clear(&cache);
    test_store_close(&store);
    return 0;
}

/* Apply one change to the instance "i" for each character: a status, or 'x' to deregister it. */
static void apply(const char *changes)
{
    for (const char *c = changes; *c != '\0'; c++) {
        const char *status = *c == 'p' ? "passing" : *c == 'w' ? "warning" : "critical";
        const struct reg_result result =
            *c == 'x' ? test_deregister(&store, "n", "i", "")
                      : test_service(&store, "n", "i", "web", "", 80, NULL, status);
        assert_int_equal(result.status, 0);
    }
}

static void load(uint64_t after, uint64_t upto, size_t decode_max)
{
    const struct transition_query query = {.after = after, .upto = upto, .decode_max = decode_max};
    transitions_fini(&all);
    assert_true(transitions_load(&all, &cache, store.reg, &query));
}

static void test_cache_grows_in_both_directions(void **state)
{
    (void)state;
    apply("pcpcpc"); /* the registration adds an instance and a check */
    const uint64_t now = reg_published_index(store.reg);
    load(start, now, 2);
    assert_false(all.complete);
    assert_int_equal(all.list.len, 2);
    load(start, now, 2);
    assert_int_equal(all.list.len, 4);
    apply("pp");
    load(start, UINT64_MAX, 100);
    assert_true(all.complete);
    assert_int_equal(all.list.len, 8);
    for (size_t i = 1; i < all.list.len; i++) {
        assert_true(all.list.items[i - 1].index <= all.list.items[i].index);
        assert_ptr_equal(transition_older(&all.list.items[i]), &all.list.items[i - 1]);
    }
}

static void test_range_far_before_the_cache_is_complete(void **state)
{
    (void)state;
    apply("pc");
    const uint64_t early = reg_published_index(store.reg);
    apply("pcpcpcpcpc");
    load(start, early, 4);
    assert_true(all.complete);
    assert_int_equal(all.list.len, 3);
}

static void set_node_check_at(const char *status, int64_t wall_s)
{
    struct buf command = BUF_INIT;
    const struct reg_check check = {.check_id = SLICE_LIT("disk"), .status = slice_str(status)};
    reg_command_register(
        &command,
        &(struct reg_register){.node = {.name = SLICE_LIT("n")}, .checks = &check, .n_checks = 1});
    assert_int_equal(
        test_store_apply_after(&store, &command, wall_s * 1000000000, 1000000000).status, 0);
    buf_fini(&command);
}

static void test_cached_times_follow_a_corrected_clock(void **state)
{
    (void)state;
    set_node_check_at("critical", 1);
    set_node_check_at("passing", 7200);
    load(start, UINT64_MAX, 100);
    assert_int_equal(all.list.items[1].ms, 7200000);
    for (int64_t s = 3; s < 8; s++) {
        set_node_check_at(s % 2 != 0 ? "critical" : "passing", s);
    }
    load(start, UINT64_MAX, 100);
    assert_int_equal(all.list.len, 7);
    assert_in_range(all.list.items[1].ms, 1000, 7000);
}

static void test_intervals_omit_the_time_without_a_registration(void **state)
{
    (void)state;
    apply("cpxwc");
    load(start, UINT64_MAX, 100);
    const struct interval_source source = {.node = SLICE_LIT("n"), .id = SLICE_LIT("i")};
    struct intervals it;
    struct interval interval;
    char seen[16] = "";
    reg_read_begin(store.rd);
    intervals_begin(&it, &all, store.rd, &source);
    for (size_t n = 0; n + 1 < sizeof seen && intervals_next(&it, &interval); n++) {
        seen[n] = (interval.registration != NULL ? "PWC" : "pwc")[interval.state];
    }
    reg_read_end(store.rd);
    assert_string_equal(seen, "cWpC"); /* newest first; a capital letter is a registration */
}

static uint32_t flapping_changes(void)
{
    struct buf found = BUF_INIT;
    struct flapping f = {0};
    load(start, UINT64_MAX, 100);
    flapping_find(&all, &found);
    if (found.len > 0) {
        assert_int_equal(found.len, sizeof f);
        memcpy(&f, found.p, sizeof f);
    }
    buf_fini(&found);
    return f.changes;
}

static void test_flapping_needs_five_changes_since_the_registration(void **state)
{
    (void)state;
    apply("cpcpc");
    assert_int_equal(flapping_changes(), 0);
    apply("w");
    assert_int_equal(flapping_changes(), 5);
    apply("xpc");
    assert_int_equal(flapping_changes(), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_cache_grows_in_both_directions, setup, teardown),
        cmocka_unit_test_setup_teardown(test_range_far_before_the_cache_is_complete, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_cached_times_follow_a_corrected_clock, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_intervals_omit_the_time_without_a_registration, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_flapping_needs_five_changes_since_the_registration,
                                        setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
