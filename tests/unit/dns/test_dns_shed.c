/* dns/: when packets are dropped for their age. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "dns/shed.h"

#define MS INT64_C(1000000)

struct step {
    int64_t at_ms;
    int64_t age_ms; /* -1: the queue is empty */
    bool dropped;
};

static void run(const struct step *steps, size_t n)
{
    struct dns_shed s = {0};
    for (size_t i = 0; i < n; i++) {
        if (steps[i].age_ms < 0) {
            dns_shed_emptied(&s);
            continue;
        }
        bool dropped = dns_shed_is_due(&s, steps[i].age_ms * MS, (uint64_t)(steps[i].at_ms * MS));
        if (dropped != steps[i].dropped) {
            print_error("step %zu\n", i);
        }
        assert_int_equal(dropped, steps[i].dropped);
    }
}
#define RUN(steps) run(steps, sizeof(steps) / sizeof((steps)[0]))

static void a_pause_of_the_process_drops_nothing(void **state)
{
    (void)state;
    static const struct step steps[] = {{1, 0, false},      {2, -1, false},    {1000, 700, false},
                                        {1050, 900, false}, {1100, 60, false}, {1101, -1, false},
                                        {1300, 200, false}, {1400, 90, false}};
    RUN(steps);
}

/* There is always another packet, but none has to wait: until the process pauses, twice. */
static void a_pause_of_a_busy_process_drops_nothing(void **state)
{
    (void)state;
    static const struct step steps[] = {{1, 1, false},     {200, 4, false},   {400, 1, false},
                                        {600, 200, false}, {650, 50, false},  {651, 1, false},
                                        {900, 249, false}, {1000, 60, false}, {1001, 60, true}};
    RUN(steps);
}

static void a_backlog_that_lasts_is_shed_by_age(void **state)
{
    (void)state;
    static const struct step steps[] = {{1, 5, false},    {50, 30, false},   {101, 67, false},
                                        {102, 67, true},  {103, 50, false},  {103, 51, true},
                                        {900, 50, false}, {901, 51, true},   {902, -1, false},
                                        {903, 51, false}, {1003, 51, false}, {1004, 51, true}};
    RUN(steps);
}

static void what_is_very_old_is_dropped_at_once(void **state)
{
    (void)state;
    static const struct step steps[] = {
        {1, 1001, true}, {1, 1000, false}, {2, -1, false}, {3, 5000, true}, {3, 10, false}};
    RUN(steps);
}

/* The wall clock was set back between the stamp and the look. */
static void an_age_below_zero_is_young(void **state)
{
    (void)state;
    struct dns_shed s = {0};
    assert_false(dns_shed_is_due(&s, -5000 * MS, 1));
}

static void planning_takes_half_of_the_time(void **state)
{
    (void)state;
    struct dns_planning p = {0};
    unsigned made = 0;
    for (uint64_t now_ms = 1000; now_ms < 11000; now_ms++) { /* each ms somebody wants one */
        if (dns_planning_may(&p, now_ms * MS)) {
            dns_planning_took(&p, 10 * MS + DNS_PLAN_FREE_US * 1000);
            made++;
        }
    }
    assert_in_range(made, 500, 511);
    for (int i = 0; i < 10000; i++) { /* short ones are not counted */
        dns_planning_took(&p, DNS_PLAN_FREE_US * 1000);
    }
    assert_true(dns_planning_may(&p, 11100 * MS));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_pause_of_the_process_drops_nothing),
        cmocka_unit_test(a_pause_of_a_busy_process_drops_nothing),
        cmocka_unit_test(a_backlog_that_lasts_is_shed_by_age),
        cmocka_unit_test(what_is_very_old_is_dropped_at_once),
        cmocka_unit_test(an_age_below_zero_is_young),
        cmocka_unit_test(planning_takes_half_of_the_time),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
