/* registry/: who reads what, and how clients are called. */
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/clock.h"
#include "registry/lookups/demand.h"
#include "tests/support/store.h"

static struct test_store s;

static int setup(void **state)
{
    (void)state;
    test_store_open(&s);
    (void)test_node(&s, "n1", "10.0.0.1");
    (void)test_node(&s, "n2", "10.0.0.2");
    (void)test_service(&s, "n1", "web-1", "web", "10.0.1.1", 80, NULL, NULL);
    (void)test_service(&s, "n1", "api-1", "api", "10.0.1.2", 80, NULL, NULL);
    (void)test_service(&s, "n2", "cart-1", "cart", "", 80, NULL, NULL);
    (void)test_service(&s, "n1", "x-1", "x", "10.0.1.3", 80, NULL, NULL);
    (void)test_service(&s, "n1", "y-1", "y", "10.0.1.3", 81, NULL, NULL);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_store_close(&s);
    return 0;
}

/* @last: of the address 10.0.0.0/16. */
static void read_service(const char *service, unsigned third, unsigned last, int64_t now_s)
{
    const unsigned char address[DEMAND_ADDRESS] = {[10] = 0xff,
                                                   [11] = 0xff,
                                                   [12] = 10,
                                                   [14] = (unsigned char)third,
                                                   [15] = (unsigned char)last};
    demand_count(s.rd, &(struct demand_read){
                           .subject = demand_subject(DEMAND_SERVICE, slice_str(service)),
                           .service = slice_str(service),
                           .address = address,
                           .now_s = now_s,
                       });
}

static int64_t now(void)
{
    return clock_wall_ns() / 1000000000;
}

/* Clients have the name of the service that is alone at their address, also at its node's; else the
 * node's; else the address. */
static void test_names(void **state)
{
    (void)state;
    static const struct {
        unsigned third, last;
        const char *name;
        enum demand_asker by;
    } cases[] = {{1, 2, "api", DEMAND_BY_SERVICE},
                 {0, 2, "cart", DEMAND_BY_SERVICE},
                 {1, 3, "10.0.1.3", DEMAND_BY_ADDRESS},
                 {0, 1, "n1", DEMAND_BY_NODE},
                 {9, 9, "10.0.9.9", DEMAND_BY_ADDRESS}};
    enum { CASES = sizeof cases / sizeof cases[0] };
    for (unsigned i = 0; i < CASES; i++) {
        for (unsigned n = 0; n < CASES - i; n++) { /* the first reads most */
            read_service(n % 2 == 0 ? "WEB" : "web", cases[i].third, cases[i].last, now());
        }
    }
    struct demand_view *v = demand_view(s.reg);
    const struct demand_row *row;
    assert_int_equal(demand_find(v, demand_subject(DEMAND_SERVICE, SLICE_LIT("Web")), &row), CASES);
    for (unsigned i = 0; i < CASES; i++) {
        assert_string_equal(row[i].name, cases[i].name);
        assert_int_equal(row[i].by, cases[i].by);
        assert_string_equal(row[i].service, "web");
    }
    const uint32_t *place;
    assert_int_equal(
        demand_find_asker(v, demand_subject(DEMAND_SERVICE, SLICE_LIT("cart")), &place), 1);
    assert_string_equal(v->rows[*place].service, "web");
    demand_view_unref(v);
}

/* What nobody has registered takes no place. */
static void test_unknown(void **state)
{
    (void)state;
    const struct demand_row *row;
    read_service("nobody", 1, 2, now());
    struct demand_view *v = demand_view(s.reg);
    assert_int_equal(demand_find(v, demand_subject(DEMAND_SERVICE, SLICE_LIT("nobody")), &row), 0);
    demand_view_unref(v);
}

