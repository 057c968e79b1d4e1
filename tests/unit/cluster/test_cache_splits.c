/* A client agent receives the split for lookups of each cached service. */
#include "base/log/log.h"
#include "registry/feature.h"
#include "tests/unit/cluster/cache_splits.h"

#define KEY "routes/web/_split"

static void assert_split(const char *expected)
{
    struct buf text = BUF_INIT;
    reg_read_begin(F.agent.rd);
    render_split(F.agent.rd, SLICE_LIT("Web"), &text);
    reg_read_end(F.agent.rd);
    buf_add_char(&text, '\0');
    assert_string_equal(text.p, expected);
    buf_fini(&text);
}

static void connect_with_split(void)
{
    (void)test_node(&F.server, "n1", "10.0.0.1");
    (void)test_service(&F.server, "n1", "w1", "Web", "", 80, "v1", "passing");
    (void)test_put(&F.server, KEY, SPLIT_FOR_LOOKUPS(95, 5));
    connect_agent();
    assert_int_equal(fetch(REG_CACHE_SERVICE, "Web"), 0);
    assert_split("v1=95 v2=5");
}

static uint64_t web_index(struct test_store *store)
{
    return index_of(store, REG_W_SERVICE, "web");
}

static void test_only_a_valid_split_for_lookups_stays(void **state)
{
    static const char *const values[] = {SPLIT_FOR_GATEWAYS(95, 5), SPLIT_FOR_LOOKUPS(95, 6), "/a"};
    (void)state;
    connect_with_split();
    for (size_t i = 0; i < sizeof values / sizeof values[0]; i++) {
        (void)test_put(&F.server, KEY, values[i]);
        pass_barrier();
        assert_int_equal(counts_of(&F.agent).kvs, 0);
        (void)test_put(&F.server, KEY, SPLIT_FOR_LOOKUPS(100, 0));
        pass_barrier();
        assert_split("v1=100 v2=0");
    }
}

static void test_a_service_without_instances_follows_its_split(void **state)
{
    (void)state;
    connect_agent();
    assert_int_equal(fetch(REG_CACHE_SERVICE, "web"), 0);
    (void)test_put(&F.server, KEY, SPLIT_FOR_LOOKUPS(100, 0));
    pass_barrier();
    assert_split("v1=100 v2=0");
}

static void test_a_lazy_delete_ends_blocking_queries_at_once(void **state)
{
    (void)state;
    connect_with_split();
    const uint64_t before = web_index(&F.agent);
    delete_keys_lazily("routes/");
    assert_int_equal(web_index(&F.server), before);
    pass_barrier();
    assert_split("");
    assert_true(web_index(&F.agent) > before);
    collect_garbage();
    pass_barrier();
    assert_int_equal(web_index(&F.agent), web_index(&F.server));
}

static void test_a_restart_keeps_the_split_and_the_hash(void **state)
{
    (void)state;
    connect_with_split();
    restart_agent(LOCAL_NODE, true);
    assert_split("v1=95 v2=5");
    connect_agent();
    assert_null(memmem(F.to_agent.frames.p, F.to_agent.frames.len, "Splits", strlen("Splits")));
    assert_split("v1=95 v2=5");
    assert_int_equal(web_index(&F.agent), web_index(&F.server));
}

static void test_a_cache_below_the_floor_is_discarded(void **state)
{
    (void)state;
    connect_with_split();
    store_begin(F.agent.reg);
    F.agent.reg->feature_version = FEATURE_FLOOR - 1;
    feature_version_store(F.agent.reg);
    reg_commit(F.agent.reg);
    restart_agent(LOCAL_NODE, true);
    assert_int_equal(counts_of(&F.agent).kvs, 0);
    assert_int_equal(counts_of(&F.agent).instances, 0);
    assert_int_equal(reg_feature_version(F.agent.reg), 0);
    assert_int_equal(reg_cache_position(F.agent.reg).index, 0);
    connect_agent();
    assert_int_equal(fetch(REG_CACHE_SERVICE, "Web"), 0);
    assert_split("v1=95 v2=5");
}

static void test_invalid_items_are_rejected(void **state)
{
    static const struct {
        const char *name;
        const char *body;
        int expected;
        uint8_t kind;
        bool removed;
    } rows[] = {
        {"valid", SPLIT_FOR_LOOKUPS(95, 5), 0, REG_CACHE_SERVICE, false},
        {"removal", "", 0, REG_CACHE_SERVICE, true},
        {"removal with a body", SPLIT_FOR_LOOKUPS(95, 5), E_PROTO, REG_CACHE_SERVICE, true},
        {"of a node", SPLIT_FOR_LOOKUPS(95, 5), E_PROTO, REG_CACHE_NODE, false},
        {"for gateways", SPLIT_FOR_GATEWAYS(95, 5), E_PROTO, REG_CACHE_SERVICE, false},
        {"wrong sum", SPLIT_FOR_LOOKUPS(95, 6), E_UNSUPPORTED, REG_CACHE_SERVICE, false},
        {"empty", "", E_UNSUPPORTED, REG_CACHE_SERVICE, false},
    };
    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct buf items = BUF_INIT;
        struct buf payload = BUF_INIT;
        struct reg_update update = {.kind = rows[i].kind,
                                    .status = REG_UPDATE_CHANGES,
                                    .name = SLICE_LIT("web"),
                                    .rules = FEATURE_VERSION};
        reg_update_put_item(
            &items, &(struct reg_update_item){.type = REG_ITEM_OTHER,
                                              .removed = rows[i].removed,
                                              .extra = {REG_EXTRA_SPLIT, slice_str(rows[i].body)}});
        update.items = buf_slice(&items);
        reg_update_encode(&payload, &update);
        const int rc = reg_update_decode(buf_slice(&payload), &update);
        buf_fini(&payload);
        buf_fini(&items);
        if (rc != rows[i].expected) {
            fail_msg("%s: %s", rows[i].name, err_text(rc));
        }
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, fixture_setup, fixture_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_only_a_valid_split_for_lookups_stays),
        TEST(test_a_service_without_instances_follows_its_split),
        TEST(test_a_lazy_delete_ends_blocking_queries_at_once),
        TEST(test_a_restart_keeps_the_split_and_the_hash),
        TEST(test_a_cache_below_the_floor_is_discarded),
        cmocka_unit_test(test_invalid_items_are_rejected),
    };
    log_set_level(LOG_LEVEL_ERROR);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
