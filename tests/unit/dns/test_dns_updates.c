/* An updated plan gives the same response as a new one, and reads only the changed instances. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>
#include <netinet/in.h>

#include "base/clock.h"
#include "dns/respond.h"
#include "registry/prepared/prepared.h"
#include "tests/support/churn.h"
#include "tests/support/dnsmsg.h"

enum { A = 1, AAAA = 28, SRV = 33, ANY = 255, ROUNDS = 700 };

struct world {
    struct churn churn;
    struct dns_responder updating, rebuilding;
    struct sockaddr_storage from;
    uint8_t out[DNS_MESSAGE_MAX];
};

/* A caller at 10.N.0.1 is in the zone "a", "b" or "c", or has none if N is 3. */
static const struct slice zones[] = {{"a", 1}, {"b", 1}, {"c", 1}, {"", 0}};
enum { ZONES = sizeof zones / sizeof zones[0] };

static struct zone_map zone_map_of_callers(void)
{
    static struct zone_subnet subnets[ZONES];
    for (unsigned i = 0; i < ZONES; i++) {
        subnets[i] = (struct zone_subnet){.address = {[10] = 0xff, 0xff, 10, (uint8_t)i},
                                          .bits = 112,
                                          .zone_id = (uint16_t)(i + 1)};
    }
    zone_map_sort(subnets, ZONES);
    return (struct zone_map){.names = zones, .subnets = subnets, .n_subnets = ZONES};
}

static void set_caller(struct world *w, unsigned zone)
{
    const struct sockaddr_in address = {.sin_family = AF_INET,
                                        .sin_addr.s_addr = htonl(10u << 24 | zone << 16 | 1)};
    memcpy(&w->from, &address, sizeof address);
}

static int setup(void **state)
{
    struct world *w = calloc(1, sizeof *w);
    const struct dns_options options = {.settings.node_meta_txt = true,
                                        .caller_zones = zone_map_of_callers()};
    struct errmsg e;
    *state = w;
    set_caller(w, 0);
    churn_open(&w->churn);
    return dns_responder_init(&w->updating, w->churn.store.rd, &options, 1, &e) +
           dns_responder_init(&w->rebuilding, w->churn.store.rd, &options, 1, &e);
}

static int teardown(void **state)
{
    struct world *w = *state;
    dns_responder_fini(&w->updating);
    dns_responder_fini(&w->rebuilding);
    test_store_close(&w->churn.store);
    free(w);
    return 0;
}

/* Appends the sorted records of the response over TCP to @text. With @overloaded, the responder has
 * no time for a plan that reads many instances. */
static void resolve(struct world *w,
                    struct dns_responder *responder,
                    const struct dnsmsg_query *query,
                    bool overloaded,
                    struct buf *text)
{
    uint8_t packet[512];
    struct dnsmsg_counts counts;
    size_t n = dnsmsg_query_encode(query, packet);
    const struct dns_request request = {
        .msg = packet, .n = n, .transport = DNS_TCP, .now = 1, .from = &w->from};
    responder->planning = (struct dns_planning){overloaded ? UINT64_MAX / 2 : 0, clock_mono_ns()};
    dns_responder_sync(responder);
    assert_int_equal(dns_respond(responder, &request, w->out, &n), DNS_ANSWERED);
    assert_true(dnsmsg_show(w->out, n, text, &counts));
    buf_add_char(text, '\0');
}

static void assert_same_response(struct world *w, const struct dnsmsg_query *query, bool overloaded)
{
    struct buf updated = BUF_INIT;
    struct buf rebuilt = BUF_INIT;
    dns_cache_clear(w->rebuilding.cache);
    resolve(w, &w->updating, query, overloaded, &updated);
    resolve(w, &w->rebuilding, query, false, &rebuilt);
    assert_string_equal(updated.p, rebuilt.p);
    buf_fini(&updated);
    buf_fini(&rebuilt);
}

static void store_query(struct world *w, uint8_t verb, const char *service, bool only_passing)
{
    struct buf command = BUF_INIT;
    const struct reg_prepared_op op = {
        .verb = verb,
        .q = {.id = SLICE_LIT("11111111-2222-3333-4444-555555555555"),
              .name = SLICE_LIT("prepared"),
              .service = slice_str(service),
              .only_passing = only_passing}};
    reg_command_prepared(&command, &op);
    assert_int_equal(test_store_apply(&w->churn.store, &command, 0).status, 0);
    buf_fini(&command);
}

static const struct dnsmsg_query queries[] = {
    {.name = "web.service.consul", .type = A},        {.name = "web.service.consul", .type = SRV},
    {.name = "web.service.consul", .type = AAAA},     {.name = "db.service.consul", .type = ANY},
    {.name = "blue.web.service.consul", .type = SRV}, {.name = "i7.web.service.consul", .type = A},
    {.name = "prepared.query.consul", .type = A}};
enum { QUERIES = sizeof queries / sizeof queries[0] };

