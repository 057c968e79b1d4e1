/* Quorum and index comparisons of the guard's helper modules, at their boundaries. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "raft/guard/followers.h"
#include "raft/guard/guard.h"
#include "raft/guard/guard_conf.h"
#include "raft/guard/guard_messages.h"

enum { TERM = 5, LEADER = 1, NOW_MS = 1000 };

static const uint64_t voters[] = {1, 2, 3, 4, 5, 6, 7};

static void the_lease_needs_more_than_half_of_the_voters(void **state)
{
    (void)state;
    for (unsigned n = 2; n <= sizeof voters / sizeof voters[0]; n++) {
        const unsigned quorum = n / 2 + 1;
        struct followers f = {.term = 0};
        for (unsigned id = 2; id <= quorum; id++) {
            assert_int_equal(followers_majority(&f, TERM, LEADER, NOW_MS, voters, n), 0);
            followers_heard(&f, TERM, id, 0, 100 + id);
        }
        /* The oldest response of the quorum starts the lease. */
        assert_int_equal(followers_majority(&f, TERM, LEADER, NOW_MS, voters, n), 102);
    }
}

static void a_new_term_discards_earlier_responses(void **state)
{
    struct followers f = {.term = 0};
    (void)state;
    followers_heard(&f, TERM, 2, 40, 500);
    followers_heard(&f, TERM, 3, 40, 600);
    followers_heard(&f, TERM + 1, 2, 30, 700); /* its log was truncated in between */
    assert_int_equal(followers_find(&f, TERM + 1, 2)->match, 30);
    assert_null(followers_find(&f, TERM + 1, 3));
    assert_int_equal(followers_majority(&f, TERM + 1, LEADER, NOW_MS, voters, 5), 0);
}

/* A follower may have another leader's entry after the last one that it was sent. */
static void a_shortened_message_commits_only_the_entries_that_it_carries(void **state)
{
    enum { PREVIOUS = 10, LAST_SENT = PREVIOUS + GUARD_SEND_ENTRIES };
    static struct raft_entry entries[GUARD_SEND_ENTRIES + 2];
    (void)state;
    for (raft_index commit = LAST_SENT - 1; commit <= LAST_SENT + 2; commit++) {
        struct raft_message m = {.type = RAFT_IO_APPEND_ENTRIES,
                                 .append_entries = {.prev_log_index = PREVIOUS,
                                                    .leader_commit = commit,
                                                    .entries = entries,
                                                    .n_entries = GUARD_SEND_ENTRIES + 2}};
        guard_clamp(&m);
        assert_int_equal(m.append_entries.n_entries, GUARD_SEND_ENTRIES);
        assert_int_equal(m.append_entries.leader_commit, commit < LAST_SENT ? commit : LAST_SENT);
    }
}

/* The guard returns to the committed configuration if the next one is truncated. */
static void a_configuration_is_kept_until_its_successor_is_committed(void **state)
{
    struct guard_confs confs = {.n = 0};
    struct raft_configuration c;
    struct raft_buffer entry;
    (void)state;
    raft_configuration_init(&c);
    assert_int_equal(raft_configuration_add(&c, LEADER, "one", RAFT_VOTER), 0);
    assert_int_equal(raft_configuration_encode(&c, &entry), 0);
    guard_confs_add(&confs, 1, &entry);
    guard_confs_add(&confs, 5, &entry);
    guard_confs_add(&confs, 6, &entry);
    raft_free(entry.base);
    raft_configuration_close(&c);

    guard_confs_prune(&confs, 4);
    assert_int_equal(confs.at[0].index, 1);
    guard_confs_prune(&confs, 5);
    assert_int_equal(confs.at[0].index, 5);
    guard_confs_prune(&confs, 7);
    assert_int_equal(confs.at[0].index, 6);
    assert_int_equal(confs.n, 1);
    guard_confs_fini(&confs);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_lease_needs_more_than_half_of_the_voters),
        cmocka_unit_test(a_new_term_discards_earlier_responses),
        cmocka_unit_test(a_shortened_message_commits_only_the_entries_that_it_carries),
        cmocka_unit_test(a_configuration_is_kept_until_its_successor_is_committed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
