/* Weighted picks, and the avoidance of failing instances, on a simulated clock. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/buf.h"
#include "client/balancer.h"

enum { INSTANCES_MAX = 6, ROUND = 60 }; /* the instances are "a" to "f" */

static uint64_t now_ms = 1;

static uint64_t read_clock(void)
{
    return now_ms;
}

static void update_with_body(struct balancer *b, struct buf *body)
{
    struct instances *list = instances_decode(buf_slice(body), SLICE_LIT(""));
    assert_non_null(list);
    assert_true(balancer_update(b, list));
    instances_unref(list);
    buf_fini(body);
}

/* Each letter of @ids is an instance. */
static void update(struct balancer *b, const char *ids)
{
    struct buf body = BUF_INIT;
    buf_add_char(&body, '[');
    for (const char *id = ids; *id != '\0'; id++) {
        buf_printf(&body, "%s{\"Service\":{\"ID\":\"%c\"}}", id == ids ? "" : ",", *id);
    }
    buf_add_char(&body, ']');
    update_with_body(b, &body);
}

static struct balancer *start(const char *ids)
{
    struct balancer *b = balancer_new(UINT64_MAX, read_clock);
    assert_non_null(b);
    update(b, ids);
    return b;
}

static void finish(const struct rollcall_instance *i, bool succeeded)
{
    rollcall_report_call(i, succeeded);
    rollcall_release(i);
}

/* Returns the first pick of @id in a round, or NULL. The other picks report no result. */
static const struct rollcall_instance *pick_id(struct balancer *b, char id)
{
    for (int n = 0; n < ROUND; n++) {
        const struct rollcall_instance *i = balancer_pick(b);
        if (i->id[0] == id) {
            return i;
        }
        rollcall_release(i);
    }
    return NULL;
}

static void call(struct balancer *b, char id, bool succeeded)
{
    const struct rollcall_instance *i = pick_id(b, id);
    assert_non_null(i);
    finish(i, succeeded);
}

/* Returns how many of a round of successful calls reach @id. */
static int share(struct balancer *b, char id)
{
    int count = 0;
    for (int n = 0; n < ROUND; n++) {
        const struct rollcall_instance *i = balancer_pick(b);
        count += i->id[0] == id;
        finish(i, true);
    }
    return count;
}

static void picks_follow_weights_and_warm_up_exactly(void **state)
{
    (void)state;
    static const struct {
        unsigned weights[INSTANCES_MAX];
        int percents[INSTANCES_MAX];
        unsigned expected[INSTANCES_MAX];
    } rows[] = {
        {{1}, {0}, {1}},
        {{1, 1, 1}, {0}, {1, 1, 1}},
        {{10, 10, 10, 10}, {0}, {1, 1, 1, 1}},
        {{5, 1, 1}, {0}, {5, 1, 1}},
        {{2, 4, 6, 8, 10}, {0}, {1, 2, 3, 4, 5}},
        {{65535, 1}, {0}, {65535, 1}},
        {{1, 1}, {20, 0}, {1, 5}},
        {{3, 1}, {40, 80}, {3, 2}},
        {{1, 1}, {-5, 900}, {1, 1}},
    };
    for (size_t r = 0; r < sizeof rows / sizeof rows[0]; r++) {
        struct balancer *b = start("");
        struct buf body = BUF_INIT;
        unsigned total = 0;
        unsigned got[INSTANCES_MAX] = {0};
        assert_null(balancer_pick(b));
        for (int n = 0; n < INSTANCES_MAX && rows[r].weights[n] > 0; n++) {
            buf_printf(&body,
                       "%c{\"Service\":{\"ID\":\"%c\",\"Weights\":{\"Passing\":%u}},"
                       "\"WarmupPercent\":%d}",
                       n == 0 ? '[' : ',', 'a' + n, rows[r].weights[n], rows[r].percents[n]);
            total += rows[r].expected[n];
        }
        buf_add_char(&body, ']');
        update_with_body(b, &body);
        for (unsigned n = 0; n < total; n++) {
            const struct rollcall_instance *i = balancer_pick(b);
            got[i->id[0] - 'a']++;
            assert_int_equal(i->weight, rows[r].weights[i->id[0] - 'a']);
            rollcall_release(i);
        }
        assert_memory_equal(got, rows[r].expected, sizeof got);
        balancer_close(b);
    }
}

static void the_pause_doubles_up_to_a_limit_and_a_success_resets_it(void **state)
{
    (void)state;
    static const unsigned pauses_ms[] = {500, 1000, 2000, 4000, 8000, 16000, 30000, 30000};
    struct balancer *b = start("abc");
    for (int outage = 0; outage < 2; outage++) {
        for (size_t n = 0; n < sizeof pauses_ms / sizeof pauses_ms[0]; n++) {
            call(b, 'a', false);
            now_ms += pauses_ms[n] - 1;
            assert_int_equal(share(b, 'a'), 0);
            assert_int_equal(share(b, 'b'), ROUND / 2);
            now_ms++;
        }
        call(b, 'a', true);
        assert_int_equal(share(b, 'a'), ROUND / 3);
    }
    balancer_close(b);
}

static void results_of_earlier_calls_do_not_change_the_pause(void **state)
{
    (void)state;
    const struct rollcall_instance *calls[100];
    struct balancer *b = start("abc");
    for (int n = 0; n < 100; n++) {
        calls[n] = pick_id(b, 'a');
    }
    for (int n = 0; n < 50; n++) {
        finish(calls[n], n % 2 == 1);
    }
    assert_null(pick_id(b, 'a'));
    now_ms += BALANCER_PAUSE_FIRST_MS;
    const struct rollcall_instance *trial = pick_id(b, 'a');
    assert_non_null(trial);
    for (int n = 50; n < 100; n++) {
        finish(calls[n], n % 2 == 1);
    }
    now_ms += BALANCER_TRIAL_MAX_MS - 1;
    assert_null(pick_id(b, 'a'));
    finish(trial, true);
    assert_int_equal(share(b, 'a'), ROUND / 3);
    balancer_close(b);
}

