/* The pure parts of a client agent's connection: retry.h, link_health.h, server_list.h, and the
 * literal addresses of join_lookup.h. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cluster/client/dial/join_lookup.h"
#include "cluster/client/dial/server_list.h"
#include "cluster/client/link_health.h"

static void the_due_server_with_the_highest_rank_is_dialed(void **state)
{
    (void)state;
    struct retry servers[] = {{.rank = 1}, {.rank = 3}, {.rank = 2}};
    const size_t order[] = {1, 2, 0};
    uint64_t next_ms;
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(retry_choose(servers, 3, 10 + i, &next_ms), order[i]);
        retry_started(&servers[order[i]], 10 + i);
    }
    assert_int_equal(retry_choose(servers, 3, 20, &next_ms), 3);
    assert_int_equal(next_ms, 10 + RETRY_REDIAL_MS);
    assert_int_equal(retry_choose(servers, 0, 20, &next_ms), 0);
    assert_true(next_ms == UINT64_MAX);
}

static void delays_double_up_to_their_limit(void **state)
{
    (void)state;
    struct rng rng;
    struct retry failed = {0};
    struct retry rejected = {0};
    rng_seed(&rng, 1);
    for (unsigned i = 0; i < 100; i++) {
        const uint64_t limit_ms = i < 4 ? (uint64_t)RETRY_FIRST_MS << i : 1000;
        retry_failed(&failed, 0, 0, &rng);
        assert_in_range(failed.due_ms, limit_ms / 2, limit_ms);
        retry_rejected(&rejected, 0, &rng);
        assert_in_range(rejected.due_ms, 500, RETRY_REJECTED_MS);
        assert_in_range(retry_return_ms(&rng), 1, RETRY_RETURN_MS);
    }
    retry_succeeded(&failed);
    assert_int_equal(failed.due_ms, 0);
    retry_delayed(&failed, 0, UINT32_MAX, &rng);
    assert_in_range(failed.due_ms, RETRY_DELAY_MAX_MS, RETRY_DELAY_MAX_MS + RETRY_JITTER_MS);
}

static void a_late_server_is_suspected_before_it_is_given_up(void **state)
{
    (void)state;
    static const struct {
        const char *name;
        uint64_t heard_ms, asked_ms, leaderless_ms, now_ms;
        bool slow, dead, leaderless;
        uint64_t next_ms;
    } rows[] = {
        {"idle", 1000, 0, 0, 6999, false, false, false, 7000},
        {"one missed heartbeat", 1000, 0, 0, 7000, true, false, false, 12000},
        {"two missed heartbeats", 1000, 0, 0, 12000, true, true, false, UINT64_MAX},
        {"a call", 1000, 2000, 0, 2999, false, false, false, 3000},
        {"an unanswered call", 1000, 2000, 0, 3000, true, false, false, 5000},
        {"a call that stays unanswered", 1000, 2000, 0, 5000, true, true, false, UINT64_MAX},
        {"updates before the response", 4500, 2000, 0, 5000, false, false, false, 5500},
        {"a short election", 1000, 0, 1000, 1999, false, false, false, 2000},
        {"a long election", 1000, 0, 1000, 2000, false, false, true, 7000},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        const struct link_times times = {.heard_ms = rows[i].heard_ms,
                                         .asked_ms = rows[i].asked_ms,
                                         .leaderless_ms = rows[i].leaderless_ms,
                                         .heartbeat_ms = 5000};
        const struct link_health got = link_health_of(&times, rows[i].now_ms);
        if (got.slow != rows[i].slow || got.dead != rows[i].dead ||
            got.leaderless != rows[i].leaderless || got.next_ms != rows[i].next_ms) {
            fail_msg("%s", rows[i].name);
        }
    }
}

static void announce(struct agent_status *status, const char *name, const char *address, int state)
{
    status->servers[status->n_servers++] = (struct agent_server){
        .name = slice_str(name), .address = slice_str(address), .status = (uint8_t)state};
}

static void heartbeats_replace_servers_but_keep_join_addresses(void **state)
{
    (void)state;
    struct server_list list = {.node_id = "node"};
    struct agent_status status = {.n_servers = 0};
    assert_non_null(server_list_add(&list, SLICE_LIT("10.0.0.1:8300"), SERVER_FROM_CONFIG));
    announce(&status, "a", "10.0.0.1:8300", REG_SERVER_FAILED);
    announce(&status, "replaced", "10.0.0.2:8300", REG_SERVER_FAILED);
    announce(&status, "b", "10.0.0.2:8300", REG_SERVER_ALIVE);
    announce(&status, "gone", "10.0.0.3:8300", REG_SERVER_LEFT);
    announce(&status, "invalid", "example.com:8300", REG_SERVER_ALIVE);
    assert_true(server_list_update(&list, &status));
    assert_false(server_list_update(&list, &status));
    assert_int_equal(list.all.len, 2);
    assert_string_equal(server_list_preferred(&list)->name, "b");
    assert_true(server_list_find(&list, "10.0.0.2:8300")->retry.rank >
                server_list_find(&list, "10.0.0.1:8300")->retry.rank);

    status.n_servers = 0;
    announce(&status, "c", "[::1]:8300", REG_SERVER_ALIVE);
    assert_true(server_list_update(&list, &status));
    assert_null(server_list_find(&list, "10.0.0.2:8300"));
    assert_string_equal(server_list_find(&list, "10.0.0.1:8300")->name, "");
    server_list_fini(&list);
}

static void saved_servers_apply_only_to_the_same_join_addresses(void **state)
{
    (void)state;
    struct server_list list = {.node_id = "node"};
    struct server_list loaded = {.node_id = "node"};
    struct agent_status status = {.n_servers = 0};
    struct buf saved = BUF_INIT;
    announce(&status, "a", "10.0.0.1:8300", REG_SERVER_ALIVE);
    assert_true(server_list_update(&list, &status));
    server_list_encode(&list, 7, &saved);
    assert_int_equal(server_list_decode(&loaded, 8, buf_slice(&saved)), E_INVAL);
    assert_int_equal(server_list_decode(&loaded, 7, slice_of(saved.p, saved.len - 1)), E_CORRUPT);
    assert_int_equal(loaded.all.len, 0);
    assert_int_equal(server_list_decode(&loaded, 7, buf_slice(&saved)), 0);
    assert_string_equal(server_list_preferred(&loaded)->address, "10.0.0.1:8300");
    buf_fini(&saved);
    server_list_fini(&list);
    server_list_fini(&loaded);
}

static void the_other_addresses_decide_about_a_change_of_cluster(void **state)
{
    (void)state;
    static const struct {
        uint64_t tried_ms; /* the other cluster appeared at 10 */
        enum dial_result result;
        enum join_outcome outcome;
        bool may_change;
    } rows[] = {
        {0, DIAL_UNTRIED, JOIN_UNDECIDED, false},
        {11, DIAL_DELAYED, JOIN_UNDECIDED, false},
        {9, DIAL_UNAVAILABLE, JOIN_UNAVAILABLE, false},
        {11, DIAL_UNAVAILABLE, JOIN_UNAVAILABLE, true},
        {11, DIAL_CONFLICT, JOIN_REJECTED, false},
        {9, DIAL_OTHER_CLUSTER, JOIN_REJECTED, true},
    };
    struct server_list list = {.node_id = "node", .cluster = {1}};
    assert_non_null(server_list_add(&list, SLICE_LIT("10.0.0.1:8300"), SERVER_FROM_CONFIG));
    assert_non_null(server_list_add(&list, SLICE_LIT("10.0.0.2:8300"), SERVER_FROM_HEARTBEAT));
    struct known_server *configured = &list.all.items[0];
    struct known_server *learned = &list.all.items[1];
    configured->result = DIAL_OTHER_CLUSTER;
    configured->result_since_ms = 10;
    list.retry_join_changed = true;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        learned->result = rows[i].result;
        learned->tried_ms = rows[i].tried_ms;
        assert_int_equal(server_list_may_change_cluster(&list, configured), rows[i].may_change);
        assert_false(server_list_may_change_cluster(&list, learned));
        assert_int_equal(server_list_outcome(&list), rows[i].outcome);
    }
    list.retry_join_changed = false;
    assert_true(server_list_may_change_cluster(&list, configured));
    learned->result = DIAL_UNAVAILABLE;
    learned->result_since_ms = 5;
    learned->tried_ms = 4 + CLUSTER_CHANGE_WAIT_MS;
    assert_false(server_list_may_change_cluster(&list, configured));
    learned->tried_ms++;
    assert_true(server_list_may_change_cluster(&list, configured));
    server_list_fini(&list);
}

