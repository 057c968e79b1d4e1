/* The groups of the last resort, and the expiry of stored failures. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "registry/gc/budget.h"
#include "registry/query/members.h"
#include "registry/selection/last_resort.h"
#include "registry/selection/last_resort_expiry.h"
#include "tests/support/store.h"

#define OK "HTTP GET http://web/: 200 OK Output: "
#define ERROR "HTTP GET http://web/: 503 Service Unavailable Output: connect: connection refused"
#define NOT_FOUND "HTTP GET http://web/: 404 Not Found Output: i/o timeout"
#define TIMEOUT "Get \"http://web/\": context deadline exceeded"
#define REFUSED "Get \"http://web/\": dial tcp 10.0.0.1:80: connect: connection refused"

enum { MINUTE_MS = 60 * 1000, RESULTS_MAX = 4 };

static struct test_store store;
static int64_t now_ms;

static int setup(void **unused)
{
    (void)unused;
    now_ms = 1800000000000;
    store = (struct test_store){.told_ns = 0}; /* the previous test has advanced it */
    test_store_open(&store);
    struct buf first = BUF_INIT; /* the log clock starts at the date of the first entry */
    gc_command_noop(&first);
    (void)test_store_apply(&store, &first, now_ms * 1000000);
    buf_fini(&first);
    (void)test_node(&store, "n", "10.0.0.1");
    (void)test_service(&store, "n", "a", "web", "10.1.0.1", 80, NULL, NULL);
    (void)test_service(&store, "n", "b", "web", "10.1.0.2", 80, NULL, NULL);
    return 0;
}

static int teardown(void **unused)
{
    (void)unused;
    test_store_close(&store);
    return 0;
}

/* The check has the ID of its instance. Without an instance, it is the node's check @type. */
static void report(const char *instance, const char *type, const char *status, const char *output)
{
    struct buf command = BUF_INIT;
    const struct reg_check check = {.check_id = slice_str(*instance ? instance : type),
                                    .name = SLICE_LIT("check"),
                                    .service_id = slice_str(instance),
                                    .type = slice_str(type),
                                    .status = slice_str(status),
                                    .output = slice_str(output)};
    const struct reg_register registration = {
        .node = {.name = SLICE_LIT("n")}, .checks = &check, .n_checks = 1};
    reg_command_register(&command, &registration);
    assert_int_equal(test_store_apply(&store, &command, now_ms * 1000000).status, 0);
    buf_fini(&command);
}

static void fail_after_passing(const char *instance, const char *output)
{
    report(instance, "http", "passing", OK);
    report(instance, "http", "critical", output);
}

static enum health_group group_of(const char *id)
{
    struct candidate_reader reader = {.rd = store.rd};
    struct candidate candidate;
    struct reg_service instance;
    reg_read_begin(store.rd);
    assert_true(reg_service_find(store.rd, SLICE_LIT("n"), slice_str(id), &instance));
    (void)candidate_read(&reader, &instance, true, &candidate);
    reg_read_end(store.rd);
    return candidate.group;
}

static enum health_group group_in_use(void)
{
    struct last_resort last_resort;
    reg_read_begin(store.rd);
    last_resort_for_gateways(store.rd, SLICE_LIT("web"), &last_resort);
    reg_read_end(store.rd);
    return last_resort.group;
}

/* Lets the log clock advance by @minutes, and then does the leader's work. */
static void wait_minutes(int minutes)
{
    struct buf command = BUF_INIT;
    for (int i = 0; i < 2 * minutes; i++) {
        now_ms += MINUTE_MS / 2;
        gc_command_noop(&command);
        (void)test_store_apply(&store, &command, now_ms * 1000000);
    }
    reg_read_begin(store.rd);
    const bool is_due = last_resort_expiry_command(store.rd, UINT64_MAX, now_ms, &command);
    reg_read_end(store.rd);
    if (is_due) {
        assert_true(test_store_apply(&store, &command, now_ms * 1000000).changed);
    }
    buf_fini(&command);
}

