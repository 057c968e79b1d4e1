/* cluster/federation/acl_diff.h between two stores: the secondary converges after random changes
 * and lost rounds, and only differences are transferred. SEED selects other histories. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/log/log.h"
#include "base/rand.h"
#include "cluster/federation/acl_diff.h"
#include "registry/core/state.h"
#include "registry/gc/gc_private.h"
#include "registry/machine/machine.h"
#include "tests/support/store.h"

enum { ROUNDS_MAX = 100, NOW_NS = 1000 };

static struct test_store primary;
static struct test_store secondary;
static struct acl_diff_plan plan;
static struct rng rng;
static size_t transferred_bytes;

static void apply(struct test_store *store, enum reg_acl_verb verb, struct reg_acl object)
{
    struct buf command = BUF_INIT;
    reg_command_acl(&command, &(struct reg_acl_op){.verb = (uint8_t)verb, .object = object});
    (void)test_store_apply(store, &command, 0); /* a random command may be rejected */
    buf_fini(&command);
}

/* Objects with the same @variant have the same name or secret. */
static void change(struct test_store *store,
                   enum reg_acl_verb verb,
                   struct reg_acl object,
                   unsigned number,
                   unsigned variant)
{
    char id[UUID_LEN + 1];
    char text[REG_ACL_HASH + 1];
    (void)snprintf(id, sizeof id, "%08x-0000-4000-8000-000000000000", number);
    (void)snprintf(text, sizeof text, "%032x", variant);
    object.id = slice_str(id);
    *(object.kind == REG_ACL_TOKEN ? &object.secret : &object.name) = slice_str(text);
    apply(store, verb, object);
}

/* Runs a round up to its plan. */
static void plan_round(void)
{
    const uint64_t local_index = reg_published_index(secondary.reg);
    struct acl_diff_request sent = {
        .now_ns = NOW_NS, .since = plan.since, .wanted = buf_slice(&plan.wanted)};
    struct acl_diff_request received;
    struct buf request = BUF_INIT;
    struct buf response = BUF_INIT;
    reg_read_begin(secondary.rd);
    acl_diff_digest(secondary.rd, NOW_NS, sent.digests);
    acl_diff_request_encode(&request, &sent);
    assert_int_equal(acl_diff_request_decode(buf_slice(&request), &received), 0);
    reg_read_begin(primary.rd);
    (void)acl_diff_respond(primary.rd, &received, &response); /* the plan tells the same */
    reg_read_end(primary.rd);
    acl_diff_plan_fini(&plan);
    assert_int_equal(acl_diff_plan(secondary.rd, buf_slice(&response), NOW_NS, local_index, &plan),
                     0);
    reg_read_end(secondary.rd);
    transferred_bytes += request.len + response.len;
    buf_fini(&request);
    buf_fini(&response);
}

/* Each command is lost with a chance of @loss_percent. */
static void apply_plan(unsigned loss_percent)
{
    struct buf command = BUF_INIT;
    for (struct rd in = rd_of(buf_slice(&plan.commands)); rd_left(&in) > 0;) {
        buf_reset(&command);
        buf_add_slice(&command, rd_bytes(&in));
        if (rng_below(&rng, 100) >= loss_percent) {
            assert_int_equal(test_store_apply(&secondary, &command, 0).status, 0);
        }
    }
    buf_fini(&command);
}

static void run_round(unsigned loss_percent)
{
    plan_round();
    apply_plan(loss_percent);
}

static void list_global_objects(struct test_store *store, struct buf *out)
{
    struct reg_iter objects;
    struct reg_acl object;
    reg_read_begin(store->rd);
    for (int kind = REG_ACL_TOKEN; kind <= REG_ACL_ROLE; kind++) {
        for (reg_acls(store->rd, &objects, (enum reg_acl_kind)kind);
             reg_acls_next(&objects, &object);) {
            object.create_index = object.modify_index = 0;
            if (!object.local && object.expires_ns != NOW_NS) {
                reg_acl_encode(out, &object);
            }
        }
        reg_iter_end(&objects);
    }
    reg_read_end(store->rd);
}

