/* The state-machine thread and those who wait for what it does. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include <sched.h>

#include "base/clock.h"
#include "base/queue.h"
#include "raft/fsm.h"
#include "registry/batch.h"
#include "registry/command.h"
#include "registry/disk/disk.h"
#include "tests/support/store.h"

static struct fsm f;
static uint64_t committed_when_answered;

static void on_room(void *arg)
{
    (void)arg;
}

/* On the thread, as the answer leaves it: nobody can have it sooner. */
static void on_answer(void *arg)
{
    (void)arg;
    committed_when_answered = fsm_committed(&f);
}

/* The leader tells another server up to where that must have applied the log before its client is
 * answered: an index too low, and the client does not read what it wrote. */
static void who_has_an_answer_finds_its_entry_committed(void **state)
{
    struct test_store s;
    struct queue replies;
    struct list proposals;
    struct list got;
    struct buf entry = BUF_INIT;
    struct reg_proposal p = {.reply = {.to = &replies}};
    (void)state;
    test_store_open(&s);
    queue_init(&replies, 8, on_answer, NULL);
    assert_int_equal(fsm_start(&f, s.reg, 0, on_room, NULL), 0);
    reg_batch_begin(&entry, 0);
    reg_command_kv(&entry, &(struct reg_kv_op){.verb = REG_KV_SET, .key = SLICE_LIT("a")});
    reg_batch_end(&entry, 1);
    list_init(&proposals);
    list_init(&got);
    list_init(&p.reply.link);
    list_push(&proposals, &p.reply.link);
    fsm_push(&f, 1, 1, buf_slice(&entry), &proposals, 1);
    assert_int_equal(queue_wait(&replies, &got), 1);
    assert_int_equal(committed_when_answered, 1);
    fsm_stop(&f);
    queue_fini(&replies);
    buf_fini(&entry);
    test_store_close(&s);
}

/* Snapshots wait while a state is sent to another server. A start must not pay for that. */
static void what_a_start_replays_is_bounded_without_snapshots(void **state)
{
    enum { VALUE = 500 * 1024, ENTRIES = FSM_REPLAY_BYTES / VALUE + 2 };
    struct test_store s;
    struct buf entry = BUF_INIT;
    char *value = malloc(VALUE);
    (void)state;
    test_store_open(&s);
    assert_int_equal(fsm_start(&f, s.reg, 0, on_room, NULL), 0);
    for (unsigned i = 1; i <= ENTRIES; i++) {
        memset(value, (int)(i % 250), VALUE);
        reg_batch_begin(&entry, 0);
        reg_command_kv(&entry, &(struct reg_kv_op){.verb = REG_KV_SET,
                                                   .key = SLICE_LIT("a"),
                                                   .value = slice_of(value, VALUE)});
        reg_batch_end(&entry, 1);
        fsm_push(&f, i, 1, buf_slice(&entry), NULL, 0);
        buf_reset(&entry);
    }
    fsm_drain(&f);
    const uint64_t until = clock_mono_ms() + 60000; /* another thread does it */
    while (reg_durable_index(s.reg) == 0 && clock_mono_ms() < until) {
        (void)sched_yield();
    }
    fsm_stop(&f);
    assert_in_range(reg_durable_index(s.reg), ENTRIES - 2, ENTRIES);
    free(value);
    buf_fini(&entry);
    test_store_close(&s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(who_has_an_answer_finds_its_entry_committed),
        cmocka_unit_test(what_a_start_replays_is_bounded_without_snapshots),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
