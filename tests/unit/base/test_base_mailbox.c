/* base/mailbox_uv.c, with a queue that delivers to a loop thread. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/mailbox.h"
#include "base/queue.h"

struct receiver {
    struct loop_thread thread;
    struct queue queue;
    struct list received;
    pthread_t ran_on;
};

static void on_wake(uv_async_t *handle)
{
    struct receiver *receiver = container_of(handle, struct receiver, thread.mailbox.handle);
    receiver->ran_on = pthread_self();
    (void)queue_take(&receiver->queue, &receiver->received);
    mailbox_close(&receiver->thread.mailbox, NULL);
}

/* Delivers one item, and returns whether the calling thread received it. */
static bool deliver(bool with_thread)
{
    struct receiver receiver = {0};
    struct list item;
    list_init(&item);
    list_init(&receiver.received);
    assert_true(loop_thread_init(&receiver.thread, on_wake));
    queue_init(&receiver.queue, 1, mailbox_wake, &receiver.thread.mailbox);
    assert_true(!with_thread || loop_thread_start(&receiver.thread, "test"));
    assert_int_equal(queue_push(&receiver.queue, &item), 0);
    loop_thread_join(&receiver.thread);
    assert_true(loop_thread_fini(&receiver.thread));
    mailbox_wake(&receiver.thread.mailbox); /* a closed mailbox ignores it */
    queue_fini(&receiver.queue);
    assert_ptr_equal(list_pop(&receiver.received), &item);
    return pthread_equal(receiver.ran_on, pthread_self()) != 0;
}

static void the_loop_runs_on_its_thread_or_in_join(void **state)
{
    (void)state;
    assert_false(deliver(true));
    assert_true(deliver(false));
}

static void on_counted_wake(uv_async_t *handle)
{
    ++*(unsigned *)handle->data;
}

static void a_batch_postpones_a_wake_up_until_its_loop_continues(void **state)
{
    (void)state;
    struct loop_thread receiver = {0};
    struct wake_batch batch;
    uv_loop_t sender;
    unsigned wakes = 0;
    assert_true(loop_thread_init(&receiver, on_counted_wake));
    receiver.mailbox.handle.data = &wakes;
    assert_int_equal(uv_loop_init(&sender), 0);
    wake_batch_open(&batch, &sender);
    (void)uv_run(&sender, UV_RUN_NOWAIT);
    for (unsigned step = 0; step < 3; step++) {
        mailbox_wake_in_batch(&receiver.mailbox);
        (void)uv_run(&receiver.loop, UV_RUN_NOWAIT);
        assert_int_equal(wakes, step < 2 ? step : 3); /* a closed batch postpones nothing */
        if (step == 1) {
            wake_batch_close(&batch);
        }
        (void)uv_run(&sender, UV_RUN_NOWAIT);
        (void)uv_run(&receiver.loop, UV_RUN_NOWAIT);
        assert_int_equal(wakes, step + 1);
    }
    mailbox_close(&receiver.mailbox, NULL);
    loop_thread_join(&receiver);
    assert_true(loop_thread_fini(&receiver));
    assert_int_equal(uv_loop_close(&sender), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_loop_runs_on_its_thread_or_in_join),
        cmocka_unit_test(a_batch_postpones_a_wake_up_until_its_loop_continues),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
