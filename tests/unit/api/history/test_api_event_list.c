/* Merging and formatting of events. Each test adds its events newest first. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include <jansson.h>

#include "api/history/author_name.h"
#include "api/history/event_list.h"
#include "api/history/event_of.h"
#include "api/history/revision.h"
#include "base/hash.h"

enum { SECOND_MS = 1000, MINUTE_MS = 60 * SECOND_MS, LIMIT = 40, LATEST = 1000 };

/* The change with index N happens at N seconds. */
static struct event health(uint64_t index, const char *id, enum reg_state to, const char *reason)
{
    struct event e = event_at(EVENT_HEALTH, index, (int64_t)index * SECOND_MS);
    e.service = SLICE_LIT("web");
    e.instance = slice_str(id);
    e.node = SLICE_LIT("n1");
    e.subject = hash64(0, e.instance);
    e.from = to == REG_IS_PASSING ? REG_IS_CRITICAL : REG_IS_PASSING;
    e.to = to;
    e.reason = slice_str(reason);
    return e;
}

static struct event node_health(uint64_t index, enum reg_state from, enum reg_state to)
{
    struct event e = health(index, "", to, "");
    e.service.len = 0;
    e.from = from;
    return e;
}

static struct event move(uint64_t index, const char *service, const char *id, const char *to)
{
    struct event e = health(index, id, REG_IS_PASSING, "");
    e.type = EVENT_MOVED;
    e.service = slice_str(service);
    e.previous_node = e.node;
    e.node = slice_str(to);
    return e;
}

static struct event key(uint64_t index, enum event_action action, const char *name)
{
    struct event e = event_at(EVENT_KEY, index, (int64_t)index * SECOND_MS);
    e.key = slice_str(name);
    e.keys = 1;
    e.subject = hash64(0, e.key);
    e.action = action;
    return e;
}

/* Compares the merged list with @expected, which has "Summary: Why" of each entry on a line. */
static void expect_list(const struct event *events, size_t n, bool lists_keys, const char *expected)
{
    struct event_list *list = event_list_new(LIMIT, lists_keys);
    struct buf json = BUF_INIT;
    struct buf text = BUF_INIT;
    for (size_t i = 0; i < n; i++) {
        event_list_add(list, &events[i]);
    }
    event_list_write(list, &json);
    json_t *root = json_loadb(json.p, json.len, 0, NULL);
    assert_non_null(root);
    for (size_t i = 0; i < json_array_size(root); i++) {
        const json_t *e = json_array_get(root, i);
        const char *why = json_string_value(json_object_get(e, "Why"));
        buf_printf(&text, "%s%s%s\n", json_string_value(json_object_get(e, "Summary")),
                   why != NULL ? ": " : "", why != NULL ? why : "");
    }
    buf_add_char(&text, '\0');
    assert_string_equal(text.p, expected);
    json_decref(root);
    buf_fini(&text);
    buf_fini(&json);
    event_list_free(list);
}

#define EXPECT(events, lists_keys, expected) \
    expect_list(events, sizeof(events) / sizeof((events)[0]), lists_keys, expected)

static void equal_failures_are_merged(void **state)
{
    (void)state;
    const struct event events[] = {
        health(999, "a", REG_IS_CRITICAL, "10.0.0.1 refused"),
        health(998, "b", REG_IS_CRITICAL, "disk full"),
        health(997, "c", REG_IS_CRITICAL, "10.0.0.33 refused"),
        health(996, "d", REG_IS_CRITICAL, "10.0.0.4 refused"),
        health(995, "e", REG_IS_CRITICAL, "10.0.0.5 refused"),
        health(100, "f", REG_IS_CRITICAL, "10.0.0.6 refused"),
    };
    EXPECT(events, false,
           "4 instances of web passing -> critical (a, c, d, ...): 10.0.0.1 refused\n"
           "web (b) passing -> critical: disk full\n"
           "web (f) passing -> critical: 10.0.0.6 refused\n");
}

static struct event registration(uint64_t index, const char *id, enum event_type type)
{
    const bool is_added = type == EVENT_REGISTERED;
    struct event e =
        health(index, id, is_added ? REG_IS_PASSING : REG_IS_AWAY, is_added ? "registered" : "");
    e.type = type;
    e.from = is_added ? REG_IS_AWAY : REG_IS_PASSING;
    return e;
}

