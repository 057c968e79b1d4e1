/* cluster/federation/directory.h: how servers are added, removed, chosen and ordered. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "cluster/federation/directory.h"

enum { NS_PER_MS = 1000000 };

static struct directory directory;

/* The cluster ID is derived from the last letter of @datacenter. */
static struct wan_hello hello_of(const char *datacenter, const char *name)
{
    struct wan_hello hello = {.server = {.host = "192.0.2.1", .port = 8300}};
    (void)snprintf(hello.server.datacenter, sizeof hello.server.datacenter, "%s", datacenter);
    (void)snprintf(hello.server.name, sizeof hello.server.name, "%s", name);
    hello.cluster[0] = (uint8_t)datacenter[strlen(datacenter) - 1];
    return hello;
}

static struct wan_member *admit(const char *datacenter, const char *name)
{
    const struct wan_hello hello = hello_of(datacenter, name);
    struct wan_member *member = directory_admit(&directory, &hello, NULL);
    if (member != NULL) {
        member->evidence = WAN_CONFIRMED;
    }
    return member;
}

static struct wan_member *connect_to(const char *datacenter, const char *name, uint64_t rtt_ms)
{
    struct wan_member *member = admit(datacenter, name);
    assert_non_null(member);
    directory_hear(&directory, member, &(struct wan_status){.has_leader = true},
                   rtt_ms * NS_PER_MS);
    return member;
}

static void assert_order(const char *expected)
{
    struct reg_datacenter datacenters[REG_DATACENTERS_MAX];
    struct buf names = BUF_INIT;
    const unsigned count = directory_datacenters(&directory, datacenters);
    for (unsigned i = 0; i < count; i++) {
        buf_printf(&names, "%s%s", i > 0 ? " " : "", datacenters[i].name);
    }
    buf_add_char(&names, '\0');
    assert_string_equal(names.p, expected);
    buf_fini(&names);
}

static void test_datacenters_are_ordered_by_their_median_distance(void **state)
{
    (void)state;
    (void)admit("new", "n");
    (void)connect_to("dc1", "peer", 0);
    (void)connect_to("far", "f", 80);
    (void)connect_to("near", "a", 20);
    (void)connect_to("near", "b", 21);
    (void)connect_to("near", "slow", 900);
    (void)connect_to("equal", "e", 21);
    assert_order("equal near far new");
    (void)connect_to("equal", "e", 500); /* one slow heartbeat */
    directory_find(&directory, "far", "f")->alive = false;
    assert_order("equal near far new");
}

static void test_tunnels_stay_with_a_follower_until_it_fails_or_loses_its_leader(void **state)
{
    (void)state;
    struct wan_member *first = connect_to("dc2", "a", 1);
    directory_choose_targets(&directory);
    const uint64_t generation = first->generation;
    struct wan_member *second = connect_to("dc2", "b", 1);
    directory_choose_targets(&directory);
    assert_ptr_equal(directory_target(&directory, "dc2"), first);
    assert_int_equal(first->generation, generation);

    first->has_leader = false;
    directory_choose_targets(&directory);
    assert_ptr_equal(directory_target(&directory, "dc2"), second);
    assert_true(second->generation > generation);
    second->alive = false;
    directory_choose_targets(&directory);
    assert_ptr_equal(directory_target(&directory, "dc2"), first); /* it serves stale reads */
    first->alive = false;
    directory_choose_targets(&directory);
    assert_null(directory_target(&directory, "dc2"));
}

static void test_tunnels_move_to_a_reachable_leader(void **state)
{
    (void)state;
    const struct wan_status elected = {.has_leader = true, .is_leader = true};
    struct wan_member *first = connect_to("dc2", "a", 1);
    directory_choose_targets(&directory);
    struct wan_member *second = connect_to("dc2", "b", 1);
    directory_hear(&directory, second, &elected, 1);
    directory_choose_targets(&directory);
    assert_ptr_equal(directory_target(&directory, "dc2"), second);

    second->alive = false;
    directory_choose_targets(&directory);
    assert_ptr_equal(directory_target(&directory, "dc2"), first);

    /* The former leader returns before it has learned of the election. */
    directory_hear(&directory, first, &elected, 1);
    directory_hear(&directory, second, &elected, 1);
    directory_choose_targets(&directory);
    assert_ptr_equal(directory_target(&directory, "dc2"), first);
}

