/* raft/readindex: reads without a log entry. The test is the leader, its network and its clock. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/err.h"
#include "raft/readindex.h"

enum { RETRY = 100, NOT_DONE = 1 };

static struct {
    struct readindex r;
    struct readindex_state s;
    uint64_t voters[5];
    uint64_t asked; /* the last question */
    unsigned n_asked;
} t;

struct read {
    struct readindex_wait wait;
    int status;
    uint64_t index;
    struct read *then; /* submitted from within done() */
};

static void on_ask(void *arg, uint64_t seq, uint64_t term)
{
    (void)arg;
    assert_int_equal(term, t.s.term);
    t.asked = seq;
    t.n_asked++;
}

static void on_done(struct readindex_wait *w, int status, uint64_t index)
{
    struct read *r = container_of(w, struct read, wait);
    assert_int_equal(r->status, NOT_DONE); /* exactly once */
    r->status = status;
    r->index = index;
    if (r->then != NULL) {
        readindex_add(&t.r, &t.s, &r->then->wait);
    }
}

static struct read a_read(void)
{
    return (struct read){.wait = {.done = on_done}, .status = NOT_DONE};
}

static void begin(unsigned voters)
{
    memset(&t, 0, sizeof t);
    for (unsigned i = 0; i < voters; i++) {
        t.voters[i] = i + 1;
    }
    t.s = (struct readindex_state){.leading = true,
                                   .self = 1,
                                   .term = 3,
                                   .commit_index = 10,
                                   .now_ms = 1000,
                                   .retry_ms = RETRY,
                                   .voters = t.voters,
                                   .n_voters = voters};
    readindex_init(&t.r, on_ask, NULL);
}

static void add(struct read *r)
{
    readindex_add(&t.r, &t.s, &r->wait);
}

static void answer(uint64_t id, uint64_t seq, uint64_t term)
{
    readindex_answer(&t.r, &t.s, id, seq, term);
}

static void who_does_not_lead_refuses_at_once(void **state)
{
    (void)state;
    begin(3);
    t.s.leading = false;
    struct read r = a_read();
    add(&r);
    assert_int_equal(r.status, E_NOTLEADER);
    assert_int_equal(t.n_asked, 0);
}

static void a_sole_voter_needs_nobody(void **state)
{
    (void)state;
    begin(1);
    struct read r = a_read();
    add(&r);
    assert_int_equal(r.status, 0);
    assert_int_equal(r.index, 10);
    assert_int_equal(t.n_asked, 0);
}

static void a_majority_of_the_voters_releases_the_reads_of_the_round(void **state)
{
    (void)state;
    begin(5);
    struct read r = a_read();
    add(&r);
    assert_int_equal(t.n_asked, 1);
    t.s.commit_index = 12; /* later than the round: does not matter to it */
    answer(2, t.asked, 3);
    assert_int_equal(r.status, NOT_DONE);
    answer(2, t.asked, 3); /* twice is once */
    answer(9, t.asked, 3); /* no voter */
    assert_int_equal(r.status, NOT_DONE);
    answer(4, t.asked, 3);
    assert_int_equal(r.status, 0);
    assert_int_equal(r.index, 10);
}

static void half_of_the_voters_is_not_a_quorum(void **state)
{
    (void)state;
    for (unsigned voters = 2; voters <= 4; voters += 2) {
        begin(voters);
        struct read r = a_read();
        add(&r);
        for (unsigned id = 2; id <= voters / 2; id++) {
            answer(id, t.asked, 3);
        }
        readindex_tick(&t.r, &t.s);
        assert_int_equal(r.status, NOT_DONE);
        answer(voters, t.asked, 3);
        assert_int_equal(r.status, 0);
    }
}

static void answers_of_another_term_or_question_do_not_count(void **state)
{
    (void)state;
    begin(3);
    struct read r = a_read();
    add(&r);
    answer(2, t.asked, 4);     /* it follows somebody newer */
    answer(2, t.asked, 2);     /* it has not heard of us yet */
    answer(2, t.asked - 1, 3); /* an old question */
    answer(2, t.asked + 1, 3);
    answer(2, 0, 3);
    assert_int_equal(r.status, NOT_DONE);
    answer(3, t.asked, 3);
    assert_int_equal(r.status, 0);
}