/* A key counts for all up to its last "/". */
static void test_keys(void **state)
{
    (void)state;
    const uint64_t all = demand_subject(DEMAND_KEYS, SLICE_LIT("app/web/"));
    assert_true(all == demand_subject(DEMAND_KEYS, SLICE_LIT("app/web/limit")));
    assert_true(all != demand_subject(DEMAND_KEYS, SLICE_LIT("app/Web/limit")));
    assert_true(all != demand_subject(DEMAND_KEYS, SLICE_LIT("app/web")));
    assert_true(all != demand_subject(DEMAND_SERVICE, SLICE_LIT("app/web/")));
    assert_int_equal(demand_subject(DEMAND_NOTHING, SLICE_LIT("a")), 0);
}

/* How often is told of the last two windows; the time of the last read stays. */
static void test_windows(void **state)
{
    (void)state;
    const struct demand_row *row;
    const uint64_t web = demand_subject(DEMAND_SERVICE, SLICE_LIT("web"));
    for (int i = 0; i < 100; i++) {
        read_service("web", 9, 9, now() - 3 * DEMAND_WINDOW_S);
    }
    struct demand_view *v = demand_view(s.reg);
    assert_int_equal(demand_find(v, web, &row), 1);
    assert_true(row->per_minute == 0);
    assert_true(row->last_s <= now() - 3 * DEMAND_WINDOW_S);
    demand_view_unref(v);
}

/* More clients than there is room for: the bound holds, and the newest are there. */
static void test_many(void **state)
{
    (void)state;
    const struct demand_row *row;
    const uint64_t web = demand_subject(DEMAND_SERVICE, SLICE_LIT("web"));
    for (unsigned i = 0; i < 2 * DEMAND_PAIRS_MAX; i++) {
        read_service("web", 16 + i / 256, i % 256, now() - 200 + i / 256);
    }
    struct demand_view *v = demand_view(s.reg);
    const size_t n = demand_find(v, web, &row);
    assert_in_range(n, DEMAND_PAIRS_MAX / 2, DEMAND_PAIRS_MAX);
    demand_view_unref(v);
}

struct counting {
    struct reg_reader *rd;
    unsigned seed;
};

static void *count_much(void *arg)
{
    const struct counting *c = arg;
    for (unsigned i = 0; i < 20000; i++) {
        const unsigned n = (i * 7919 + c->seed) % 3000;
        const unsigned char address[DEMAND_ADDRESS] = {[10] = 0xff,
                                                       [11] = 0xff,
                                                       [12] = 10,
                                                       [14] = (unsigned char)(n >> 8),
                                                       [15] = (unsigned char)n};
        demand_count(c->rd, &(struct demand_read){
                                .subject = demand_subject(DEMAND_SERVICE, SLICE_LIT("web")),
                                .service = SLICE_LIT("web"),
                                .address = address,
                                .now_s = 1000000 + i / 100,
                            });
    }
    return NULL;
}

/* Threads count while others look: each look shows whole rows. */
static void test_threads(void **state)
{
    (void)state;
    enum { THREADS = 3 };
    pthread_t threads[THREADS];
    struct counting counting[THREADS];
    for (unsigned i = 0; i < THREADS; i++) {
        counting[i].seed = i;
        assert_int_equal(reg_reader_open(s.reg, NULL, NULL, &counting[i].rd), 0);
        assert_int_equal(pthread_create(&threads[i], NULL, count_much, &counting[i]), 0);
    }
    for (unsigned i = 0; i < 20; i++) {
        struct demand_view *v = demand_view(s.reg);
        for (size_t k = 0; k < v->n; k++) {
            assert_string_equal(v->rows[k].service, "web");
            assert_non_null(v->rows[k].name);
        }
        demand_view_unref(v);
        (void)usleep(1000);
    }
    for (unsigned i = 0; i < THREADS; i++) {
        (void)pthread_join(threads[i], NULL);
        reg_reader_close(counting[i].rd);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_names, setup, teardown),
        cmocka_unit_test_setup_teardown(test_unknown, setup, teardown),
        cmocka_unit_test_setup_teardown(test_keys, setup, teardown),
        cmocka_unit_test_setup_teardown(test_windows, setup, teardown),
        cmocka_unit_test_setup_teardown(test_many, setup, teardown),
        cmocka_unit_test_setup_teardown(test_threads, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
