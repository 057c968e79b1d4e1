/* The rule that prefers a zone, and the map from addresses to zones. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <arpa/inet.h>
#include <cmocka.h>

#include "base/rand.h"
#include "registry/zones/zone_map.h"
#include "registry/zones/zone_rule.h"

enum { MEMBERS_MAX = 24, ZONES = 5, ROUNDS = 20000 };

static const char *const zone_names[ZONES] = {"", "a", "b", "ab", "c"};

static void the_rule_prefers_a_zone_with_half_of_an_even_share(void **state)
{
    (void)state;
    static const struct {
        const char *name;
        uint64_t weights[ZONES]; /* no zone, the caller's zone, three other zones */
        bool preferred;
    } rows[] = {
        {"three even zones", {0, 2, 2, 2}, true},
        {"exactly half of an even share", {0, 1, 2, 3}, true},
        {"just below half of an even share", {0, 1, 3, 3}, false},
        {"the caller's zone has failed", {0, 0, 2, 2}, false},
        {"a failed zone is not counted", {0, 1, 4, 0}, false},
        {"the only zone", {0, 1}, true},
        {"instances without a zone add weight", {2, 1}, false},
        {"instances without a zone are not a zone", {3, 1, 1}, false},
        {"no healthy weight", {0}, false},
        {"large weights", {0, UINT64_MAX / 2, UINT64_MAX / 4, UINT64_MAX / 4}, true},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct zone_member members[ZONES];
        for (size_t k = 0; k < ZONES; k++) {
            members[k] = (struct zone_member){slice_str(zone_names[k]), rows[i].weights[k]};
        }
        if (zone_rule(members, ZONES, SLICE_LIT("a")).preferred != rows[i].preferred) {
            fail_msg("%s", rows[i].name);
        }
    }
    assert_false(zone_rule(NULL, 0, SLICE_LIT("a")).preferred);
}

static void seed_from_environment(struct rng *rng)
{
    const char *text = getenv("SEED");
    const unsigned long long seed = text != NULL ? strtoull(text, NULL, 10) : 1;
    print_message("SEED=%llu\n", seed);
    rng_seed(rng, seed);
}

/* Checks the rule for each caller against @weights, the sum for each zone. @members has room for
 * one more member. */
static void check_properties(struct zone_member *members, size_t count, const uint64_t *weights)
{
    uint64_t total = weights[0];
    uint64_t zones = 0;
    for (size_t zone = 1; zone < ZONES; zone++) {
        total += weights[zone];
        zones += weights[zone] > 0 ? 1 : 0;
    }
    assert_false(zone_rule(members, count, slice_of(NULL, 0)).preferred);
    bool any_preferred = false;
    for (size_t zone = 1; zone < ZONES; zone++) {
        const struct slice name = slice_str(zone_names[zone]);
        const struct zone_share share = zone_rule(members, count, name);
        assert_int_equal(share.local_weight, weights[zone]);
        assert_int_equal(share.total_weight, total);
        assert_int_equal(share.zones, zones);
        assert_int_equal(share.preferred, weights[zone] > 0 && 2 * zones * weights[zone] >= total);
        any_preferred = any_preferred || share.preferred;
        /* More weight in a preferred zone never ends the preference. */
        members[count] = (struct zone_member){name, 1};
        struct zone_member more[MEMBERS_MAX + 1];
        memcpy(more, members, (count + 1) * sizeof *more);
        assert_true(!share.preferred || zone_rule(more, count + 1, name).preferred);
    }
    /* If all weight is in zones, the largest zone has at least an even share. */
    assert_true(any_preferred || weights[0] > 0 || total == 0);
}

static void random_services_keep_the_properties_of_the_rule(void **state)
{
    (void)state;
    struct rng rng;
    seed_from_environment(&rng);
    for (int round = 0; round < ROUNDS; round++) {
        struct zone_member members[MEMBERS_MAX + 1];
        uint64_t weights[ZONES] = {0};
        const size_t count = rng_below(&rng, MEMBERS_MAX + 1);
        const uint64_t weight_limit = round % 2 == 0 ? 3 : 100000;
        for (size_t i = 0; i < count; i++) {
            const size_t zone = rng_below(&rng, ZONES);
            members[i].zone = slice_str(zone_names[zone]);
            members[i].weight = rng_below(&rng, weight_limit);
            weights[zone] += members[i].weight;
        }
        check_properties(members, count, weights);
    }
}

