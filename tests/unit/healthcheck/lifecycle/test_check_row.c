/* The events that a changed row causes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "healthcheck/lifecycle/check_row.h"
#include "registry/cache/rebooted_check.h"
#include "registry/catalog/imported_check.h"
#include "registry/catalog/restore_pending.h"
#include "registry/catalog/restored_check.h"

/* Applies @row to @write, and returns the event for the status machine. */
static struct check_event event_of(struct check_row row, struct check_write *write)
{
    const struct check_write_event write_event = check_row_write_event(&row);
    struct check_event event;
    check_write_step(write, &write_event);
    assert_true(check_row_event(&row, write, &event));
    return event;
}

static void a_row_determines_the_event_and_the_basis(void **unused)
{
    (void)unused;
    static const struct {
        const char *status;
        const char *output;
        enum check_row_change change;
        unsigned modify_index;
        enum check_event_kind kind;
        enum check_basis basis;
    } rows[] = {
        {"critical", "", CHECK_ROW_ADDED, 5, CHECK_CREATED, CHECK_BASIS_INITIAL},
        {"passing", "", CHECK_ROW_ADDED, 5, CHECK_CREATED, CHECK_BASIS_RESULT},
        {"critical", "refused", CHECK_ROW_ADDED, 6, CHECK_MOVED, CHECK_BASIS_RESULT},
        {"critical", "", CHECK_ROW_AT_START, 6, CHECK_RESUMED, CHECK_BASIS_INITIAL},
        {"passing", "ok", CHECK_ROW_REDEFINED, 6, CHECK_REDEFINED, CHECK_BASIS_RESULT},
        {"critical", REG_PENDING_OUTPUT, CHECK_ROW_ADDED, 5, CHECK_CREATED, CHECK_BASIS_RESULT},
        {"critical", REG_RESTORED_OUTPUT, CHECK_ROW_ADDED, 5, CHECK_CREATED,
         CHECK_BASIS_PLACEHOLDER},
        {"critical", REG_IMPORTED_OUTPUT, CHECK_ROW_AT_START, 5, CHECK_RESUMED,
         CHECK_BASIS_PLACEHOLDER},
        {"critical", REG_REBOOTED_OUTPUT, CHECK_ROW_AT_START, 6, CHECK_RESUMED,
         CHECK_BASIS_PLACEHOLDER},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        const struct reg_check stored = {.status = slice_str(rows[i].status),
                                         .output = slice_str(rows[i].output),
                                         .create_index = 5,
                                         .modify_index = rows[i].modify_index};
        struct check_write write = {0};
        const struct check_event event =
            event_of((struct check_row){.stored = &stored, .change = rows[i].change}, &write);
        assert_int_equal(event.kind, rows[i].kind);
        assert_int_equal(event.start.basis, rows[i].basis);
        assert_int_equal(event.status, reg_status_of(stored.status));
    }
}

static void a_definition_has_the_limits_of_the_node(void **unused)
{
    (void)unused;
    struct reg_check stored = {
        .service_id = SLICE_LIT("web"),
        .probe = {
            .kind = REG_PROBE_HTTP, .interval_ns = -1, .ttl_ns = 2, .deregister_after_ns = 3}};
    const struct check_row row = {
        .stored = &stored, .interval_min_ns = 10, .deregister_min_ns = 20};
    struct check_write write = {0};
    assert_int_equal(event_of(row, &write).start.definition.period_ns, 10);
    assert_int_equal(event_of(row, &write).start.definition.deregister_after_ns, 20);
    stored.probe.kind = REG_PROBE_TTL;
    stored.service_id.len = 0;
    assert_int_equal(event_of(row, &write).start.definition.period_ns, 2);
    assert_int_equal(event_of(row, &write).start.definition.deregister_after_ns, 0);
}

static void only_an_own_enabled_check_adopts_a_foreign_status(void **unused)
{
    (void)unused;
    for (int i = 0; i < 4; i++) {
        const struct reg_check stored = {.status = SLICE_LIT("warning"),
                                         .origin = i == 1 ? REG_ORIGIN_CATALOG : REG_ORIGIN_AGENT};
        const struct check_row row = {.stored = &stored,
                                      .change = i == 2 ? CHECK_ROW_REDEFINED : CHECK_ROW_UPDATED,
                                      .is_disabled = i == 3};
        struct check_write write = {.has_result = true};
        const struct check_write_event write_event = check_row_write_event(&row);
        struct check_event event;
        check_write_step(&write, &write_event);
        assert_int_equal(check_row_event(&row, &write, &event), i == 0 || i == 2);
        assert_int_equal(event.status, i == 0 ? REG_WARNING : REG_PASSING);
    }
}

static void only_a_probe_of_another_endpoint_is_dropped_and_only_once(void **unused)
{
    (void)unused;
    static const struct {
        const char *target;
        int64_t timeout_ns;
        enum check_probe_fate fate;
        uint8_t kind;
    } rows[] = {
        {"http://a/health?2", 5, CHECK_PROBE_KEPT, REG_PROBE_HTTP},
        {"http://a/health", 6, CHECK_PROBE_KEPT, REG_PROBE_HTTP},
        {"http://a/health", 4, CHECK_PROBE_DROPPED, REG_PROBE_HTTP},
        {"http://b/health", 5, CHECK_PROBE_DROPPED, REG_PROBE_HTTP},
        {"", 0, CHECK_PROBE_RESET, REG_PROBE_TTL},
    };
    const struct reg_probe before = {
        .kind = REG_PROBE_HTTP, .target = SLICE_LIT("http://a/health?1"), .timeout_ns = 5};
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        const enum check_probe_fate fate = rows[i].fate;
        const struct reg_probe after = {.kind = rows[i].kind,
                                        .target = slice_str(rows[i].target),
                                        .timeout_ns = rows[i].timeout_ns};
        struct check_state state = {.phase = CHECK_WAITING, .status = REG_PASSING};
        assert_int_equal(check_row_probe_fate(&state, &before, &after, false),
                         fate == CHECK_PROBE_DROPPED ? CHECK_PROBE_RESET : fate);
        assert_int_equal(check_row_probe_fate(&state, &before, &after, true), fate);
        state.phase = CHECK_PROBING;
        assert_int_equal(check_row_probe_fate(&state, &before, &after, false), fate);
        state.probe.was_dropped = true;
        assert_int_equal(check_row_probe_fate(&state, &before, &after, false),
                         fate == CHECK_PROBE_DROPPED ? CHECK_PROBE_KEPT : fate);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_row_determines_the_event_and_the_basis),
        cmocka_unit_test(a_definition_has_the_limits_of_the_node),
        cmocka_unit_test(only_a_probe_of_another_endpoint_is_dropped_and_only_once),
        cmocka_unit_test(only_an_own_enabled_check_adopts_a_foreign_status),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