static void the_serf_port_of_a_join_address_means_the_server_port(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        struct join_ports ports;
        const char *first, *second;
    } rows[] = {
        {"10.0.0.1", {8300, 8301, false}, "10.0.0.1:8300", NULL},
        {"10.0.0.1:8301", {8300, 8301, false}, "10.0.0.1:8300", NULL},
        {"10.0.0.1:7000", {8300, 8301, false}, "10.0.0.1:7000", NULL},
        {"0:0::1", {0, 0, false}, "[::1]:8300", NULL},
        {"10.0.0.1:8301", {8300, 9301, false}, "10.0.0.1:8300", NULL},
        {"10.0.0.1", {9300, 9301, false}, "10.0.0.1:9300", "10.0.0.1:9301"},
        {"10.0.0.1:8302", {8300, 8301, false}, "10.0.0.1:8302", NULL},
        {"10.0.0.1:8302", {8300, 9302, true}, "10.0.0.1:8300", "10.0.0.1:8302"},
        {"10.0.0.1:8302", {9300, 9302, true}, "10.0.0.1:9300", "10.0.0.1:8300"},
        {"10.0.0.1:0", {8300, 8301, false}, NULL, NULL},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct join_result got;
        assert_null(join_lookup_start(NULL, rows[i].text, rows[i].ports, &got, NULL, NULL));
        assert_int_equal(got.status, rows[i].first == NULL ? E_INVAL : 0);
        assert_string_equal(got.addresses[0], rows[i].first == NULL ? "" : rows[i].first);
        assert_string_equal(got.addresses[1], rows[i].second == NULL ? "" : rows[i].second);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_due_server_with_the_highest_rank_is_dialed),
        cmocka_unit_test(delays_double_up_to_their_limit),
        cmocka_unit_test(a_late_server_is_suspected_before_it_is_given_up),
        cmocka_unit_test(heartbeats_replace_servers_but_keep_join_addresses),
        cmocka_unit_test(saved_servers_apply_only_to_the_same_join_addresses),
        cmocka_unit_test(the_other_addresses_decide_about_a_change_of_cluster),
        cmocka_unit_test(the_serf_port_of_a_join_address_means_the_server_port),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