/* The changes are directed against the result: the caller's zone shrinks, or it gets company. */
static void the_result_survives_the_reported_number_of_changes(void **state)
{
    (void)state;
    enum { COUNT = 120, SERVICES = 3000 };
    struct rng rng;
    size_t changes = 0;
    seed_from_environment(&rng);
    for (int round = 0; round < SERVICES; round++) {
        struct zone_member members[COUNT];
        const uint64_t local_percent = rng_below(&rng, 50);
        const uint64_t others = 1 + rng_below(&rng, ZONES - 2);
        for (size_t i = 0; i < COUNT; i++) {
            const bool is_local = rng_below(&rng, 100) < local_percent;
            const size_t zone = is_local ? 1 : i < 3 ? ZONES - 1 : 2 + rng_below(&rng, others);
            members[i] = (struct zone_member){slice_str(zone_names[zone]), i % 4 == 0 ? 0 : 2};
        }
        const struct zone_share share = zone_rule(members, COUNT, SLICE_LIT("a"));
        const struct slice from = slice_str(zone_names[1 + rng_below(&rng, ZONES - 1)]);
        size_t left = share.changes_max;
        for (size_t i = 0; i < COUNT && left > 0; i++) {
            if (slice_eq(members[i].zone, from) && (share.preferred || !slice_is(from, "a"))) {
                members[i].zone = slice_str(&"zzzzzzzz"[share.preferred ? 8 : left % 8]);
                members[i].weight = round % 2 == 0 ? share.weight_max : 0;
                left--;
                changes++;
            }
        }
        assert_int_equal(zone_rule(members, COUNT, SLICE_LIT("a")).preferred, share.preferred);
    }
    assert_true(changes > SERVICES);
}

static void a_tally_scales_weights_by_warm_up_and_ignores_negative_ones(void **state)
{
    (void)state;
    struct zone_tally tally = {.failed = false};
    zone_tally_add(&tally, SLICE_LIT("a"), 2, 1);
    zone_tally_add(&tally, SLICE_LIT("b"), 2, 5);
    zone_tally_add(&tally, SLICE_LIT("c"), -7, 5);
    const struct zone_share share = zone_tally_finish(&tally, SLICE_LIT("a"));
    assert_int_equal(share.total_weight, 12);
    assert_int_equal(share.zones, 2);
    assert_false(share.preferred);
}

static void the_longest_known_prefix_selects_the_zone(void **state)
{
    (void)state;
    static const struct {
        const char *address;
        unsigned bits;
        uint16_t zone_id;
    } given[] = {{"::", 0, 1},
                 {"::ffff:10.0.0.0", 104, 2},
                 {"::ffff:10.1.128.0", 113, 3},
                 {"::ffff:10.2.128.0", 113, 4},
                 {"fd00::1", 128, 5}},
      rows[] = {{"::ffff:10.1.200.9", 128, 3},
                {"::ffff:10.2.128.0", 113, 4},
                {"::ffff:10.2.128.0", 112, 2},
                {"::ffff:10.1.127.255", 128, 2},
                {"::ffff:11.0.0.1", 128, ZONE_ID_AGENT},
                {"fd00::1", 128, 5},
                {"fd00::2", 128, 1}};
    struct zone_subnet subnets[sizeof given / sizeof given[0]];
    const struct zone_map map = {.subnets = subnets, .n_subnets = sizeof given / sizeof given[0]};
    for (size_t i = 0; i < map.n_subnets; i++) {
        subnets[i] = (struct zone_subnet){.bits = given[i].bits, .zone_id = given[i].zone_id};
        assert_int_equal(inet_pton(AF_INET6, given[i].address, subnets[i].address), 1);
    }
    zone_map_sort(subnets, map.n_subnets);
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        uint8_t address[ZONE_ADDRESS_SIZE];
        assert_int_equal(inet_pton(AF_INET6, rows[i].address, address), 1);
        if (zone_map_find(&map, address, rows[i].bits) != rows[i].zone_id) {
            fail_msg("%s/%u", rows[i].address, rows[i].bits);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_rule_prefers_a_zone_with_half_of_an_even_share),
        cmocka_unit_test(random_services_keep_the_properties_of_the_rule),
        cmocka_unit_test(the_result_survives_the_reported_number_of_changes),
        cmocka_unit_test(a_tally_scales_weights_by_warm_up_and_ignores_negative_ones),
        cmocka_unit_test(the_longest_known_prefix_selects_the_zone),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