static void the_worst_failure_since_the_last_success_decides(void **unused)
{
    (void)unused;
    static const struct {
        const char *type;
        const char *results[RESULTS_MAX][2];
        enum health_group group;
    } cases[] = {
        {"http", {{"critical", ""}, {"critical", ERROR}}, HEALTH_UNUSABLE},
        {"http", {{"passing", OK}, {"critical", ERROR}}, HEALTH_RESPONDING},
        {"http", {{"passing", OK}, {"critical", NOT_FOUND}}, HEALTH_UNUSABLE},
        {"http", {{"passing", OK}, {"critical", TIMEOUT}, {"critical", ERROR}}, HEALTH_SILENT},
        {"http", {{"passing", OK}, {"critical", REFUSED}, {"critical", ERROR}}, HEALTH_UNUSABLE},
        {"http", {{"passing", OK}, {"critical", ERROR}, {"critical", REFUSED}}, HEALTH_UNUSABLE},
        {"http", {{"critical", REFUSED}, {"passing", OK}, {"critical", ERROR}}, HEALTH_RESPONDING},
        {"http", {{"passing", OK}, {"warning", ERROR}}, HEALTH_WARNING},
        {"http", {{"passing", OK}, {"warning", REFUSED}}, HEALTH_UNUSABLE},
        {"http", {{"passing", OK}, {"warning", REFUSED}, {"critical", ERROR}}, HEALTH_UNUSABLE},
        {"grpc",
         {{"passing", ""}, {"critical", "gRPC web:80 serving status: NOT_SERVING"}},
         HEALTH_RESPONDING},
        {"grpc",
         {{"passing", ""}, {"critical", "gRPC web:80 serving status: SERVICE_UNKNOWN"}},
         HEALTH_UNUSABLE},
        {"ttl", {{"passing", ""}, {"critical", "TTL expired"}}, HEALTH_SILENT},
        {"ttl", {{"passing", ""}, {"critical", ERROR}}, HEALTH_UNUSABLE},
        {"ttl", {{"passing", ""}, {"critical", ""}, {"critical", "TTL expired"}}, HEALTH_UNUSABLE},
        {"script", {{"passing", ""}, {"critical", ERROR}}, HEALTH_UNUSABLE},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        for (size_t j = 0; j < RESULTS_MAX && cases[i].results[j][0] != NULL; j++) {
            report("a", cases[i].type, cases[i].results[j][0], cases[i].results[j][1]);
        }
        if (group_of("a") != cases[i].group) {
            fail_msg("case %zu has the group %d", i, (int)group_of("a"));
        }
        (void)test_deregister(&store, "n", NULL, "a");
    }
}

static void responding_instances_stay_while_none_passes(void **unused)
{
    (void)unused;
    fail_after_passing("a", ERROR);
    fail_after_passing("b", ERROR);
    wait_minutes(90);
    report("b", "http", "passing", OK); /* a short success does not expire the others */
    wait_minutes(1);
    report("b", "http", "critical", REFUSED);
    wait_minutes(10);
    assert_int_equal(group_of("a"), HEALTH_RESPONDING);
    assert_int_equal(group_in_use(), HEALTH_RESPONDING);
}

static void a_former_primary_is_no_last_resort(void **unused)
{
    (void)unused;
    fail_after_passing("a", ERROR);
    report("b", "http", "passing", OK);
    wait_minutes(3);
    report("a", "http", "critical", ERROR " and another body");
    (void)test_deregister(&store, "n", "b", NULL);
    assert_int_equal(group_in_use(), HEALTH_PASSING);
}

static void silence_needs_two_instances_and_lasts_an_hour(void **unused)
{
    (void)unused;
    fail_after_passing("a", TIMEOUT);
    fail_after_passing("b", REFUSED);
    assert_int_equal(group_in_use(), HEALTH_PASSING);
    fail_after_passing("b", TIMEOUT);
    wait_minutes(50);
    assert_int_equal(group_in_use(), HEALTH_SILENT);
    wait_minutes(10);
    assert_int_equal(group_in_use(), HEALTH_PASSING);
}

static void a_timeout_late_in_an_outage_starts_the_hour(void **unused)
{
    (void)unused;
    fail_after_passing("a", ERROR);
    fail_after_passing("b", ERROR);
    wait_minutes(70);
    report("a", "http", "critical", TIMEOUT);
    wait_minutes(1);
    report("a", "http", "critical", ERROR);
    wait_minutes(70);
    assert_int_equal(group_of("a"), HEALTH_SILENT);
}

static void a_lost_node_is_silent_until_its_address_is_reused(void **unused)
{
    (void)unused;
    report("", REG_SERF_HEALTH, "passing", "");
    report("", REG_SERF_HEALTH, "critical", REG_SERF_FAILED_OUTPUT);
    wait_minutes(10);
    assert_int_equal(group_in_use(), HEALTH_SILENT);
    (void)test_node(&store, "newer", "10.0.0.1");
    wait_minutes(0);
    assert_int_equal(group_in_use(), HEALTH_PASSING);
}

static void a_returning_agent_is_silent_until_it_has_sent_its_results(void **unused)
{
    (void)unused;
    report("", REG_AGENT_SYNC, "critical", "");
    assert_int_equal(group_in_use(), HEALTH_SILENT);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(the_worst_failure_since_the_last_success_decides, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(responding_instances_stay_while_none_passes, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_former_primary_is_no_last_resort, setup, teardown),
        cmocka_unit_test_setup_teardown(silence_needs_two_instances_and_lasts_an_hour, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_lost_node_is_silent_until_its_address_is_reused, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_returning_agent_is_silent_until_it_has_sent_its_results,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(a_timeout_late_in_an_outage_starts_the_hour, setup,
                                        teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
