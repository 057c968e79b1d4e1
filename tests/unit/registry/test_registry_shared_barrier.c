/* registry/shared_barrier.c: which request releases which read. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/err.h"
#include "registry/shared_barrier.h"

enum { WAITING = 1 };

struct read {
    struct barrier_waiter waiter;
    int status;
};

static struct shared_barrier shared;
static struct queue replies;
static struct reg_read_barrier_req *in_flight;
static bool is_open;
static int refusal;

static bool port_is_open(struct reg_read_barrier *self, bool consistent)
{
    (void)self;
    (void)consistent;
    return is_open;
}

static int port_submit(struct reg_read_barrier *self, struct reg_read_barrier_req *request)
{
    (void)self;
    assert_null(in_flight);
    in_flight = refusal == 0 ? request : NULL;
    return refusal;
}

static void port_reply(int status)
{
    in_flight->status = status;
    assert_true(queue_push_reply(&replies, &in_flight->reply.link));
    in_flight = NULL;
    assert_int_equal(reg_replies_run(&replies), 1);
}

static void on_done(struct barrier_waiter *waiter, int status)
{
    container_of(waiter, struct read, waiter)->status = status;
}

static void on_release(struct list *link, int status)
{
    container_of(link, struct read, waiter.link)->status = status;
}

static void start(barrier_release_fn *release)
{
    static struct reg_read_barrier port = {.open = port_is_open, .submit = port_submit};
    is_open = false;
    refusal = 0;
    shared_barrier_init(&shared, &port, &replies, false, release);
}

static int add(struct read *read)
{
    read->status = WAITING;
    list_push(&shared.waiting, &read->waiter.link);
    return shared_barrier_send(&shared);
}

static void a_request_does_not_release_later_reads(void **state)
{
    (void)state;
    static struct read reads[3];
    start(on_release);
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(add(&reads[i]), 0);
    }
    port_reply(0);
    assert_int_equal(reads[0].status, 0);
    assert_int_equal(reads[1].status, WAITING);
    port_reply(E_NOTLEADER);
    assert_int_equal(reads[1].status, E_NOTLEADER);
    assert_int_equal(reads[2].status, E_NOTLEADER);
    assert_true(shared_barrier_is_idle(&shared));
}

static void a_refused_next_request_fails_its_reads(void **state)
{
    (void)state;
    static struct read reads[2];
    start(on_release);
    assert_int_equal(add(&reads[0]), 0);
    assert_int_equal(add(&reads[1]), 0);
    refusal = E_FULL;
    port_reply(0);
    assert_int_equal(reads[0].status, 0);
    assert_int_equal(reads[1].status, E_FULL);
    assert_true(shared_barrier_is_idle(&shared));
}

static void a_waiter_gets_an_immediate_result_through_the_queue(void **state)
{
    (void)state;
    static struct read read = {.waiter.done = on_done};
    start(NULL);
    refusal = E_CANCELED;
    for (int open = 0; open < 2; open++) {
        is_open = open;
        read.status = WAITING;
        shared_barrier_wait(&shared, &read.waiter);
        assert_int_equal(read.status, WAITING);
        assert_int_equal(reg_replies_run(&replies), 1);
        assert_int_equal(read.status, is_open ? 0 : E_CANCELED);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_request_does_not_release_later_reads),
        cmocka_unit_test(a_refused_next_request_fails_its_reads),
        cmocka_unit_test(a_waiter_gets_an_immediate_result_through_the_queue),
    };
    queue_init(&replies, 1, NULL, NULL);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
