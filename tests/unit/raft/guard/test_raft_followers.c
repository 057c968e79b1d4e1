/* raft/guard/followers.c: when a follower counts as having lost acknowledged entries. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "raft/guard/followers.h"

enum { MATCH = 240, LIMIT_MS = 500 };

static void a_short_log_counts_after_the_limit(void **state)
{
    (void)state;
    struct follower follower = {.match = MATCH};
    assert_false(follower_has_lost_entries(&follower, MATCH - 90, true, 1000, LIMIT_MS));
    assert_false(follower_has_lost_entries(&follower, MATCH - 1, false, 1499, LIMIT_MS));
    assert_true(follower_has_lost_entries(&follower, MATCH - 1, false, 1500, LIMIT_MS));
}

static void old_responses_do_not_count(void **state)
{
    (void)state;
    struct follower follower = {.match = MATCH};
    assert_false(follower_has_lost_entries(&follower, MATCH - 90, true, 1000, LIMIT_MS));
    assert_false(follower_has_lost_entries(&follower, MATCH, false, 1100, LIMIT_MS));
    assert_false(follower_has_lost_entries(&follower, MATCH - 1, false, 2000, LIMIT_MS));
    assert_false(follower_has_lost_entries(&follower, MATCH - 1, false, 3000, LIMIT_MS));
    assert_false(follower_has_lost_entries(&follower, MATCH - 90, true, 4000, LIMIT_MS));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_short_log_counts_after_the_limit),
        cmocka_unit_test(old_responses_do_not_count),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
