/* dns/: kept answers are dropped when what they were made from changes, and only then; and the
 * cache has a bound. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/process/cache_budget.h"
#include "dns/respond.h"
#include "tests/support/dnsmsg.h"
#include "tests/support/store.h"

enum { A = 1, PTR = 12, SRV = 33 };

struct world {
    struct test_store store;
    struct dns_responder r;
    struct cache_budget *budget;
    uint8_t out[DNS_MESSAGE_MAX];
    struct dnsmsg_counts last;
};

static int setup(void **state)
{
    struct world *w = calloc(1, sizeof(*w));
    const struct dns_options o = {.settings.udp_answer_limit = 3};
    struct errmsg e;
    test_store_open(&w->store);
    *state = w;
    return dns_responder_init(&w->r, w->store.rd, &o, 1, &e);
}

static int teardown(void **state)
{
    struct world *w = *state;
    dns_responder_fini(&w->r);
    cache_budget_free(w->budget);
    test_store_close(&w->store);
    free(w);
    return 0;
}

static void node(struct world *w, const char *name, const char *address)
{
    assert_int_equal(test_node(&w->store, name, address).status, 0);
}

static void service(struct world *w,
                    const char *at,
                    const char *name,
                    const char *address,
                    const char *status)
{
    assert_int_equal(test_service(&w->store, at, name, name, address, 1, NULL, status).status, 0);
}

/* Ask; tell whether the answer came from the cache. */
static bool cached(struct world *w, const char *name, uint16_t type)
{
    uint8_t packet[512];
    const struct dnsmsg_query q = {.name = name, .type = type};
    uint64_t before = w->r.stats.answers_cached;
    dns_responder_sync(&w->r);
    size_t n = dnsmsg_query_encode(&q, packet);
    const struct dns_request request = {.msg = packet, .n = n, .transport = DNS_UDP, .now = 1};
    assert_int_equal(dns_respond(&w->r, &request, w->out, &n), DNS_ANSWERED);
    assert_true(dnsmsg_show(w->out, n, NULL, &w->last));
    return w->r.stats.answers_cached != before;
}

static void an_answer_is_kept_for_any_spelling_size_and_transport(void **state)
{
    struct world *w = *state;
    node(w, "n1", "10.0.0.1");
    service(w, "n1", "web", "", NULL);
    assert_false(cached(w, "web.service.consul", A));
    assert_true(cached(w, "web.service.consul", A));
    assert_true(cached(w, "WEB.Service.consul", A));
    assert_false(cached(w, "web.service.consul", SRV));
    uint8_t packet[512];
    const struct dnsmsg_query q = {.name = "web.service.consul", .type = A, .edns = 4096};
    size_t n = dnsmsg_query_encode(&q, packet);
    const struct dns_request request = {.msg = packet, .n = n, .transport = DNS_TCP, .now = 1};
    assert_int_equal(dns_respond(&w->r, &request, w->out, &n), DNS_ANSWERED);
    assert_int_equal(w->r.stats.answers_cached, 3);
}

static void a_change_of_the_service_drops_its_answers_and_no_others(void **state)
{
    struct world *w = *state;
    node(w, "n1", "10.0.0.1");
    service(w, "n1", "web", "", "passing");
    service(w, "n1", "db", "", "passing");
    assert_false(cached(w, "web.service.consul", A));
    assert_false(cached(w, "db.service.consul", A));
    assert_false(cached(w, "none.service.consul", A));
    service(w, "n1", "web", "", "critical");
    assert_false(cached(w, "web.service.consul", A));
    assert_int_equal(w->last.rcode, DNS_RCODE_NXDOMAIN);
    assert_true(cached(w, "db.service.consul", A));
    assert_true(cached(w, "none.service.consul", A));
    (void)test_put(&w->store, "key", "value");
    assert_true(cached(w, "web.service.consul", A));
}

static void a_denied_name_appears_as_soon_as_it_exists(void **state)
{
    struct world *w = *state;
    assert_false(cached(w, "n1.node.consul", A));
    assert_false(cached(w, "web.service.consul", A));
    assert_true(cached(w, "web.service.consul", A));
    assert_int_equal(w->last.rcode, DNS_RCODE_NXDOMAIN);
    node(w, "n1", "10.0.0.1");
    assert_false(cached(w, "n1.node.consul", A));
    assert_int_equal(w->last.answers, 1);
    service(w, "n1", "web", "", NULL);
    assert_false(cached(w, "web.service.consul", A));
    assert_int_equal(w->last.answers, 1);
}

static void a_change_of_the_node_drops_what_was_made_from_it(void **state)
{
    struct world *w = *state;
    node(w, "n1", "10.0.0.1");
    service(w, "n1", "web", "", NULL);
    assert_false(cached(w, "web.service.consul", A));
    assert_false(cached(w, "n1.node.consul", A));
    node(w, "n1", "10.0.0.2");
    assert_false(cached(w, "web.service.consul", A));
    assert_int_equal(w->out[35 + 16], 2); /* the last byte of the only record */
    assert_false(cached(w, "n1.node.consul", A));
}