static void a_trial_without_a_result_is_repeated(void **state)
{
    (void)state;
    struct balancer *b = start("ab");
    call(b, 'a', false);
    now_ms += BALANCER_PAUSE_FIRST_MS;
    const struct rollcall_instance *released = pick_id(b, 'a');
    assert_non_null(released);
    rollcall_release(released);
    assert_null(pick_id(b, 'a'));
    now_ms += BALANCER_PAUSE_FIRST_MS;
    const struct rollcall_instance *held = pick_id(b, 'a');
    assert_non_null(held);
    now_ms += BALANCER_TRIAL_MAX_MS;
    call(b, 'a', false);
    finish(held, true);
    assert_null(pick_id(b, 'a'));
    balancer_close(b);
}

static void the_last_instance_is_never_avoided(void **state)
{
    (void)state;
    struct balancer *b = start("a");
    call(b, 'a', false);
    assert_int_equal(share(b, 'a'), ROUND);
    update(b, "ab");
    assert_int_equal(share(b, 'a'), 0);
    update(b, "a");
    assert_int_equal(share(b, 'a'), ROUND);
    balancer_close(b);
}

static void a_failure_of_the_last_instance_permits_one_early_trial(void **state)
{
    (void)state;
    struct balancer *b = start("ab");
    call(b, 'a', false);
    call(b, 'b', false);
    const struct rollcall_instance *retry = balancer_pick(b);
    assert_string_equal(retry->id, "a");
    call(b, 'b', false);
    assert_int_equal(share(b, 'b'), ROUND);
    finish(retry, false);
    assert_int_equal(share(b, 'b'), ROUND);
    balancer_close(b);
}

static void all_instances_return_soon_after_a_total_outage(void **state)
{
    (void)state;
    struct balancer *b = start("abc");
    for (int n = 0; n < 10000; n++, now_ms += 10) {
        finish(balancer_pick(b), false);
    }
    now_ms += BALANCER_PAUSE_FIRST_MS;
    (void)share(b, 'a');
    assert_int_equal(share(b, 'a'), ROUND / 3);
    assert_int_equal(share(b, 'b'), ROUND / 3);
    balancer_close(b);
}

static void the_state_lasts_while_the_instance_is_listed(void **state)
{
    (void)state;
    struct balancer *b = start("abc");
    const struct rollcall_instance *old = pick_id(b, 'a');
    update(b, "dbaa");
    finish(old, false);
    update(b, "cab");
    assert_null(pick_id(b, 'a'));
    now_ms += BALANCER_PAUSE_FIRST_MS;
    const struct rollcall_instance *trial = pick_id(b, 'a');
    update(b, "ab");
    finish(trial, true);
    assert_int_equal(share(b, 'a'), ROUND / 2);
    call(b, 'a', false);
    update(b, "b");
    update(b, "ab");
    assert_int_equal(share(b, 'a'), ROUND / 2);
    balancer_close(b);
}

static void reports_are_safe_after_the_end(void **state)
{
    (void)state;
    struct balancer *b = start("ab");
    const struct rollcall_instance *normal = pick_id(b, 'b');
    call(b, 'a', false);
    now_ms += BALANCER_PAUSE_FIRST_MS;
    const struct rollcall_instance *trial = pick_id(b, 'a');
    balancer_close(b);
    assert_string_equal(normal->id, "b");
    assert_string_equal(trial->id, "a");
    finish(normal, false);
    finish(trial, true);
    finish(NULL, false);
}

/* 500 calls a second for a minute. A call to the frozen instance times out after a second. */
static void a_frozen_instance_loses_only_the_first_calls_and_the_trials(void **state)
{
    (void)state;
    enum { INTERVAL_MS = 2, IN_FLIGHT = 500, CALLS = 30000 };
    const struct rollcall_instance *waiting[IN_FLIGHT] = {NULL};
    struct balancer *b = start("abc");
    bool has_failed = false;
    int trials = 0;
    for (int n = 0; n < CALLS; n++, now_ms += INTERVAL_MS) {
        const struct rollcall_instance **slot = &waiting[n % IN_FLIGHT];
        has_failed = has_failed || *slot != NULL;
        finish(*slot, false);
        *slot = balancer_pick(b);
        if ((*slot)->id[0] == 'a') {
            trials += has_failed;
        } else {
            finish(*slot, true);
            *slot = NULL;
        }
        if (n % 100 == 0) {
            update(b, "abc");
        }
    }
    assert_int_equal(trials, 6);
    balancer_close(b);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(picks_follow_weights_and_warm_up_exactly),
        cmocka_unit_test(the_pause_doubles_up_to_a_limit_and_a_success_resets_it),
        cmocka_unit_test(results_of_earlier_calls_do_not_change_the_pause),
        cmocka_unit_test(a_trial_without_a_result_is_repeated),
        cmocka_unit_test(the_last_instance_is_never_avoided),
        cmocka_unit_test(a_failure_of_the_last_instance_permits_one_early_trial),
        cmocka_unit_test(all_instances_return_soon_after_a_total_outage),
        cmocka_unit_test(the_state_lasts_while_the_instance_is_listed),
        cmocka_unit_test(reports_are_safe_after_the_end),
        cmocka_unit_test(a_frozen_instance_loses_only_the_first_calls_and_the_trials),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