/* Runs rounds until one is complete, and compares the stores. Returns the number of rounds. */
static unsigned converge(void)
{
    struct buf expected = BUF_INIT;
    struct buf actual = BUF_INIT;
    unsigned rounds = 0;
    transferred_bytes = 0;
    do {
        assert_true(rounds++ < ROUNDS_MAX);
        run_round(0);
    } while (!plan.is_complete);
    list_global_objects(&primary, &expected);
    list_global_objects(&secondary, &actual);
    assert_true(slice_eq(buf_slice(&expected), buf_slice(&actual)));
    buf_fini(&expected);
    buf_fini(&actual);
    return rounds;
}

static void change_randomly(struct test_store *store)
{
    static const enum reg_acl_verb verbs[] = {REG_ACL_CREATE, REG_ACL_UPDATE, REG_ACL_DELETE};
    const struct reg_acl object = {
        .kind = (uint8_t)(REG_ACL_TOKEN + rng_below(&rng, 3)),
        .description = rng_below(&rng, 2) == 0 ? SLICE_LIT("a") : SLICE_LIT("b")};
    struct reg_acl token = object;
    token.local = rng_below(&rng, 4) == 0;
    token.expires_ns = rng_below(&rng, 4) == 0 ? NOW_NS + (int64_t)rng_below(&rng, 2) : 0;
    change(store, verbs[rng_below(&rng, 3)], object.kind == REG_ACL_TOKEN ? token : object,
           (unsigned)rng_below(&rng, 6), (unsigned)rng_below(&rng, 6));
}

static void test_the_secondary_converges_after_any_history(void **state)
{
    (void)state;
    for (unsigned step = 0; step < 1500; step++) {
        const uint64_t choice = rng_below(&rng, 100);
        if (choice < 75) {
            change_randomly(choice < 65 ? &primary : &secondary);
        } else if (choice < 90) {
            run_round(30);
        } else if (choice < 93) {
            plan.since = ACL_SINCE_UNKNOWN; /* another leader */
        } else {
            (void)converge();
        }
    }
}

static void test_only_differences_are_transferred(void **state)
{
    enum { TOKENS = 5000 };
    static const char padding[200] = "description";
    const struct reg_acl token = {.kind = REG_ACL_TOKEN,
                                  .description = slice_of(padding, sizeof padding)};
    (void)state;
    for (unsigned i = 0; i < TOKENS; i++) {
        change(&primary, REG_ACL_CREATE, token, i, i);
    }
    assert_true(converge() > 2);
    assert_in_range(transferred_bytes, TOKENS * sizeof padding, 4 * sizeof padding * TOKENS);
    assert_int_equal(converge(), 1);
    assert_in_range(transferred_bytes, 1, 2500);

    change(&primary, REG_ACL_DELETE, token, 1, 0);
    change(&primary, REG_ACL_CREATE, token, TOKENS, TOKENS);
    assert_int_equal(converge(), 1);
    assert_in_range(transferred_bytes, 1, 4500);
    change(&primary, REG_ACL_CREATE, token, 1, 1);
    plan.since = ACL_SINCE_UNKNOWN;
    assert_int_equal(converge(), 2);
    assert_in_range(transferred_bytes, 1, 7000);

    for (unsigned i = 0; i < 1500; i++) {
        change(&primary, REG_ACL_DELETE, token, i, 0);
    }
    assert_true(converge() > 1);
}

static size_t count_objects(struct test_store *store, enum reg_acl_kind kind)
{
    struct reg_iter objects;
    struct reg_acl object;
    size_t count = 0;
    reg_read_begin(store->rd);
    for (reg_acls(store->rd, &objects, kind); reg_acls_next(&objects, &object);) {
        count++;
    }
    reg_iter_end(&objects);
    reg_read_end(store->rd);
    return count;
}

