/* The watch keys of a read: their number is limited, and no dependency is lost at the limit. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "api/endpoints/common.h"

static const char *const names[] = {"a", "b", "c", "d", "e", "f", "g"};
enum { N_NAMES = sizeof names / sizeof names[0] };

static unsigned touches;

static void on_touched(struct reg_sub *sub)
{
    (void)sub;
    touches++;
}

/* Returns whether a change of the service @name wakes a blocking query for the keys of @res. */
static bool wakes(const struct api_resource *res, const char *name)
{
    struct reg_sub subs[API_WATCH_MAX];
    struct reg_watch *w = reg_watch_new();
    assert_non_null(w);
    assert_in_range(res->n_watch, 1, API_WATCH_MAX);
    for (unsigned i = 0; i < res->n_watch; i++) {
        subs[i] = (struct reg_sub){.touched = on_touched};
        list_init(&subs[i].link);
        assert_int_equal(reg_watch_add(w, &subs[i], res->watch[i].kind, res->watch[i].name), 0);
    }
    const uint64_t hash = reg_watch_key(REG_W_SERVICE, slice_str(name));
    const struct reg_changes changes = {.n_hashes = 1, .hashes = &hash};
    const bool wanted = reg_watch_wants(w, &changes);
    touches = 0;
    reg_watch_fire(w, &changes);
    assert_int_equal(wanted, touches > 0);
    for (unsigned i = 0; i < res->n_watch; i++) {
        reg_watch_remove(w, &subs[i]);
    }
    reg_watch_free(w);
    return wanted;
}

static void every_dependency_wakes_the_query(void **state)
{
    (void)state;
    struct api_resource res = {.status = 200};
    for (unsigned n = 0; n < N_NAMES; n++) {
        handler_watch(&res, REG_W_SERVICE, slice_str(names[n]));
        for (unsigned i = 0; i <= n; i++) {
            assert_true(wakes(&res, names[i]));
        }
    }
}

static void keys_within_the_limit_stay_exact(void **state)
{
    (void)state;
    struct api_resource res = {.status = 200};
    for (unsigned i = 0; i < 2 * API_WATCH_MAX; i++) {
        handler_watch(&res, REG_W_SERVICE, slice_str(names[i % API_WATCH_MAX]));
    }
    assert_false(wakes(&res, "unrelated"));
}

/* A query may be woken late for a signal, but never for a dependency. */
static void a_widened_key_is_not_a_signal(void **state)
{
    (void)state;
    struct api_resource res = {.status = 200};
    for (unsigned i = 0; i < API_WATCH_MAX; i++) {
        handler_watch_signal(&res, REG_W_SERVICE, slice_str(names[i]));
    }
    assert_true(res.watch[API_WATCH_MAX - 1].signal);
    handler_watch(&res, REG_W_SERVICE, SLICE_LIT("dependency"));
    handler_watch_signal(&res, REG_W_SERVICE, SLICE_LIT("signal"));
    assert_false(res.watch[API_WATCH_MAX - 1].signal);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_dependency_wakes_the_query),
        cmocka_unit_test(keys_within_the_limit_stay_exact),
        cmocka_unit_test(a_widened_key_is_not_a_signal),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
