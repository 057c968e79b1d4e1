/* base/log/problems: rounds, limits and the exchange between agents. The list belongs to the
 * process, so each test uses conditions of its own. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "base/log/problems.h"

struct found {
    enum condition condition;
    unsigned count;
    bool is_cut;
    struct problem last;
};

static void on_problem(void *arg, const struct problem *problem)
{
    struct found *found = arg;
    if (problem->condition == found->condition) {
        found->count++;
        found->last = *problem;
    }
}

static struct found find(enum condition condition)
{
    struct found found = {.condition = condition};
    bool is_cut[CONDITION_COUNT];
    problems_each(on_problem, &found, is_cut);
    found.is_cut = is_cut[condition];
    return found;
}

static void report_many(enum problem_source source, enum condition condition, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        char subject[16];
        (void)snprintf(subject, sizeof subject, "%u", i);
        problem_report(source, condition, slice_str(subject), "cause");
    }
}

static void every_condition_has_a_complete_row(void **state)
{
    (void)state;
    for (int i = 0; i < CONDITION_COUNT; i++) {
        enum condition found;
        assert_non_null(conditions[i].name);
        assert_true(strlen(conditions[i].next_step) > 0);
        assert_true(condition_find(slice_str(conditions[i].name), &found));
        assert_int_equal(found, i);
    }
}

static void a_problem_ends_with_the_first_round_that_omits_it(void **state)
{
    (void)state;
    problem_report(FROM_STORE, CONDITION_MIGRATION, SLICE_LIT(""), "first");
    problems_end_round(FROM_STORE);
    const uint64_t version = problems_version();
    problem_report(FROM_STORE, CONDITION_MIGRATION, SLICE_LIT(""), "first");
    problems_end_round(FROM_STORE);
    problems_end_round(FROM_HOST);
    assert_int_equal(find(CONDITION_MIGRATION).count, 1);
    assert_int_equal(problems_version(), version);

    problems_end_round(FROM_STORE);
    assert_int_equal(find(CONDITION_MIGRATION).count, 0);
    assert_int_not_equal(problems_version(), version);
}

static void a_long_cause_is_cut_between_characters(void **state)
{
    (void)state;
    problem_report(FROM_COMPONENT, CONDITION_RELOAD_FAILED, SLICE_LIT(""), "%*s\xe2\x82\xac",
                   PROBLEM_CAUSE_SIZE - 3, "");
    const struct found found = find(CONDITION_RELOAD_FAILED);
    assert_int_equal(strlen(found.last.cause), PROBLEM_CAUSE_SIZE - 3);
    problem_clear(CONDITION_RELOAD_FAILED, SLICE_LIT(""));
}

static void an_encoding_that_is_too_small_marks_the_condition_as_cut(void **state)
{
    (void)state;
    struct buf encoded = BUF_INIT;
    report_many(FROM_HOST, CONDITION_TASK_FAILING, PROBLEMS_PER_CONDITION);
    assert_false(find(CONDITION_TASK_FAILING).is_cut);
    const size_t size_max = (64 * CONDITION_COUNT) + 1024; /* the first part is reserved */
    problems_encode(&encoded, PROBLEMS_PER_CONDITION, size_max);
    assert_in_range(encoded.len, 1, size_max);
    problems_end_round(FROM_HOST);
    problems_end_round(FROM_HOST);

    problems_import(buf_slice(&encoded), FROM_AGENT, SLICE_LIT("host"), NULL);
    const struct found found = find(CONDITION_TASK_FAILING);
    assert_in_range(found.count, 1, PROBLEMS_PER_CONDITION - 1);
    assert_true(found.is_cut && found.last.is_of_agent);
    assert_string_equal(found.last.node, "host");
    buf_fini(&encoded);
}

static void own_problems_displace_those_of_other_agents(void **state)
{
    (void)state;
    struct buf encoded = BUF_INIT;
    report_many(FROM_HOST, CONDITION_AGENT_REJECTED, PROBLEMS_PER_CONDITION);
    problems_encode(&encoded, PROBLEMS_PER_CONDITION, 65536);
    problems_end_round(FROM_HOST);
    problems_end_round(FROM_HOST);

    /* A client agent cannot report this condition. */
    problems_import(buf_slice(&encoded), FROM_AGENT, SLICE_LIT("host"), NULL);
    assert_int_equal(find(CONDITION_AGENT_REJECTED).count, 0);
    problems_import(buf_slice(&encoded), FROM_SERVER, SLICE_LIT("other"), NULL);
    assert_string_equal(find(CONDITION_AGENT_REJECTED).last.node, "other");

    problem_report(FROM_EVENT, CONDITION_AGENT_REJECTED, SLICE_LIT("own"), "cause");
    const struct found found = find(CONDITION_AGENT_REJECTED);
    assert_int_equal(found.count, PROBLEMS_PER_CONDITION);
    assert_string_equal(found.last.subject, "own");

    for (unsigned i = 0; i < PROBLEMS_PER_CONDITION; i++) {
        struct problem of_agent = {CONDITION_CRL_EXPIRED, FROM_AGENT, .cause = "cause"};
        (void)snprintf(of_agent.node, sizeof of_agent.node, "%u", i);
        problem_add(&of_agent);
    }
    problem_report(FROM_COMPONENT, CONDITION_CRL_EXPIRED, SLICE_LIT("own"), "cause");
    assert_string_equal(find(CONDITION_CRL_EXPIRED).last.subject, "own");
    buf_fini(&encoded);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_condition_has_a_complete_row),
        cmocka_unit_test(a_problem_ends_with_the_first_round_that_omits_it),
        cmocka_unit_test(a_long_cause_is_cut_between_characters),
        cmocka_unit_test(an_encoding_that_is_too_small_marks_the_condition_as_cut),
        cmocka_unit_test(own_problems_displace_those_of_other_agents),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
