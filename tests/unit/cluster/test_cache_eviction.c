/* The eviction of cached names. The tests make entries older instead of waiting. */
#include "base/log/log.h"
#include "cluster/client/subscriptions_private.h"
#include "tests/unit/cluster/cache_fixture.h"

enum { MINUTE_MS = 60 * 1000, PERMANENT_NAMES = 3 };

static void let_time_pass(uint64_t minutes)
{
    struct list *entries = &F.subscriptions->entries;
    for (struct list *link = entries->next; link != entries; link = link->next) {
        container_of(link, struct cache_entry, link)->used_ms -= minutes * MINUTE_MS;
    }
}

static void use_service(const char *name)
{
    struct reg_cache_port *port = subscriptions_port(F.subscriptions);
    port->used(port, reg_watch_key(REG_W_SERVICE, slice_str(name)));
}

/* Registers the service "s<number>" with one instance that has @tag, and fetches it. */
static int fetch_new_service(unsigned number, const char *tag)
{
    char name[16];
    (void)snprintf(name, sizeof name, "s%u", number);
    (void)test_service(&F.server, "n1", name, name, "", 80, tag, NULL);
    const int rc = fetch(REG_CACHE_SERVICE, name);
    wire_clear(&F.to_agent);
    return rc;
}

static int connected_setup(void **state)
{
    (void)fixture_setup(state);
    (void)test_node(&F.server, "n1", "10.0.0.1");
    connect_agent();
    return 0;
}

static void test_an_unused_name_expires_after_an_hour_but_only_while_connected(void **state)
{
    (void)state;
    assert_int_equal(fetch_new_service(0, NULL), 0);
    assert_int_equal(fetch_new_service(1, NULL), 0);
    let_time_pass(59);
    use_service("s1");
    subscriptions_evict_unused(F.subscriptions);
    assert_true(is_cached(REG_CACHE_SERVICE, "s0"));

    let_time_pass(2);
    disconnect_agent();
    subscriptions_evict_unused(F.subscriptions);
    assert_true(is_cached(REG_CACHE_SERVICE, "s0"));

    connect_agent();
    subscriptions_evict_unused(F.subscriptions);
    assert_false(is_cached(REG_CACHE_SERVICE, "s0"));
    assert_true(is_cached(REG_CACHE_SERVICE, "s1"));
    assert_true(is_cached(REG_CACHE_SERVICE, "consul"));
    assert_int_equal(counts_of(&F.agent).instances, 1);
}

static void test_a_full_cache_evicts_only_names_that_were_unused_for_15_minutes(void **state)
{
    (void)state;
    const unsigned capacity = REG_SUBSCRIPTIONS_MAX - PERMANENT_NAMES;
    for (unsigned i = 0; i < capacity; i++) {
        assert_int_equal(fetch_new_service(i, NULL), 0);
    }
    let_time_pass(14);
    assert_int_equal(fetch_new_service(capacity, NULL), E_DENIED);

    let_time_pass(2);
    use_service("s0");
    assert_int_equal(fetch_new_service(capacity, NULL), 0);
    assert_true(is_cached(REG_CACHE_SERVICE, "s0"));
    assert_int_equal(F.subscriptions->n_entries, REG_SUBSCRIPTIONS_MAX);

    /* Unknown names displace one old name, and then only each other. */
    assert_int_equal(fetch(REG_CACHE_SERVICE, "unknown1"), 0);
    let_time_pass(1);
    assert_int_equal(fetch(REG_CACHE_SERVICE, "unknown2"), 0);
    assert_false(is_cached(REG_CACHE_SERVICE, "unknown1"));
    assert_int_equal(counts_of(&F.agent).instances, capacity - 1);
}

static void test_the_records_are_limited_to_64_mib(void **state)
{
    (void)state;
    enum { TAG_BYTES = 3 * 1024 * 1024, FITTING = 21 };
    char *tag = calloc(1, TAG_BYTES + 1);
    memset(tag, 'x', TAG_BYTES);
    for (unsigned i = 0; i < FITTING; i++) {
        assert_int_equal(fetch_new_service(i, tag), 0);
    }
    assert_int_equal(fetch_new_service(FITTING, tag), E_DENIED);
    let_time_pass(16);
    assert_int_equal(fetch_new_service(FITTING + 1, tag), 0);
    assert_int_equal(counts_of(&F.agent).instances, FITTING);
    free(tag);
}

static void test_a_fetch_without_a_response_is_forwarded(void **state)
{
    (void)state;
    struct reg_fetch_req req;
    assert_int_equal(start_fetch(&req, REG_CACHE_SERVICE, "web"), 0);
    cache_entry_find(F.subscriptions, REG_CACHE_SERVICE, SLICE_LIT("web"))->deadline_ms = 0;
    while (reg_replies_run(&F.replies) == 0) {
        (void)uv_run(&F.loop, UV_RUN_ONCE);
    }
    assert_int_equal(req.status, E_DENIED);
    deliver_all();
    assert_true(is_cached(REG_CACHE_SERVICE, "web"));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, connected_setup, fixture_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_an_unused_name_expires_after_an_hour_but_only_while_connected),
        TEST(test_a_full_cache_evicts_only_names_that_were_unused_for_15_minutes),
        TEST(test_the_records_are_limited_to_64_mib),
        TEST(test_a_fetch_without_a_response_is_forwarded),
    };
    log_set_level(LOG_LEVEL_ERROR);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