static void an_alias_depends_on_what_it_leads_to(void **state)
{
    struct world *w = *state;
    node(w, "n1", "10.0.0.1");
    service(w, "n1", "own", "10.9.9.9", "passing");
    service(w, "n1", "ref", "own.service.consul", NULL);
    assert_false(cached(w, "ref.service.consul", A));
    assert_int_equal(w->last.answers, 2);
    assert_true(cached(w, "ref.service.consul", A));
    service(w, "n1", "own", "10.9.9.9", "critical");
    assert_false(cached(w, "ref.service.consul", A));
    assert_int_equal(w->last.answers, 1);
}

/* No watch key tells of addresses: such an answer is good for one state of the registry. */
static void a_reverse_answer_is_kept_until_anything_changes(void **state)
{
    struct world *w = *state;
    node(w, "n1", "10.0.0.1");
    assert_false(cached(w, "1.0.0.10.in-addr.arpa", PTR));
    assert_true(cached(w, "1.0.0.10.in-addr.arpa", PTR));
    (void)test_put(&w->store, "key", "value");
    assert_false(cached(w, "1.0.0.10.in-addr.arpa", PTR));
    assert_true(cached(w, "1.0.0.10.in-addr.arpa", PTR));
}

static void a_flood_of_names_stays_within_the_bound(void **state)
{
    struct world *w = *state;
    for (int i = 0; i < DNS_CACHE_ENTRIES_MAX + 100; i++) {
        char name[64];
        (void)snprintf(name, sizeof(name), "x%d.service.consul", i);
        assert_false(cached(w, name, A));
    }
    assert_int_equal(dns_cache_entries(w->r.cache), DNS_CACHE_ENTRIES_MAX);
    assert_true(dns_cache_bytes(w->r.cache) <= DNS_CACHE_BYTES_MAX);
    assert_int_equal(reg_watch_count(reg_reader_watch(w->store.rd)), DNS_CACHE_ENTRIES_MAX);
    assert_false(cached(w, "x0.service.consul", A)); /* the oldest went */
    assert_true(cached(w, "x4000.service.consul", A));
}

static void what_is_asked_for_again_outlives_such_a_flood(void **state)
{
    struct world *w = *state;
    node(w, "n1", "10.0.0.1");
    assert_false(cached(w, "n1.node.consul", A));
    for (int i = 0; i < 3 * DNS_CACHE_ENTRIES_MAX; i++) {
        char name[64];
        (void)snprintf(name, sizeof(name), "x%d.service.consul", i);
        (void)cached(w, name, A);
        assert_true(i % 100 != 0 || cached(w, "n1.node.consul", A));
    }
}

/* Who asks for what nobody asked before has taken all the time that there is for that. */
static void when_there_is_no_time_large_services_are_late_and_small_ones_are_not(void **state)
{
    struct world *w = *state;
    char name[16];
    for (int i = 0; i <= DNS_PLAN_FREE_INSTANCES; i++) {
        (void)snprintf(name, sizeof name, "n%d", i);
        node(w, name, "10.0.0.1");
        service(w, name, "web", "", NULL);
    }
    service(w, "n1", "db", "", NULL);
    assert_false(cached(w, "web.service.consul", A));
    for (int i = 0; i <= DNS_PLAN_FREE_INSTANCES; i++) { /* too many changes for an update */
        (void)snprintf(name, sizeof name, "n%d", i);
        service(w, name, "web", i == 1 ? "10.0.0.2" : "10.0.0.1", NULL);
    }
    w->r.planning = (struct dns_planning){.spent_ns = UINT64_MAX / 2};
    assert_false(cached(w, "web.service.consul", A));
    assert_int_equal(w->last.rcode, DNS_RCODE_NOERROR);
    assert_int_equal(w->last.answers, 1); /* the second is not known yet */
    assert_false(cached(w, "db.service.consul", A));
    assert_int_equal(w->last.answers, 1);
    assert_false(cached(w, "web.service.consul", SRV));
    assert_int_equal(w->last.rcode, DNS_RCODE_SERVFAIL);
    w->r.planning.spent_ns = 0;
    assert_false(cached(w, "web.service.consul", A));
    assert_int_equal(w->last.answers, 2);
}

static void names_that_are_not_ours_take_no_room(void **state)
{
    struct world *w = *state;
    assert_false(cached(w, "example.test", A));
    assert_int_equal(w->last.rcode, DNS_RCODE_REFUSED);
    assert_int_equal(dns_cache_entries(w->r.cache), 0);
}