static void test_tunnels_lead_to_the_newest_data_only_without_a_leader(void **state)
{
    (void)state;
    static const struct {
        struct wan_status current, other;
        bool moves;
    } cases[] = {
        {{.stale_index = 5}, {.stale_index = 6}, true},
        {{.stale_index = 6}, {.stale_index = 5}, false},
        {{.stale_index = 6}, {.stale_index = 6}, false},
        {{.stale_index = 0}, {.stale_index = 1}, true},
        {{.stale_index = 6}, {.has_leader = true}, true},
        {{.has_leader = true}, {.has_leader = true, .stale_index = 6}, true},
        {{.has_leader = true, .stale_index = 5}, {.has_leader = true, .stale_index = 6}, false},
    };
    struct wan_member *current = connect_to("dc2", "a", 1);
    struct wan_member *other = connect_to("dc2", "b", 1);
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        other->alive = false;
        directory_choose_targets(&directory);
        directory_hear(&directory, current, &cases[i].current, 1);
        directory_hear(&directory, other, &cases[i].other, 1);
        directory_choose_targets(&directory);
        if (directory_target(&directory, "dc2") != (cases[i].moves ? other : current)) {
            fail_msg("case %zu has the wrong target", i);
        }
    }
}

static void test_a_heartbeat_has_its_index_after_empty_lists(void **state)
{
    (void)state;
    struct buf payload = BUF_INIT;
    struct wan_status status;
    wan_status_encode(&payload, &(struct wan_status){.stale_index = 7});
    assert_int_equal(wan_status_decode(buf_slice(&payload), &status), 0);
    assert_int_equal(status.stale_index, 7);
    assert_int_equal(status.removals.len + status.identities.len, 0);
    buf_fini(&payload);
}

static void test_a_hello_below_the_floor_is_refused(void **state)
{
    (void)state;
    struct buf payload = BUF_INIT;
    struct wan_hello hello = hello_of("dc2", "a");
    wan_hello_encode(&payload, &hello);
    assert_int_equal(wan_hello_decode(buf_slice(&payload), &hello), 0);
    buf_put_u8(&payload, FEATURE_FLOOR);
    assert_int_equal(wan_hello_decode(buf_slice(&payload), &hello), 0);
    payload.p[payload.len - 1]--;
    assert_int_equal(wan_hello_decode(buf_slice(&payload), &hello), E_OUTDATED);
    buf_fini(&payload);
}

static void test_only_a_cluster_with_a_leader_removes_its_failed_servers(void **state)
{
    (void)state;
    struct buf names = BUF_INIT;
    struct wan_member *reporter = connect_to("dc2", "reporter", 1);
    const struct wan_member *alive = connect_to("dc2", "alive", 1);
    const struct wan_member *failed = admit("dc2", "failed");
    const struct wan_member *foreign = admit("dc3", "failed");
    buf_put_bytes(&names, SLICE_LIT("reporter"));
    struct wan_status status = {.has_lists = true, .cluster_names = buf_slice(&names)};
    directory_hear(&directory, reporter, &status, 1);
    assert_false(failed->removed);
    status.has_leader = true;
    directory_hear(&directory, reporter, &status, 1);
    assert_true(failed->removed && !alive->removed && !foreign->removed);
    buf_fini(&names);
}

static void test_a_report_does_not_change_the_address_of_a_live_server(void **state)
{
    (void)state;
    struct buf servers = BUF_INIT;
    const struct wan_member *alive = connect_to("dc2", "alive", 1);
    const struct wan_member *failed = admit("dc2", "failed");
    struct wan_hello reports[] = {hello_of("dc2", "alive"), hello_of("dc2", "failed"),
                                  hello_of("dc1", "local"), hello_of("dc3", "new")};
    for (size_t i = 0; i < sizeof reports / sizeof reports[0]; i++) {
        reports[i].server.port = 9000;
        wan_server_encode(&servers, &reports[i].server);
    }
    directory_learn(&directory, buf_slice(&servers));
    assert_string_equal(alive->address, "192.0.2.1:8300");
    assert_string_equal(failed->address, "192.0.2.1:9000");
    assert_null(directory_find(&directory, "dc1", "local"));
    assert_non_null(directory_find(&directory, "dc3", "new"));
    buf_fini(&servers);
}

