/* api/: the response cache grows within a budget, and compresses the less recent entries. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "api/http/read/cache.h"
#include "base/process/cache_budget.h"

enum { PLAIN_BYTES = 256 * 1024, BUDGET_BYTES = 1024 * 1024, LINES = 400, SERVICES = 200 };

static struct reg_watch *watch;
static struct cache_budget *budget;
static struct cache *cache;

static int setup(void **state)
{
    (void)state;
    watch = reg_watch_new();
    budget = cache_budget_new(BUDGET_BYTES);
    cache = cache_new(watch, PLAIN_BYTES);
    cache_use_budget(cache, budget);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    cache_free(cache);
    assert_int_equal(cache_budget_used(budget), 0);
    cache_budget_free(budget);
    reg_watch_free(watch);
    return 0;
}

/* Reads a service through the cache, and checks the response. Returns true on a hit. */
static bool read_service(unsigned number)
{
    char name[32];
    (void)snprintf(name, sizeof name, "service-%08u", number);
    struct answer *rendered = answer_new();
    rendered->index = number;
    for (unsigned i = 0; i < LINES; i++) {
        buf_add_str(&rendered->body, name);
    }
    const struct answer *found = cache_find(cache, slice_str(name));
    if (found != NULL) {
        assert_int_equal(found->index, number);
        assert_true(slice_eq(buf_slice(&found->body), buf_slice(&rendered->body)));
    } else {
        const struct api_resource resource = {
            .status = 200,
            .n_watch = 1,
            .watch = {{.kind = REG_W_SERVICE, .name = slice_str(name)}}};
        cache_put(cache, slice_str(name), rendered, &resource);
    }
    answer_unref(rendered);
    assert_in_range(cache_bytes(cache), 0, BUDGET_BYTES);
    return found != NULL;
}

/* Reads the first @count services @rounds times. Returns the misses of the last round. */
static unsigned read_services(unsigned count, unsigned rounds)
{
    unsigned misses = 0;
    for (unsigned i = 0; i < count * rounds; i++) {
        misses = (i % count == 0 ? 0 : misses) + !read_service(i % count);
    }
    return misses;
}

static void write_invalidates_exactly_its_compressed_entry(void **state)
{
    const uint64_t key = reg_watch_key(REG_W_SERVICE, SLICE_LIT("service-00000007"));
    (void)state;
    assert_int_equal(read_services(SERVICES, 3), 0);
    reg_watch_fire(watch, &(struct reg_changes){.n_hashes = 1, .hashes = &key});
    assert_false(read_service(7));
    assert_int_equal(read_services(SERVICES, 1), 0);
    reg_watch_fire(watch, &(struct reg_changes){.all = true});
    assert_int_equal(cache_bytes(cache), 0);
}

static void clearing_removes_compressed_entries(void **state)
{
    (void)state;
    assert_int_equal(read_services(SERVICES, 3), 0);
    cache_clear(cache);
    assert_int_equal(read_services(SERVICES, 1), SERVICES);
}

static void unique_requests_do_not_enlarge_the_cache(void **state)
{
    (void)state;
    (void)read_services(5 * SERVICES, 1);
    assert_in_range(cache_bytes(cache), 1, PLAIN_BYTES + 4096); /* a few may seem to recur */
}

static void body_that_is_being_sent_stays_intact(void **state)
{
    (void)state;
    (void)read_services(SERVICES, 3);
    struct answer *sent = answer_ref(cache_find(cache, SLICE_LIT("service-00000000")));
    const struct slice body = buf_slice(&sent->body);
    (void)read_services(SERVICES, 1);
    assert_ptr_equal(sent->body.p, body.p);
    assert_int_equal(sent->body.len, body.len);
    answer_unref(sent);
}

static void full_cache_yields_memory_to_another(void **state)
{
    uint64_t other = 0;
    (void)state;
    (void)read_services(10 * SERVICES, 3);
    assert_in_range(cache_bytes(cache), BUDGET_BYTES * 3 / 4, BUDGET_BYTES);
    (void)cache_budget_update(budget, &other, BUDGET_BYTES / 2);
    cache_trim(cache);
    assert_in_range(cache_bytes(cache), BUDGET_BYTES / 4, BUDGET_BYTES / 2);
    (void)cache_budget_update(budget, &other, 0);
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(write_invalidates_exactly_its_compressed_entry),
        TEST(clearing_removes_compressed_entries),
        TEST(unique_requests_do_not_enlarge_the_cache),
        TEST(body_that_is_being_sent_stays_intact),
        TEST(full_cache_yields_memory_to_another),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