static void large_plans_push_older_ones_out_by_their_bytes(void **state)
{
    struct world *w = *state;
    struct dns_plan_builder b;
    struct dns_ask ask;
    struct dns_deps deps = {.n = 0};
    const struct dns_rr rr = {.type = A, .owner = {.suffix = DNS_REF_QUESTION}};
    dns_plan_builder_init(&b);
    for (uint8_t i = 0; i < 20; i++) {
        const uint8_t wire[] = {1, (uint8_t)('a' + i), 0};
        dns_plan_begin(&b, DNS_RCODE_NOERROR);
        for (int k = 0; k < 50000; k++) {
            assert_true(dns_plan_unit_add(&b, &rr));
        }
        dns_ask_init(&ask, wire, sizeof(wire), A);
        struct dns_plan *plan = dns_plan_end(&b);
        assert_ptr_equal(dns_cache_put(w->r.cache, &ask, plan, &deps), plan);
        assert_true(dns_cache_bytes(w->r.cache) <= DNS_CACHE_BYTES_MAX);
    }
    assert_in_range(dns_cache_entries(w->r.cache), 4, 19);
    assert_non_null(dns_cache_find(w->r.cache, &ask));
    dns_plan_builder_fini(&b);
}

enum { MANY_NAMES = DNS_CACHE_ENTRIES_MAX + 1000 };

/* Queries @MANY_NAMES names that start with @prefix. Returns the number of misses. */
static unsigned query_many(struct world *w, const char *prefix, const char *kind)
{
    unsigned misses = 0;
    for (unsigned i = 0; i < MANY_NAMES; i++) {
        char name[64];
        (void)snprintf(name, sizeof name, "%s%04x.%s.consul", prefix, i, kind);
        misses += !cached(w, name, A);
    }
    return misses;
}

static void use_budget(struct world *w, uint64_t bytes)
{
    w->budget = cache_budget_new(bytes);
    dns_cache_use_budget(w->r.cache, w->budget);
}

static void cache_grows_only_for_existing_names_that_recur(void **state)
{
    struct world *w = *state;
    use_budget(w, DNS_CACHE_BYTES_MAX);
    (void)query_many(w, "0a00", "addr.dc1");
    for (int round = 0; round < 3; round++) {
        (void)query_many(w, "missing", "node");
    }
    assert_in_range(dns_cache_entries(w->r.cache), 1, DNS_CACHE_ENTRIES_MAX + 5);
    for (int round = 0; round < 8; round++) {
        (void)query_many(w, "0a00", "addr.dc1");
    }
    assert_int_equal(query_many(w, "0a00", "addr.dc1"), 0);
}

static void cache_stays_within_its_budget_and_yields_memory(void **state)
{
    enum { BUDGET = 512 * 1024 };
    struct world *w = *state;
    uint64_t other = 0;
    use_budget(w, BUDGET);
    (void)query_many(w, "0a00", "addr.dc1");
    assert_in_range(dns_cache_bytes(w->r.cache), BUDGET * 3 / 4, BUDGET);
    (void)cache_budget_update(w->budget, &other, BUDGET / 2);
    dns_cache_trim(w->r.cache);
    assert_in_range(dns_cache_bytes(w->r.cache), BUDGET / 4, BUDGET / 2);
}

static void count_wake(void *count)
{
    ++*(unsigned *)count;
}

static void idle_reader_keeps_its_cache_through_many_writes(void **state)
{
    struct world *w = *state;
    const struct dns_options o = {.settings.udp_answer_limit = 3};
    struct reg_reader *rd;
    unsigned wakes = 0;
    node(w, "n1", "10.0.0.1");
    dns_responder_fini(&w->r);
    assert_int_equal(reg_reader_open(w->store.reg, count_wake, &wakes, &rd), 0);
    assert_int_equal(dns_responder_init(&w->r, rd, &o, 1, NULL), 0);
    assert_false(cached(w, "n1.node.consul", A));
    for (unsigned i = 0; i < 1100; i++) {
        const unsigned before = wakes;
        (void)test_put(&w->store, "key", i % 2 == 0 ? "a" : "b");
        if (wakes > before) {
            reg_reader_sync(rd);
        }
    }
    assert_true(cached(w, "n1.node.consul", A));
    assert_int_equal(wakes, 4);
    dns_responder_fini(&w->r);
    reg_reader_close(rd);
    assert_int_equal(dns_responder_init(&w->r, w->store.rd, &o, 1, NULL), 0);
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(an_answer_is_kept_for_any_spelling_size_and_transport),
        TEST(a_change_of_the_service_drops_its_answers_and_no_others),
        TEST(a_denied_name_appears_as_soon_as_it_exists),
        TEST(a_change_of_the_node_drops_what_was_made_from_it),
        TEST(an_alias_depends_on_what_it_leads_to),
        TEST(a_reverse_answer_is_kept_until_anything_changes),
        TEST(a_flood_of_names_stays_within_the_bound),
        TEST(what_is_asked_for_again_outlives_such_a_flood),
        TEST(when_there_is_no_time_large_services_are_late_and_small_ones_are_not),
        TEST(names_that_are_not_ours_take_no_room),
        TEST(large_plans_push_older_ones_out_by_their_bytes),
        TEST(cache_grows_only_for_existing_names_that_recur),
        TEST(cache_stays_within_its_budget_and_yields_memory),
        TEST(idle_reader_keeps_its_cache_through_many_writes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