static void restart(void)
{
    struct buf stored = BUF_INIT;
    directory_encode(&directory, &stored);
    directory_fini(&directory);
    directory = (struct directory){.self = hello_of("dc1", "self")};
    directory_decode(&directory, buf_slice(&stored));
    buf_fini(&stored);
}

static void test_a_failed_cluster_keeps_its_name_unless_it_is_rebuilt_in_place(void **state)
{
    (void)state;
    struct wan_hello others[] = {hello_of("dc2", "new"), hello_of("dc2", "a"),
                                 hello_of("dc2", "a")};
    for (size_t i = 0; i < sizeof others / sizeof others[0]; i++) {
        others[i].cluster[1] = 1;
    }
    others[1].server.port = 9000;
    (void)admit("dc2", "a");
    (void)connect_to("dc2", "b", 1);
    assert_null(directory_admit(&directory, &others[2], NULL));
    restart();
    assert_null(directory_admit(&directory, &others[0], NULL));
    assert_null(directory_admit(&directory, &others[1], NULL));
    assert_non_null(directory_admit(&directory, &others[2], NULL));
    assert_non_null(directory_admit(&directory, &others[0], NULL));
}

/* Returns a server of a second cluster named dc2. */
static struct wan_hello duplicate_of(const char *name)
{
    struct wan_hello hello = hello_of("dc2", name);
    hello.cluster[1] = 1;
    hello.server.port = 9000;
    return hello;
}

static void hear_identity(struct wan_member *reporter, struct wan_hello identity, bool is_alive)
{
    struct buf identities = BUF_INIT;
    struct buf servers = BUF_INIT;
    wan_hello_encode(&identities, &identity);
    if (is_alive) {
        wan_server_encode(&servers, &identity.server);
    }
    directory_hear(&directory, reporter,
                   &(struct wan_status){.has_lists = true,
                                        .servers = buf_slice(&servers),
                                        .identities = buf_slice(&identities)},
                   1);
    directory_sweep(&directory);
    buf_fini(&identities);
    buf_fini(&servers);
}

static void test_a_report_does_not_pass_a_name_to_another_cluster(void **state)
{
    (void)state;
    const struct wan_hello duplicate = duplicate_of("a");
    directory.primary_datacenter = "dc2";
    const struct wan_member *real = admit("dc2", "a");
    struct wan_member *peer = admit("dc1", "peer");
    hear_identity(admit("dc3", "c"), duplicate, true);
    assert_null(directory_find_dissenter(&directory, real));
    hear_identity(peer, duplicate, true);
    assert_null(directory_admit(&directory, &duplicate, NULL));
    assert_ptr_equal(directory_find_dissenter(&directory, real), peer);
    hear_identity(peer, hello_of("dc2", "a"), false);
    assert_null(directory_find_dissenter(&directory, real));
}

static void test_a_claim_waits_for_reports_and_the_own_cluster_takes_precedence(void **state)
{
    (void)state;
    const struct wan_hello duplicate = duplicate_of("other");
    struct wan_member *peer = admit("dc1", "peer");
    struct wan_member *third = admit("dc3", "c");
    directory_hear(&directory, directory_admit(&directory, &duplicate, NULL),
                   &(struct wan_status){.has_leader = true}, 1);
    hear_identity(third, duplicate, true);
    directory_confirm(&directory);
    directory_choose_targets(&directory);
    assert_null(directory_target(&directory, "dc2"));

    hear_identity(peer, hello_of("dc2", "a"), false);
    assert_null(directory_find(&directory, "dc2", "other"));
    restart();
    assert_null(directory_admit(&directory, &duplicate, NULL));
    assert_int_equal(directory_forget(&directory, SLICE_LIT("a.dc2")), 0);
    hear_identity(admit("dc1", "peer"), hello_of("dc2", "a"), false); /* an outdated report */
    assert_non_null(directory_admit(&directory, &duplicate, NULL));
}

