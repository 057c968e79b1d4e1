/* raft/membership/keyring_choice: which keyring replaces a different one. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "raft/membership/keyring_choice.h"

enum { OLD = 3, NEW = 5, KEEP = -1 };

static void the_newest_generation_wins_and_then_a_majority(void **state)
{
    static const struct {
        const char *name;
        struct keyring_summary own;
        bool is_voter;
        unsigned n_others;
        struct keyring_summary others[2];
        int chosen;
    } rows[] = {
        {"equal keys", {NEW, 0, true}, true, 2, {{NEW, 3, true}, {NEW, 3, true}}, KEEP},
        {"one newer voter", {OLD, 0, true}, true, 2, {{OLD, 0, true}, {NEW, 3, true}}, 1},
        {"an older majority", {NEW, 3, true}, true, 2, {{OLD, 0, true}, {OLD, 0, true}}, KEEP},
        {"a majority", {OLD, 0, true}, true, 2, {{NEW, 0, true}, {NEW, 0, true}}, 0},
        {"no majority", {OLD, 0, true}, true, 1, {{NEW, 0, true}}, KEEP},
        {"a newer non-voter", {OLD, 9, true}, false, 2, {{NEW, 3, true}, {NEW, 3, true}}, 0},
        {"a missing key", {0, 0, false}, true, 2, {{NEW, 0, true}, {NEW, 0, true}}, 0},
        {"a key being added", {0, 0, false}, true, 2, {{NEW, 0, false}, {NEW, 0, false}}, KEEP},
        {"voters without keys", {NEW, 0, true}, true, 2, {{0, 0, false}, {0, 0, false}}, KEEP},
    };
    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        const struct keyring_votes votes = {.own = rows[i].own,
                                            .is_voter = rows[i].is_voter,
                                            .n_voters = 3,
                                            .others = rows[i].others,
                                            .n_others = rows[i].n_others};
        if (keyring_choose(&votes) != rows[i].chosen) {
            fail_msg("%s: chose %d", rows[i].name, keyring_choose(&votes));
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_newest_generation_wins_and_then_a_majority),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