static void rolling_restart_has_a_group_for_each_batch(void **state)
{
    (void)state;
    const struct event events[] = {
        registration(8, "h", EVENT_REGISTERED),   registration(7, "g", EVENT_REGISTERED),
        registration(6, "d", EVENT_DEREGISTERED), registration(5, "c", EVENT_DEREGISTERED),
        registration(4, "f", EVENT_REGISTERED),   registration(3, "e", EVENT_REGISTERED),
        registration(2, "b", EVENT_DEREGISTERED), registration(1, "a", EVENT_DEREGISTERED),
    };
    EXPECT(events, false,
           "2 instances of web (h, g): registered\n"
           "2 instances of web passing -> deregistered (d, c)\n"
           "2 instances of web (f, e): registered\n"
           "2 instances of web passing -> deregistered (b, a)\n");
}

static void changes_of_one_subject_keep_their_order(void **state)
{
    (void)state;
    const struct event instances[] = {
        registration(3, "b", EVENT_REGISTERED),
        health(2, "a", REG_IS_WARNING, "slow"),
        registration(1, "a", EVENT_REGISTERED),
    };
    const struct event keys[] = {
        key(6, EVENT_CREATED, "app/c"), key(5, EVENT_DELETED, "app/b"),
        key(4, EVENT_CREATED, "app/b"), key(3, EVENT_DELETED, "app/x"),
        key(3, EVENT_DELETED, "app/a"), key(2, EVENT_CREATED, "app/a"),
    };
    EXPECT(instances, false,
           "web (b): registered\nweb (a) passing -> warning: slow\nweb (a): registered\n");
    EXPECT(keys, false,
           "created app/c\ndeleted app/b\ncreated app/b\ndeleted 2 keys below app/\n"
           "created app/a\n");
}

static void mass_failure_is_one_event_among_other_changes(void **state)
{
    (void)state;
    struct event events[600];
    for (unsigned i = 0; i < 600; i++) {
        events[i] = health(LATEST - i, "a", i % 2 == 0 ? REG_IS_CRITICAL : REG_IS_PASSING, "");
        events[i].service = slice_str(i % 2 == 0 ? "web" : "db");
        events[i].subject = hash64_mix(i);
    }
    EXPECT(events, false,
           "300 instances of web passing -> critical (a, a, a, ...)\n"
           "300 instances of db critical -> passing (a, a, a, ...)\n");
}

static void flapping_continues_across_a_move(void **state)
{
    (void)state;
    struct event events[] = {
        health(9, "a", REG_IS_CRITICAL, "refused"), health(8, "a", REG_IS_PASSING, ""),
        health(7, "a", REG_IS_CRITICAL, "refused"), move(6, "web", "a", "n2"),
        health(5, "a", REG_IS_PASSING, ""),         health(4, "a", REG_IS_CRITICAL, "refused"),
    };
    events[0].node = events[1].node = events[2].node = SLICE_LIT("n2");
    EXPECT(events, false,
           "web (a) passing -> critical: refused\n"
           "web (a) failed 2 times within 4s: refused\n"
           "web (a): owning server changed from n1 to n2\n");
}

static void moves_are_part_of_the_server_failure_in_either_order(void **state)
{
    (void)state;
    const struct event events[] = {
        node_health(9, REG_IS_PASSING, REG_IS_AWAY),
        move(8, "web", "a", "n2"),
        node_health(7, REG_IS_AWAY, REG_IS_PASSING),
        move(6, "web", "a", "n2"),
        move(6, "db", "b", "n3"),
        node_health(5, REG_IS_PASSING, REG_IS_AWAY),
    };
    EXPECT(events, false,
           "node n1 passing -> unreachable, 1 instance moved\n"
           "node n1 unreachable -> passing\n"
           "node n1 passing -> unreachable, 2 instances moved\n");
}

static void moves_without_a_failure_are_one_event(void **state)
{
    (void)state;
    const struct event one_service[] = {move(6, "web", "a", "n2"), move(6, "web", "b", "n3")};
    const struct event two_services[] = {move(6, "web", "a", "n2"), move(6, "db", "b", "n3")};
    EXPECT(one_service, false, "2 instances of web (a, b): owning server changed from n1\n");
    EXPECT(two_services, false, "node n1: 2 instances moved to other servers\n");
}

static void keys_are_merged_by_command_and_folder(void **state)
{
    (void)state;
    const struct event events[] = {
        key(9, EVENT_DELETED, "app/x/z"), key(8, EVENT_DELETED, "app/x/z"),
        key(7, EVENT_DELETED, "app/x/z"), key(7, EVENT_DELETED, "app/y"),
        key(6, EVENT_CREATED, "app/b"),   key(5, EVENT_CREATED, "app/a"),
        key(4, EVENT_CREATED, "other"),   key(3, EVENT_CREATED, "b"),
        key(3, EVENT_CREATED, "a"),
    };
    EXPECT(events, false,
           "deleted app/x/z (2 changes)\ndeleted 2 keys below app/\ncreated 2 keys below app/\n"
           "created other\ncreated 2 keys\n");
    EXPECT(events, true,
           "deleted app/x/z (2 changes)\ndeleted 2 keys below app/\ncreated app/b\ncreated app/a\n"
           "created other\ncreated b\ncreated a\n");
}