static void hear_removal(const char *name, uint64_t at_ms)
{
    const struct wan_hello removed = hello_of("dc2", name);
    struct buf list = BUF_INIT;
    buf_put_u64(&list, wan_server_key(&removed.server));
    buf_put_u64(&list, at_ms);
    directory_hear(&directory, admit("dc3", "reporter"),
                   &(struct wan_status){.has_lists = true, .removals = buf_slice(&list)}, 1);
    directory_sweep(&directory);
    buf_fini(&list);
}

static void test_a_removal_does_not_apply_to_a_server_that_has_returned(void **state)
{
    (void)state;
    directory.now_ms = 100;
    struct wan_member *member = connect_to("dc2", "a", 1);
    hear_removal("a", 200);
    member->alive = false;
    assert_int_equal(directory.removals.count, 0);
    hear_removal("a", 200);
    assert_null(directory_find(&directory, "dc2", "a"));
    restart();
    assert_int_equal(directory.removals.count, 1);

    (void)connect_to("dc2", "a", 1); /* this clock is behind that of the removal */
    restart();
    hear_removal("a", 200);
    assert_non_null(directory_find(&directory, "dc2", "a"));
    assert_int_equal(directory.removals.count, 0);
}

static void test_a_fast_clock_does_not_hide_a_removal(void **state)
{
    (void)state;
    directory.now_ms = 900;
    connect_to("dc2", "a", 1)->alive = false;
    hear_removal("a", 200);
    assert_null(directory_find(&directory, "dc2", "a"));
}

static void test_a_full_list_of_removals_keeps_the_latest(void **state)
{
    (void)state;
    for (uint64_t i = 1; i <= WAN_REMOVALS_MAX + 1; i++) {
        wan_removals_add(&directory.removals, (struct wan_removal){i, i});
    }
    wan_removals_add(&directory.removals, (struct wan_removal){1, 1});
    assert_int_equal(wan_removals_take(&directory.removals, 1), 0);
    assert_int_equal(wan_removals_take(&directory.removals, 2), 2);
}

static void test_datacenters_and_servers_have_limits(void **state)
{
    (void)state;
    char name[16];
    for (int i = 0; i < REG_WAN_MEMBERS_MAX; i++) {
        (void)snprintf(name, sizeof name, "d%d", i);
        assert_non_null(admit(i < REG_DATACENTERS_MAX ? name : "d0", name));
        assert_true(i != REG_DATACENTERS_MAX || admit("another", "a") == NULL);
    }
    assert_null(admit("d0", "another"));
    assert_non_null(admit("d0", "d0"));
}

static int setup(void **state)
{
    (void)state;
    directory = (struct directory){.self = hello_of("dc1", "self")};
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    directory_fini(&directory);
    return 0;
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_datacenters_are_ordered_by_their_median_distance),
        TEST(test_tunnels_stay_with_a_follower_until_it_fails_or_loses_its_leader),
        TEST(test_tunnels_move_to_a_reachable_leader),
        TEST(test_tunnels_lead_to_the_newest_data_only_without_a_leader),
        TEST(test_a_heartbeat_has_its_index_after_empty_lists),
        TEST(test_a_hello_below_the_floor_is_refused),
        TEST(test_only_a_cluster_with_a_leader_removes_its_failed_servers),
        TEST(test_a_report_does_not_change_the_address_of_a_live_server),
        TEST(test_a_failed_cluster_keeps_its_name_unless_it_is_rebuilt_in_place),
        TEST(test_a_report_does_not_pass_a_name_to_another_cluster),
        TEST(test_a_claim_waits_for_reports_and_the_own_cluster_takes_precedence),
        TEST(test_a_removal_does_not_apply_to_a_server_that_has_returned),
        TEST(test_a_fast_clock_does_not_hide_a_removal),
        TEST(test_a_full_list_of_removals_keeps_the_latest),
        TEST(test_datacenters_and_servers_have_limits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