static void updated_plans_equal_new_ones(void **state)
{
    struct world *w = *state;
    store_query(w, REG_PREPARED_CREATE, "web", false);
    for (unsigned round = 0; round < ROUNDS; round++) {
        for (unsigned i = churn_pick(&w->churn, 4); i > 0; i--) {
            churn_step(&w->churn);
        }
        if (round % 50 == 0) {
            store_query(w, REG_PREPARED_UPDATE, round % 150 == 0 ? "db" : "web", round % 100 == 0);
        }
        assert_same_response(w, &queries[churn_pick(&w->churn, QUERIES)], false);
    }
}

/* Only SRV responses are compared, because an address response has one random group. */
static void cached_plans_follow_splits(void **state)
{
    static const char *const splits[] = {
        "{\"Splits\":[{\"Tag\":\"blue\",\"Weight\":100}],\"Lookups\":true}",
        "{\"Splits\":[{\"Tag\":\"blue\",\"Weight\":100}]}",
        "{\"Splits\":[{\"Tag\":\"blue\",\"Weight\":0},{\"Tag\":\"x\",\"Weight\":100}],"
        "\"Lookups\":true}",
        "{\"Splits\":[{\"Tag\":\"i7\",\"Weight\":5},{\"Tag\":\"blue\",\"Weight\":95}],"
        "\"Lookups\":true}",
        "{\"Splits\":[],\"Lookups\":true}"};
    struct world *w = *state;
    for (unsigned round = 0; round < ROUNDS / 2; round++) {
        if (churn_pick(&w->churn, 4) == 0) {
            const char *split = splits[churn_pick(&w->churn, sizeof splits / sizeof splits[0])];
            assert_int_equal(test_put(&w->churn.store, "routes/web/_split", split).status, 0);
        } else {
            churn_step(&w->churn);
        }
        assert_same_response(w, &queries[1], false);
    }
}

static void register_plain(struct world *w, const char *id, int port, const char *status)
{
    const struct reg_result result =
        test_service(&w->churn.store, "n1", id, "plain", "", port, NULL, status);
    assert_int_equal(result.status, 0);
}

/* An overloaded responder refuses to read all instances, and would send its outdated plan. */
static void an_update_reads_only_the_changed_instances(void **state)
{
    struct world *w = *state;
    const struct dnsmsg_query query = {.name = "plain.service.consul", .type = SRV};
    for (int i = 0; i < 4 * DNS_PLAN_FREE_INSTANCES; i++) {
        char id[16];
        (void)snprintf(id, sizeof id, "p%d", i);
        register_plain(w, id, 1000 + i / 2, "passing");
    }
    assert_same_response(w, &query, false);
    register_plain(w, "p1", 1, "passing");
    assert_same_response(w, &query, true);
    register_plain(w, "p0", 1000, "critical");
    assert_same_response(w, &query, true);
    (void)test_deregister(&w->churn.store, "n1", "p1", NULL);
    register_plain(w, "new", 2, NULL);
    assert_same_response(w, &query, true);
}

static void register_tagged(struct world *w, unsigned number, const char *tag, const char *status)
{
    char id[16];
    (void)snprintf(id, sizeof id, "t%u", number);
    assert_int_equal(
        test_service(&w->churn.store, "n1", id, "plain", "", 1000 + (int)number, tag, status)
            .status,
        0);
}

/* Each change alters the SRV weights of its whole group. */
static void an_update_with_a_split_reads_only_the_changed_instances(void **state)
{
    static const struct {
        unsigned number;
        const char *tag, *status;
        bool is_update;
    } steps[] = {
        {1, "v2", "passing", false}, {2, "v2", "passing", true},  {3, "v1", "critical", true},
        {4, "old", "passing", true}, {5, "", "passing", true},    {1, "v2", "critical", true},
        {2, "v1", "passing", false}, {1, "v2", "passing", false}, {3, "v2", "passing", true}};
    struct world *w = *state;
    const struct dnsmsg_query query = {.name = "plain.service.consul", .type = SRV};
    for (unsigned i = 0; i < 4 * DNS_PLAN_FREE_INSTANCES; i++) {
        register_tagged(w, i, "v1", "passing");
    }
    const char *split =
        "{\"Splits\":[{\"Tag\":\"v2\",\"Weight\":5},{\"Tag\":\"v1\",\"Weight\":95},"
        "{\"Tag\":\"old\",\"Weight\":0}],\"Lookups\":true}";
    assert_int_equal(test_put(&w->churn.store, "routes/plain/_split", split).status, 0);
    for (size_t i = 0; i < sizeof steps / sizeof steps[0]; i++) {
        register_tagged(w, steps[i].number, steps[i].tag, steps[i].status);
        assert_same_response(w, &query, steps[i].is_update);
    }
}

struct zoned {
    unsigned number, zone;
    int weight;
    bool opts_out, warms, fails;
};