static void a_read_that_comes_during_a_round_waits_for_the_next(void **state)
{
    (void)state;
    begin(3);
    struct read first = a_read();
    struct read second = a_read();
    struct read third = a_read();
    add(&first);
    uint64_t seq = t.asked;
    t.s.commit_index = 20;
    add(&second);
    add(&third);
    assert_int_equal(t.n_asked, 1);
    answer(2, seq, 3);
    assert_int_equal(first.status, 0);
    assert_int_equal(first.index, 10);
    assert_int_equal(second.status, NOT_DONE); /* the answer may be older than the read */
    assert_int_equal(t.n_asked, 2);
    answer(2, seq, 3);
    assert_int_equal(second.status, NOT_DONE);
    answer(2, t.asked, 3);
    assert_int_equal(second.status, 0);
    assert_int_equal(third.status, 0);
    assert_int_equal(third.index, 20);
}

static void lost_questions_are_asked_again(void **state)
{
    (void)state;
    begin(3);
    struct read r = a_read();
    add(&r);
    uint64_t lost = t.asked;
    t.s.now_ms += RETRY - 1;
    readindex_tick(&t.r, &t.s);
    assert_int_equal(t.n_asked, 1);
    t.s.now_ms++;
    struct read late = a_read();
    add(&late);
    readindex_tick(&t.r, &t.s);
    assert_int_equal(t.n_asked, 2);
    answer(2, lost, 3);
    assert_int_equal(r.status, NOT_DONE);
    answer(2, t.asked, 3);
    assert_int_equal(r.status, 0);
    assert_int_equal(late.status, 0); /* it joined when the question was asked again */
    readindex_tick(&t.r, &t.s);
    assert_int_equal(t.n_asked, 2);
}

static void lost_leadership_gives_all_up(void **state)
{
    (void)state;
    begin(3);
    struct read first = a_read();
    struct read second = a_read();
    add(&first);
    add(&second);
    t.s.leading = false;
    answer(2, t.asked, 3);
    assert_int_equal(first.status, NOT_DONE);
    readindex_tick(&t.r, &t.s);
    assert_int_equal(first.status, E_NOTLEADER);
    assert_int_equal(second.status, E_NOTLEADER);
}

static void a_new_term_of_ours_asks_anew(void **state)
{
    (void)state;
    begin(3);
    struct read r = a_read();
    add(&r);
    uint64_t old = t.asked;
    t.s.term = 5; /* lost and won between two calls */
    t.s.commit_index = 30;
    answer(2, old, 3);
    answer(2, old, 5);
    assert_int_equal(r.status, NOT_DONE);
    readindex_tick(&t.r, &t.s);
    assert_int_equal(t.n_asked, 2);
    answer(2, t.asked, 5);
    assert_int_equal(r.status, 0);
    assert_int_equal(r.index, 30);
}

static void the_configuration_of_now_decides(void **state)
{
    (void)state;
    begin(5);
    struct read r = a_read();
    add(&r);
    answer(2, t.asked, 3);
    t.s.n_voters = 3; /* 4 and 5 were removed: two of three is enough */
    readindex_tick(&t.r, &t.s);
    assert_int_equal(r.status, 0);

    begin(3);
    struct read other = a_read();
    t.voters[0] = 7; /* we are no voter any more, and do not count ourselves */
    add(&other);
    answer(2, t.asked, 3);
    assert_int_equal(other.status, NOT_DONE);
    answer(3, t.asked, 3);
    assert_int_equal(other.status, 0);
}

static void a_read_may_be_followed_by_another_from_within(void **state)
{
    (void)state;
    begin(3);
    struct read then = a_read();
    struct read r = a_read();
    r.then = &then;
    add(&r);
    answer(2, t.asked, 3);
    assert_int_equal(r.status, 0);
    assert_int_equal(then.status, NOT_DONE);
    assert_int_equal(t.n_asked, 2);
    then.then = NULL;
    t.s.leading = false;
    readindex_tick(&t.r, &t.s);
    assert_int_equal(then.status, E_NOTLEADER);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(who_does_not_lead_refuses_at_once),
        cmocka_unit_test(a_sole_voter_needs_nobody),
        cmocka_unit_test(a_majority_of_the_voters_releases_the_reads_of_the_round),
        cmocka_unit_test(half_of_the_voters_is_not_a_quorum),
        cmocka_unit_test(answers_of_another_term_or_question_do_not_count),
        cmocka_unit_test(a_read_that_comes_during_a_round_waits_for_the_next),
        cmocka_unit_test(lost_questions_are_asked_again),
        cmocka_unit_test(lost_leadership_gives_all_up),
        cmocka_unit_test(a_new_term_of_ours_asks_anew),
        cmocka_unit_test(the_configuration_of_now_decides),
        cmocka_unit_test(a_read_may_be_followed_by_another_from_within),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
