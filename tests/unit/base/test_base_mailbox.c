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

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(the_loop_runs_on_its_thread_or_in_join)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