/* Registers an instance of the service "zoned". A quarter of a second passes before that. */
static void register_zoned(struct world *w, struct zoned instance)
{
    struct buf meta = BUF_INIT;
    struct buf command = BUF_INIT;
    struct reg_list_builder list;
    char id[24];
    (void)snprintf(id, sizeof id, "10.5.%u.%u", instance.number / 250, instance.number % 250);
    reg_list_begin(&list, &meta);
    reg_list_add(&list, SLICE_LIT("warmup"));
    reg_list_add(&list, slice_str(instance.warms ? "5s" : ""));
    reg_list_add(&list, SLICE_LIT("zone"));
    reg_list_add(&list, zones[instance.zone]);
    reg_list_add(&list, SLICE_LIT("zone-aware"));
    reg_list_add(&list, slice_str(instance.opts_out ? "false" : "true"));
    const struct reg_check check = {.check_id = slice_str(id),
                                    .service_id = slice_str(id),
                                    .status = slice_str(instance.fails ? "critical" : "passing")};
    const struct reg_register registration = {.flags = REG_REG_SERVICE,
                                              .node.name = SLICE_LIT("n1"),
                                              .service = {.id = slice_str(id),
                                                          .name = SLICE_LIT("zoned"),
                                                          .address = slice_str(id),
                                                          .weight_passing = instance.weight,
                                                          .weight_warning = 1,
                                                          .meta = reg_list_end(&list)},
                                              .checks = &check,
                                              .n_checks = 1};
    reg_command_register(&command, &registration);
    assert_int_equal(test_store_apply_after(&w->churn.store, &command, 0, 250000000).status, 0);
    buf_fini(&command);
    buf_fini(&meta);
}

static const struct dnsmsg_query zoned_queries[] = {{.name = "zoned.service.consul", .type = A},
                                                    {.name = "zoned.service.consul", .type = SRV}};

/* In each phase, another zone receives most instances. Rare instances are heavy or opt out. */
static void updated_plans_follow_zones_and_warm_up(void **state)
{
    enum { INSTANCES = 48, PHASE = 100 };
    struct world *w = *state;
    struct churn *churn = &w->churn;
    for (unsigned round = 0; round < ROUNDS; round++) {
        const bool is_rare = churn_pick(churn, 40) == 0;
        const bool warms = round / PHASE % 2 == 1 && churn_pick(churn, 4) == 0;
        const unsigned zone = churn_pick(churn, 2) == 0 ? round / PHASE : churn_pick(churn, ZONES);
        register_zoned(w, (struct zoned){.number = round % INSTANCES,
                                         .zone = zone % ZONES,
                                         .weight = is_rare ? 9 : 1,
                                         .opts_out = round % (3 * PHASE) == 2 * PHASE,
                                         .warms = warms,
                                         .fails = churn_pick(churn, 4) == 0});
        set_caller(w, churn_pick(churn, ZONES));
        assert_same_response(w, &zoned_queries[churn_pick(churn, 4) > 0], false);
    }
}

static void an_update_rescales_the_weights_when_their_cause_changes(void **state)
{
    static const struct zoned steps[] = {
        {1, .weight = 1, .warms = true}, {2, .weight = 9}, {2, .weight = 1}, {1, .weight = 1}};
    struct world *w = *state;
    set_caller(w, ZONES - 1);
    for (unsigned i = 10; i < 50; i++) {
        register_zoned(w, (struct zoned){i, .weight = 1});
    }
    for (size_t i = 0; i < sizeof steps / sizeof steps[0]; i++) {
        register_zoned(w, steps[i]);
        assert_same_response(w, &zoned_queries[1], false);
    }
}

static void an_update_with_zones_and_warm_up_reads_only_the_changed_instances(void **state)
{
    enum { INSTANCES = 4 * DNS_PLAN_FREE_INSTANCES };
    struct world *w = *state;
    for (unsigned i = 0; i < INSTANCES; i++) {
        register_zoned(w, (struct zoned){i, .zone = i % 2, .weight = 1});
    }
    register_zoned(w, (struct zoned){INSTANCES, .weight = 1, .warms = true});
    for (unsigned step = 0; step < 3; step++) {
        for (unsigned zone = 0; zone < ZONES; zone++) {
            set_caller(w, zone);
            assert_same_response(w, &zoned_queries[1], step > 0);
        }
        if (step < 1) {
            register_zoned(w, (struct zoned){0, .weight = 1, .fails = true});
        } else {
            register_zoned(w, (struct zoned){INSTANCES + 1, .weight = 1, .warms = true});
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(updated_plans_equal_new_ones, setup, teardown),
        cmocka_unit_test_setup_teardown(cached_plans_follow_splits, setup, teardown),
        cmocka_unit_test_setup_teardown(an_update_reads_only_the_changed_instances, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(an_update_with_a_split_reads_only_the_changed_instances,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(updated_plans_follow_zones_and_warm_up, setup, teardown),
        cmocka_unit_test_setup_teardown(an_update_rescales_the_weights_when_their_cause_changes,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(
            an_update_with_zones_and_warm_up_reads_only_the_changed_instances, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
