/* registry/: threads read while the writer deletes and sweeps: each sees all that a command did, or
 * nothing. Under the thread sanitizer, too (tests/run). */
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "registry/core/state.h"
#include "registry/gc/gc_private.h"
#include "registry/machine/machine.h"
#include "registry/routes/route.h"
#include "tests/support/store.h"

enum { KEYS = 100 /* one transaction */, ROUNDS = 60, READERS = 2 };

struct looker {
    struct reg *reg;
    atomic_bool *stop;
    unsigned looks;
    unsigned partial; /* looks that found some of the keys only */
    pthread_t thread;
};

static unsigned count_keys(struct reg_reader *rd)
{
    struct reg_iter it;
    struct reg_kv e;
    unsigned n = 0;
    reg_kvs(rd, &it, SLICE_LIT("routes/"), slice_of(NULL, 0));
    while (reg_kvs_next(&it, &e)) {
        n++;
    }
    reg_iter_end(&it);
    return n;
}

static unsigned count_routes(struct reg_reader *rd)
{
    struct reg_iter it;
    struct reg_route r;
    unsigned n = 0;
    reg_routes(rd, &it, slice_of(NULL, 0));
    while (reg_routes_next(&it, &r)) {
        n++;
    }
    reg_iter_end(&it);
    return n;
}

static void *look(void *arg)
{
    struct looker *l = arg;
    struct reg_reader *rd;
    if (reg_reader_open(l->reg, NULL, NULL, &rd) != 0) {
        l->partial = 1;
        return NULL;
    }
    for (; !atomic_load(l->stop); l->looks++) {
        reg_reader_sync(rd);
        reg_read_begin(rd);
        const unsigned keys = count_keys(rd);
        const unsigned routes = count_routes(rd);
        l->partial += (keys != 0 && keys != KEYS) || routes != keys;
        reg_read_end(rd);
    }
    reg_reader_close(rd);
    return NULL;
}

/* Keys that define a route each, in one command. */
static void put_keys(struct test_store *s)
{
    static char names[KEYS][40];
    struct reg_txn_op ops[KEYS];
    struct buf cmd = BUF_INIT;
    for (unsigned i = 0; i < KEYS; i++) {
        (void)snprintf(names[i], sizeof names[0], "routes/s%02u/main", i);
        ops[i] = (struct reg_txn_op){
            .kind = REG_TXN_KV,
            .kv = {.verb = REG_KV_SET, .key = slice_str(names[i]), .value = SLICE_LIT("/path")}};
    }
    reg_command_txn(&cmd, &(struct reg_txn){.ops = ops, .n = KEYS});
    const struct reg_result r = test_store_apply(s, &cmd, 0);
    assert_true(r.ok);
    free(r.payload);
    buf_fini(&cmd);
}

static void delete_keys(struct test_store *s)
{
    struct buf cmd = BUF_INIT;
    reg_command_kv(&cmd,
                   &(struct reg_kv_op){.verb = REG_KV_DELETE_TREE, .key = SLICE_LIT("routes/")});
    assert_true(test_store_apply(s, &cmd, 0).ok);
    assert_true(state_lags(&s->reg->state));
    for (unsigned i = 0; i < 20 && reg_gc_due(s->reg, &cmd); i++) { /* not to the end */
        (void)test_store_apply(s, &cmd, 0);
    }
    buf_fini(&cmd);
}

static void readers_see_all_or_nothing_of_what_is_swept(void **state)
{
    (void)state;
    struct test_store s = {.reg = NULL};
    struct looker lookers[READERS];
    atomic_bool stop = false;
    test_store_open(&s);
    s.reg->gc->inline_max_us = s.reg->gc->inline_rows_min = 0;
    s.reg->gc->step_us = 10;
    for (unsigned i = 0; i < READERS; i++) {
        lookers[i] = (struct looker){.reg = s.reg, .stop = &stop};
        assert_int_equal(pthread_create(&lookers[i].thread, NULL, look, &lookers[i]), 0);
    }
    for (unsigned i = 0; i < ROUNDS; i++) {
        put_keys(&s);
        delete_keys(&s);
    }
    atomic_store(&stop, true);
    for (unsigned i = 0; i < READERS; i++) {
        (void)pthread_join(lookers[i].thread, NULL);
        assert_int_equal(lookers[i].partial, 0);
    }
    test_store_close(&s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(readers_see_all_or_nothing_of_what_is_swept),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