static void undo_is_not_merged_with_the_change(void **state)
{
    (void)state;
    struct event events[] = {key(2, EVENT_CHANGED, "a"), key(1, EVENT_CHANGED, "a")};
    events[0].is_undo = true;
    EXPECT(events, false, "changed a\nchanged a\n");
}

static void full_list_accepts_only_changes_that_it_can_merge(void **state)
{
    (void)state;
    struct event_list *list = event_list_new(1, false);
    const struct event e = health(LATEST, "a", REG_IS_CRITICAL, "");
    assert_true(event_list_accepts(list, 0));
    event_list_add(list, &e);
    assert_true(event_list_accepts(list, e.ms - MINUTE_MS));
    assert_false(event_list_accepts(list, 0));
    event_list_free(list);
}

static void full_list_stops_after_many_unrelated_events(void **state)
{
    (void)state;
    struct event_list *list = event_list_new(1, false);
    const struct event unrelated = key(1, EVENT_CHANGED, "a");
    const struct event listed = health(LATEST, "a", REG_IS_CRITICAL, "");
    unsigned added = 0;
    event_list_add(list, &listed);
    for (; added < 1000 && event_list_accepts(list, listed.ms); added++) {
        event_list_add(list, &unrelated);
    }
    assert_in_range(added, 100, 500);
    event_list_free(list);
}

static void cluster_events_are_described(void **state)
{
    (void)state;
    struct buf names = BUF_INIT;
    struct reg_list_builder missing;
    reg_list_begin(&missing, &names);
    reg_list_add(&missing, SLICE_LIT("n2"));
    reg_list_add(&missing, SLICE_LIT("n3"));
    struct reg_cluster_event c = {.kind = REG_EVENT_QUORUM,
                                  .ms = MINUTE_MS,
                                  .election = {.finding = REG_QUORUM_LOST,
                                               .duration_ms = 12345,
                                               .age_ms = 500,
                                               .leader = SLICE_LIT("n1"),
                                               .previous = SLICE_LIT("n2"),
                                               .missing = reg_list_end(&missing)}};
    struct event events[2];
    events[1] = event_of_cluster(&c);
    c.kind = REG_EVENT_LEADER;
    events[0] = event_of_cluster(&c);
    assert_int_equal(events[1].start_ms, MINUTE_MS - 12845);
    EXPECT(events, false,
           "n1 elected leader: previous leader: n2\nquorum lost for 12s: unreachable: n2, n3\n");
    buf_fini(&names);
}

static void revision_names_the_most_significant_difference(void **state)
{
    (void)state;
    const struct reg_service before = {.address = SLICE_LIT("10.0.0.1"), .port = 80};
    const struct {
        struct reg_service after;
        const char *text;
    } cases[] = {
        {before, ""},
        {{.address = before.address, .port = 81}, "port changed from 80 to 81"},
        {{.port = 81}, "address changed from 10.0.0.1 to (none)"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct buf text = BUF_INIT;
        revision_describe(&text, &before, &cases[i].after);
        buf_add_char(&text, '\0');
        assert_string_equal(text.p, cases[i].text);
        buf_fini(&text);
    }
}

static void authors_match_by_whole_words(void **state)
{
    (void)state;
    assert_true(author_matches(SLICE_LIT("Alice's laptop"), SLICE_LIT("alice")));
    assert_true(author_matches(SLICE_LIT(""), SLICE_LIT("")));
    assert_false(author_matches(SLICE_LIT("10.0.0.12"), SLICE_LIT("10.0.0.1")));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(equal_failures_are_merged),
        cmocka_unit_test(rolling_restart_has_a_group_for_each_batch),
        cmocka_unit_test(changes_of_one_subject_keep_their_order),
        cmocka_unit_test(mass_failure_is_one_event_among_other_changes),
        cmocka_unit_test(flapping_continues_across_a_move),
        cmocka_unit_test(moves_are_part_of_the_server_failure_in_either_order),
        cmocka_unit_test(moves_without_a_failure_are_one_event),
        cmocka_unit_test(keys_are_merged_by_command_and_folder),
        cmocka_unit_test(undo_is_not_merged_with_the_change),
        cmocka_unit_test(full_list_accepts_only_changes_that_it_can_merge),
        cmocka_unit_test(full_list_stops_after_many_unrelated_events),
        cmocka_unit_test(cluster_events_are_described),
        cmocka_unit_test(revision_names_the_most_significant_difference),
        cmocka_unit_test(authors_match_by_whole_words),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