static void test_a_round_in_flight_does_not_restore_a_deleted_object(void **state)
{
    (void)state;
    (void)converge();
    for (int kind = REG_ACL_TOKEN; kind <= REG_ACL_ROLE; kind++) {
        const struct reg_acl object = {.kind = (uint8_t)kind};
        const struct reg_acl copy = {.kind = (uint8_t)kind, .local = true};
        change(&primary, REG_ACL_CREATE, object, 1, 1);
        (void)converge();
        /* The round has an update, an object that the secondary lacks, and one that stays. */
        change(&primary, REG_ACL_UPDATE,
               (struct reg_acl){.kind = object.kind, .description = SLICE_LIT("new")}, 1, 1);
        change(&primary, REG_ACL_CREATE, object, 2, 2);
        change(&primary, REG_ACL_CREATE, object, 3, 3);
        plan_round();
        for (unsigned number = 1; number <= 2; number++) {
            change(&primary, REG_ACL_DELETE, object, number, 0);
            change(&secondary, REG_ACL_DELETE, copy, number, 0);
        }
        apply_plan(0);
        assert_int_equal(count_objects(&secondary, (enum reg_acl_kind)kind), 1);

        /* A later round restores an object that the primary has again. */
        change(&secondary, REG_ACL_DELETE, copy, 2, 0);
        change(&primary, REG_ACL_CREATE, object, 2, 2);
        (void)converge();
    }
}

static void test_an_auth_method_keeps_the_global_tokens_of_other_methods(void **state)
{
    enum { TOKENS = 100 };
    const struct reg_acl method = {.kind = REG_ACL_METHOD, .id = SLICE_LIT("login")};
    const struct reg_acl other = {.kind = REG_ACL_METHOD, .id = SLICE_LIT("other")};
    struct buf command = BUF_INIT;
    (void)state;
    secondary.reg->gc->inline_max_us = secondary.reg->gc->inline_rows_min = 0;
    secondary.reg->gc->step_us = 1;
    apply(&secondary, REG_ACL_CREATE, method);
    for (unsigned i = 0; i < 2 * TOKENS; i++) {
        const struct reg_acl token = {
            .kind = REG_ACL_TOKEN, .method = method.id, .local = i < TOKENS};
        change(&secondary, REG_ACL_CREATE, token, i, i);
    }
    /* The second deletion is that of a promoted secondary, in which the tokens have no method. */
    const struct reg_acl deletions[] = {{.kind = REG_ACL_METHOD, .id = method.id, .local = true},
                                        other};
    apply(&secondary, REG_ACL_CREATE, other);
    for (size_t i = 0; i < sizeof deletions / sizeof deletions[0]; i++) {
        apply(&secondary, REG_ACL_DELETE, deletions[i]);
        assert_true(state_lags(&secondary.reg->state));
        assert_int_equal(count_objects(&secondary, REG_ACL_TOKEN), TOKENS);
        for (unsigned steps = 0; reg_gc_due(secondary.reg, &command); steps++) {
            assert_true(steps < ROUNDS_MAX);
            (void)test_store_apply(&secondary, &command, 0);
        }
        assert_int_equal(count_objects(&secondary, REG_ACL_TOKEN), TOKENS);
    }
    buf_fini(&command);
}

static int setup(void **state)
{
    static const char salt[REG_ACL_SALT];
    const char *seed = getenv("SEED");
    (void)state;
    rng_seed(&rng, seed != NULL ? strtoull(seed, NULL, 10) : 1);
    test_store_open(&primary);
    test_store_open(&secondary);
    plan.since = ACL_SINCE_UNKNOWN;
    apply(&primary, REG_ACL_INIT,
          (struct reg_acl){.kind = REG_ACL_SYSTEM,
                           .id = SLICE_LIT("system"),
                           .secret = slice_of(salt, sizeof salt)});
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    acl_diff_plan_fini(&plan);
    test_store_close(&primary);
    test_store_close(&secondary);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_the_secondary_converges_after_any_history, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_only_differences_are_transferred, setup, teardown),
        cmocka_unit_test_setup_teardown(test_a_round_in_flight_does_not_restore_a_deleted_object,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(
            test_an_auth_method_keeps_the_global_tokens_of_other_methods, setup, teardown),
    };
    log_set_level(LOG_LEVEL_ERROR);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
