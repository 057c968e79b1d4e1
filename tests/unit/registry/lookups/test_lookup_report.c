/* Lookup reports: their format, their size limit, and how they are merged into a view. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/clock.h"
#include "base/err.h"
#include "registry/lookups/lookup_report.h"
#include "tests/support/store.h"

static struct demand_row cart_row(void)
{
    return (struct demand_row){.subject = demand_subject(DEMAND_SERVICE, SLICE_LIT("web")),
                               .asker = demand_subject(DEMAND_SERVICE, SLICE_LIT("cart")),
                               .service = "web",
                               .name = "cart",
                               .by = DEMAND_BY_SERVICE,
                               .way = DEMAND_DNS,
                               .address = {[10] = 0xff, [11] = 0xff, [12] = 10, [15] = 7},
                               .per_minute = 2.5,
                               .last_s = 1700000000};
}

static void test_only_a_complete_row_is_accepted(void **state)
{
    (void)state;
    struct demand_row row = cart_row();
    struct buf report = BUF_INIT;
    struct buf rows = BUF_INIT;
    uint8_t gaps = 0;
    lookup_report_encode(&row, 1, 0, &report);
    for (size_t len = 0; len < report.len; len++) {
        const int rc = lookup_report_decode(slice_of(report.p, len), &rows, &gaps);
        assert_int_equal(rc, len == 1 ? 0 : E_PROTO); /* one byte is a report without rows */
        assert_int_equal(rows.len, 0);
    }
    assert_int_equal(lookup_report_decode(buf_slice(&report), &rows, &gaps), 0);
    const struct demand_row *decoded = (const void *)rows.p;
    assert_string_equal(decoded->name, "cart");
    assert_string_equal(decoded->service, "web");
    assert_memory_equal(decoded->address, row.address, sizeof row.address);
    assert_true(decoded->per_minute == 2.5 && decoded->last_s == row.last_s && gaps == 0);
    buf_fini(&report);
    buf_fini(&rows);
}

static void test_a_full_report_keeps_the_newest_rows(void **state)
{
    (void)state;
    enum { ROWS = 40000 };
    struct demand_row *all = calloc(ROWS, sizeof *all);
    struct buf report = BUF_INIT;
    struct buf rows = BUF_INIT;
    uint8_t gaps = 0;
    assert_non_null(all);
    for (unsigned i = 0; i < ROWS; i++) {
        all[i] = cart_row();
        all[i].last_s = i;
    }
    lookup_report_encode(all, ROWS, 0, &report);
    assert_in_range(report.len, LOOKUP_REPORT_MAX - 100, LOOKUP_REPORT_MAX);
    assert_int_equal(lookup_report_decode(buf_slice(&report), &rows, &gaps), 0);
    const struct demand_row *decoded = (const void *)rows.p;
    const size_t n = rows.len / sizeof *decoded;
    assert_int_equal(gaps, LOOKUP_GAP_TRUNCATED);
    assert_int_equal(decoded[n - 1].last_s, ROWS - n);
    free(all);
    buf_fini(&report);
    buf_fini(&rows);
}

static void test_a_merge_adds_rates_and_marks_unusable_reports(void **state)
{
    (void)state;
    struct test_store store = {0};
    struct demand_row row = cart_row();
    struct demand_server servers[] = {
        {.name = "valid"}, {.name = "silent"}, {.name = "malformed"}, {.name = "also-valid"}};
    test_store_open(&store);
    (void)test_node(&store, "n1", "10.0.0.1");
    (void)test_service(&store, "n1", "web-1", "web", "10.0.0.2", 80, NULL, NULL);
    (void)test_service(&store, "n1", "cart-1", "cart", "10.0.0.7", 80, NULL, NULL);
    demand_count(store.rd, &(struct demand_read){.subject = row.subject,
                                                 .service = SLICE_LIT("web"),
                                                 .address = row.address,
                                                 .way = DEMAND_DNS,
                                                 .now_s = clock_wall_ns() / 1000000000});
    lookup_report_encode(&row, 1, 0, &servers[0].report);
    lookup_report_encode(&row, 1, 0, &servers[2].report);
    buf_add_str(&servers[2].report, "trailing");
    lookup_report_encode(&row, 1, 0, &servers[3].report);
    assert_false(demand_is_merged(store.reg));
    demand_merge(store.reg, servers, 4);

    struct demand_view *view = demand_view(store.reg);
    assert_int_equal(view->n, 1);
    assert_true(view->merged && view->rows[0].per_minute == 1 + 2.5 + 2.5);
    for (unsigned i = 0; i < 4; i++) {
        assert_int_equal(view->servers[i].included, i == 0 || i == 3);
    }

    /* A report has only this server's lookups, so that no lookup is counted twice. */
    struct buf own = BUF_INIT;
    struct buf rows = BUF_INIT;
    uint8_t gaps = 0;
    demand_report(store.reg, &own);
    assert_int_equal(lookup_report_decode(buf_slice(&own), &rows, &gaps), 0);
    assert_true(((const struct demand_row *)(void *)rows.p)->per_minute == 1);
    buf_fini(&own);
    buf_fini(&rows);
    demand_view_unref(view);
    test_store_close(&store);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_only_a_complete_row_is_accepted),
        cmocka_unit_test(test_a_full_report_keeps_the_newest_rows),
        cmocka_unit_test(test_a_merge_adds_rates_and_marks_unusable_reports),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
