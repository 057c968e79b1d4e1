/* The publisher, the subscriptions and the cache together: indexes, secrets, permissions, limits
 * and restarts. */
#include "base/clock.h"
#include "base/log/log.h"
#include "registry/snapshot/snapshot.h"
#include "tests/unit/cluster/cache_fixture.h"

#define READ_NODES "node_prefix \"\" { policy = \"read\" }\n"
#define READ_WEB "service \"web\" { policy = \"read\" }\n"

static const char salt[REG_ACL_SALT] = "0123456789abcde";

static void add_instance(const char *node, const char *id, const char *name)
{
    (void)test_node(&F.server, node, "10.0.0.1");
    (void)test_service(&F.server, node, id, name, "", 80, NULL, "passing");
}

/* Encodes the registration of the instance "own" of "web", with a TTL check and secrets. */
static void encode_own_service(struct buf *command, const char *node)
{
    const struct reg_check check = {.check_id = SLICE_LIT("ttl"),
                                    .service_id = SLICE_LIT("own"),
                                    .status = SLICE_LIT("passing"),
                                    .probe = {.kind = REG_PROBE_TTL, .body = SLICE_LIT("hidden")},
                                    .origin = REG_ORIGIN_AGENT};
    reg_command_register(command, &(struct reg_register){.flags = REG_REG_SERVICE,
                                                         .node = {.name = slice_str(node)},
                                                         .service = {.id = SLICE_LIT("own"),
                                                                     .name = SLICE_LIT("web"),
                                                                     .token = SLICE_LIT("hidden"),
                                                                     .origin = REG_ORIGIN_AGENT},
                                                         .checks = &check,
                                                         .n_checks = 1});
}

static void register_own_service(struct test_store *store, const char *node)
{
    struct buf command = BUF_INIT;
    encode_own_service(&command, node);
    const struct reg_result result =
        store == &F.agent ? apply_local(&command) : test_store_apply(store, &command, 0);
    assert_int_equal(result.status, 0);
    buf_fini(&command);
}

static int set_own_status(const char *status, uint64_t create_index)
{
    struct buf command = BUF_INIT;
    reg_command_check_status(&command, &(struct reg_check_status){.node = SLICE_LIT(LOCAL_NODE),
                                                                  .check_id = SLICE_LIT("ttl"),
                                                                  .status = slice_str(status),
                                                                  .create_index = create_index});
    const int rc = apply_local(&command).status;
    buf_fini(&command);
    return rc;
}

/* Returns the check "ttl". Only its numbers may be used. */
static struct reg_check own_check(struct test_store *store, bool local_indexes)
{
    struct reg_check check;
    reg_read_begin(store->rd);
    assert_true(reg_check_find(store->rd, SLICE_LIT(LOCAL_NODE), SLICE_LIT("ttl"), &check));
    if (local_indexes) {
        reg_cache_use_local_indexes(&check);
    }
    reg_read_end(store->rd);
    return check;
}

static uint64_t web_index(struct test_store *store)
{
    return index_of(store, REG_W_SERVICE, "web");
}

static uint64_t restored_index(void)
{
    reg_read_begin(F.agent.rd);
    const uint64_t index = reg_restored_index(F.agent.rd);
    reg_read_end(F.agent.rd);
    return index;
}

static bool wire_contains(const char *text)
{
    return memmem(F.to_agent.frames.p, F.to_agent.frames.len, text, strlen(text)) != NULL;
}

static void connect_with_own_service(void)
{
    register_own_service(&F.agent, LOCAL_NODE);
    register_own_service(&F.server, LOCAL_NODE);
    connect_agent();
    assert_int_equal(fetch(REG_CACHE_SERVICE, "web"), 0);
}

/* ---- records and indexes ---- */

static void test_updates_have_no_secrets_and_create_no_local_check(void **state)
{
    (void)state;
    (void)test_node(&F.server, "n1", "10.0.0.1");
    register_own_service(&F.server, "n1");
    register_own_service(&F.server, LOCAL_NODE);
    connect_agent();
    assert_int_equal(fetch(REG_CACHE_SERVICE, "WEB"), 0);
    assert_true(wire_contains("ttl"));
    assert_false(wire_contains("hidden"));
    assert_int_equal(counts_of(&F.agent).instances, 1);
    assert_int_equal(counts_of(&F.agent).checks, 1);
}

static void test_a_local_check_keeps_its_identity_and_definition(void **state)
{
    (void)state;
    register_own_service(&F.agent, LOCAL_NODE);
    const struct reg_check before = own_check(&F.agent, true);
    for (int i = 0; i < 10; i++) {
        (void)test_put(&F.server, "key", "value");
    }
    register_own_service(&F.server, LOCAL_NODE);
    connect_agent();
    assert_int_equal(own_check(&F.agent, false).create_index,
                     own_check(&F.server, false).create_index);
    assert_int_equal(own_check(&F.agent, true).create_index, before.create_index);
    assert_int_equal(own_check(&F.agent, true).modify_index, before.modify_index);
    assert_int_equal(set_own_status("warning", before.create_index + 1), E_NOTFOUND);
    assert_int_equal(set_own_status("warning", before.create_index), 0);
    assert_true(own_check(&F.agent, true).modify_index > before.modify_index);

    (void)test_deregister(&F.server, LOCAL_NODE, NULL, NULL);
    pass_barrier();
    assert_int_equal(own_check(&F.agent, false).probe.kind, REG_PROBE_TTL);
    assert_int_equal(counts_of(&F.agent).nodes, 1);
}

static void test_local_indexes_exist_only_while_disconnected(void **state)
{
    (void)state;
    connect_with_own_service();
    const uint64_t index = web_index(&F.server);
    assert_int_equal(set_own_status("critical", 0), 0);
    assert_int_equal(web_index(&F.agent), index);

    disconnect_agent(); /* the server has not announced the change, so the agent does */
    const uint64_t first = web_index(&F.agent);
    assert_true(first > index);
    assert_int_equal(set_own_status("passing", 0), 0);
    const uint64_t second = web_index(&F.agent);
    assert_true(second > first);

    connect_agent();
    assert_int_equal(web_index(&F.agent), index);
    assert_true(restored_index() > second);
}

static void test_a_server_index_that_equals_a_local_one_is_still_a_change(void **state)
{
    (void)state;
    connect_with_own_service();
    disconnect_agent();
    assert_int_equal(set_own_status("critical", 0), 0);
    const uint64_t local = web_index(&F.agent);
    while (reg_published_index(F.server.reg) + 2 < local) {
        (void)test_put(&F.server, "key", "value");
    }
    add_instance("n1", "w1", "web");
    assert_int_equal(web_index(&F.server), local);
    begin_connection();
    deliver_all();
    assert_int_not_equal(web_index(&F.agent), local);
}

static void replace_record_with_the_same_index(bool same_cluster)
{
    add_instance("n1", "w1", "web");
    add_instance("n2", "lost", "db");
    connect_agent();
    assert_int_equal(fetch(REG_CACHE_SERVICE, "web"), 0);
    disconnect_agent();
    stop_server();
    start_server();
    if (same_cluster) {
        F.welcome.cluster[0]--;
    }
    (void)test_node(&F.server, "n1", "10.0.0.1");
    (void)test_service(&F.server, "n1", "w1", "web", "", 81, NULL, "passing");
    connect_agent();
    struct reg_service service;
    reg_read_begin(F.agent.rd);
    assert_true(reg_service_find(F.agent.rd, SLICE_LIT("n1"), SLICE_LIT("w1"), &service));
    reg_read_end(F.agent.rd);
    assert_int_equal(service.port, 81);
    assert_int_equal(reg_cache_position(F.agent.reg).index, F.store_index);
}

static void test_a_new_cluster_replaces_records_with_the_same_indexes(void **state)
{
    (void)state;
    replace_record_with_the_same_index(false);
}

static void test_a_recovered_cluster_replaces_records_with_the_same_indexes(void **state)
{
    (void)state;
    replace_record_with_the_same_index(true);
}

static void test_only_differences_are_sent(void **state)
{
    (void)state;
    char node[16];
    for (int i = 0; i < 100; i++) {
        (void)snprintf(node, sizeof node, "n%d", i);
        add_instance(node, "w", "web");
    }
    connect_agent();
    assert_int_equal(fetch(REG_CACHE_SERVICE, "web"), 0);
    pass_barrier();
    F.update_bytes = 0;
    pass_barrier();
    assert_int_equal(F.update_bytes, 0);

    (void)test_service(&F.server, "n7", "w", "web", "", 80, NULL, "critical");
    reg_reader_sync(F.server.rd);
    while (F.update_bytes == 0) {
        (void)uv_run(&F.loop, UV_RUN_ONCE); /* without a barrier */
    }
    assert_in_range(F.update_bytes, 100, 500);
    deliver_all();

    disconnect_agent();
    F.update_bytes = 0;
    connect_agent();
    assert_in_range(F.update_bytes, 100, 500);
}

/* Makes the server read and send only this service. */
static void publish_service(const char *name)
{
    struct buf payload = BUF_INIT;
    reg_subscribe_encode(&payload, &(struct reg_subscribe){REG_CACHE_SERVICE, slice_str(name), 0});
    assert_int_equal(subscriber_on_frame(F.subscriber, AGENT_SUBSCRIBE, buf_slice(&payload)), 0);
    buf_fini(&payload);
    deliver_all();
}

static void test_a_deleted_check_of_a_renamed_instance_leaves_the_cache(void **state)
{
    (void)state;
    struct buf command = BUF_INIT;
    connect_agent();
    assert_int_equal(fetch(REG_CACHE_SERVICE, "old"), 0);
    assert_int_equal(fetch(REG_CACHE_SERVICE, "new"), 0);
    add_instance("n1", "i", "old");
    (void)test_service(&F.server, "n1", "i", "new", "", 80, NULL, NULL);
    publish_service("new");
    assert_int_equal(counts_of(&F.agent).checks, 1);

    reg_command_deregister(&command, &(struct reg_deregister){.node = SLICE_LIT("n1")});
    assert_int_equal(test_store_apply(&F.server, &command, 0).status, 0);
    buf_fini(&command);
    publish_service("new");
    pass_barrier();
    assert_int_equal(counts_of(&F.agent).checks, 0);
}

static void test_a_backlog_holds_back_updates_and_the_barrier(void **state)
{
    (void)state;
    connect_agent();
    assert_int_equal(fetch(REG_CACHE_SERVICE, "web"), 0);
    F.backlog = (size_t)2 * 1024 * 1024;
    F.update_bytes = 0;
    add_instance("n1", "w1", "web");
    assert_false(subscriber_flush(F.subscriber));
    assert_int_equal(F.update_bytes, 0);
    F.backlog = 0;
    subscriber_resume(F.subscriber);
    deliver_all();
    assert_int_equal(counts_of(&F.agent).instances, 1);
}

static void test_an_older_update_closes_the_connection(void **state)
{
    (void)state;
    struct buf payload = BUF_INIT;
    connect_agent();
    reg_update_encode(&payload, &(struct reg_update){.kind = REG_CACHE_SYSTEM,
                                                     .status = REG_UPDATE_COMPLETE,
                                                     .store_index = F.store_index - 1});
    assert_int_equal(subscriptions_on_update(F.subscriptions, buf_slice(&payload)), E_PROTO);
    buf_fini(&payload);
}

/* ---- fetches, limits and restarts ---- */

static void test_fetches_share_a_subscription_and_fail_with_the_connection(void **state)
{
    (void)state;
    struct reg_fetch_req first;
    struct reg_fetch_req second;
    assert_int_equal(fetch(REG_CACHE_SERVICE, "web"), E_CONN);
    connect_agent();
    assert_int_equal(start_fetch(&first, REG_CACHE_SERVICE, "web"), 0);
    assert_int_equal(start_fetch(&second, REG_CACHE_SERVICE, "Web"), 0);
    assert_true(deliver_to_server());
    assert_false(deliver_to_server());
    disconnect_agent();
    assert_int_equal(reg_replies_run(&F.replies), 2);
    assert_int_equal(first.status, E_CONN);
    assert_int_equal(second.status, E_CONN);
}

/* Fetches up to @count services whose names begin with @prefix. Returns how many were cached. */
static unsigned fetch_many(const char *prefix, unsigned count)
{
    unsigned cached = 0;
    char name[32];
    for (unsigned i = 0; i < count; i++) {
        (void)snprintf(name, sizeof name, "%s%u", prefix, i);
        cached += fetch(REG_CACHE_SERVICE, name) == 0;
    }
    return cached;
}

static void count_name(void *count, enum reg_cache_kind kind, struct slice name)
{
    (void)kind;
    (void)name;
    ++*(unsigned *)count;
}

static void test_unknown_names_have_their_own_limit(void **state)
{
    (void)state;
    unsigned names = 0;
    add_instance("n1", "w1", "web");
    connect_agent();
    assert_int_equal(fetch(REG_CACHE_SERVICE, "web"), 0);
    assert_true(fetch_many("unknown", 1100) >= 1024);
    reg_read_begin(F.agent.rd);
    reg_cache_each_name(F.agent.rd, count_name, &names);
    reg_read_end(F.agent.rd);
    assert_int_equal(names, 1024 + 4); /* with web and the permanent names */
    assert_true(is_cached(REG_CACHE_SERVICE, "web"));
    assert_int_equal(fetch(REG_CACHE_TOKEN, "secret"), 0);
}

static void test_a_service_that_is_too_large_is_denied(void **state)
{
    (void)state;
    enum { TAG_BYTES = 1024 * 1024 };
    char id[16];
    char *tag = calloc(1, TAG_BYTES + 1);
    memset(tag, 'x', TAG_BYTES);
    (void)test_node(&F.server, "n1", "10.0.0.1");
    for (int i = 0; i < 9; i++) {
        (void)snprintf(id, sizeof id, "w%d", i);
        (void)test_service(&F.server, "n1", id, "web", "", 80, tag, NULL);
    }
    free(tag);
    connect_agent();
    assert_int_equal(fetch(REG_CACHE_SERVICE, "web"), E_DENIED);

    /* The server has recorded the size, and does not read the service again. */
    (void)test_deregister(&F.server, "n1", NULL, NULL);
    subscriptions_tokens_changed(F.subscriptions);
    assert_int_equal(fetch(REG_CACHE_SERVICE, "web"), E_DENIED);
}

/* Subscribes to "web" again, and returns the number of instances in the server's response. */
static unsigned count_in_complete_update(void)
{
    struct buf payload = BUF_INIT;
    struct reg_update update;
    struct reg_update_item item;
    uint8_t type;
    unsigned count = 0;
    reg_subscribe_encode(&payload, &(struct reg_subscribe){REG_CACHE_SERVICE, SLICE_LIT("web"), 0});
    assert_int_equal(subscriber_on_frame(F.subscriber, AGENT_SUBSCRIBE, buf_slice(&payload)), 0);
    buf_reset(&payload);
    assert_true(wire_pop(&F.to_agent, &type, &payload));
    assert_int_equal(reg_update_decode(buf_slice(&payload), &update), 0);
    for (struct rd in = rd_of(update.items); reg_update_next(&in, &item);) {
        count += item.type == REG_ITEM_SERVICE;
    }
    buf_fini(&payload);
    return count;
}

static void test_the_retained_records_of_a_large_service_are_never_stale(void **state)
{
    (void)state;
    char node[16];
    for (int i = 0; i < 200; i++) {
        (void)snprintf(node, sizeof node, "n%d", i);
        add_instance(node, "w", "web");
    }
    connect_agent();
    assert_int_equal(count_in_complete_update(), 200);
    assert_int_equal(count_in_complete_update(), 200);
    add_instance("new", "w", "web");
    assert_int_equal(count_in_complete_update(), 201);
    (void)test_deregister(&F.server, "n1", NULL, NULL);
    pass_barrier();
    assert_int_equal(count_in_complete_update(), 200);
}

static void test_only_a_clean_restart_keeps_the_cache(void **state)
{
    (void)state;
    static const struct {
        const char *node;
        bool clean;
        bool keeps;
    } cases[] = {{LOCAL_NODE, true, true}, {LOCAL_NODE, false, false}, {"renamed", true, false}};
    add_instance("n1", "w1", "web");
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        connect_with_own_service();
        restart_agent(cases[i].node, cases[i].clean);
        assert_int_equal(fetch(REG_CACHE_SERVICE, "web"), cases[i].keeps ? 0 : E_CONN);
        assert_int_equal(counts_of(&F.agent).instances, cases[i].keeps ? 2 : 0);
    }
}

static void test_the_state_of_a_server_is_not_used_as_a_cache(void **state)
{
    (void)state;
    assert_int_equal(reg_cache_init(F.server.reg, &F.hello.node, NULL), E_EXISTS);
    assert_int_equal(counts_of(&F.server).nodes, 1);
}

/* ---- ACLs ---- */

static void apply_acl_object(enum reg_acl_verb verb, struct reg_acl object)
{
    struct buf command = BUF_INIT;
    reg_command_acl(&command, &(struct reg_acl_op){.verb = (uint8_t)verb, .object = object});
    assert_int_equal(test_store_apply(&F.server, &command, 0).status, 0);
    buf_fini(&command);
}

static void enable_acls(void)
{
    F.acl.cluster_enables = false;
    apply_acl_object(REG_ACL_INIT, (struct reg_acl){.kind = REG_ACL_SYSTEM,
                                                    .id = SLICE_LIT("system"),
                                                    .secret = slice_of(salt, sizeof salt)});
}

static void write_policy(enum reg_acl_verb verb, const char *id, const char *rules)
{
    apply_acl_object(verb, (struct reg_acl){.kind = REG_ACL_POLICY,
                                            .id = slice_str(id),
                                            .name = slice_str(id),
                                            .rules = slice_str(rules)});
}

/* The accessor of the token is its secret. */
static void write_token(enum reg_acl_verb verb,
                        const char *secret,
                        const char *policy,
                        int64_t expires_ns)
{
    unsigned char hash[REG_ACL_HASH];
    struct buf policies = BUF_INIT;
    struct reg_list_builder list;
    reg_list_begin(&list, &policies);
    reg_list_add(&list, slice_str(policy));
    acl_secret_hash(slice_of(salt, sizeof salt), slice_str(secret), hash);
    apply_acl_object(verb, (struct reg_acl){.kind = REG_ACL_TOKEN,
                                            .id = slice_str(secret),
                                            .secret = slice_of((const char *)hash, sizeof hash),
                                            .config = SLICE_LIT("hidden"),
                                            .policies = reg_list_end(&list),
                                            .expires_ns = expires_ns});
    buf_fini(&policies);
}

static bool has_acl_object(enum reg_acl_kind kind, const char *id)
{
    struct reg_acl object;
    reg_read_begin(F.agent.rd);
    const bool found = reg_acl_find(F.agent.rd, kind, slice_str(id), &object);
    reg_read_end(F.agent.rd);
    return found;
}

static void test_one_token_must_read_the_service_and_all_nodes(void **state)
{
    (void)state;
    enable_acls();
    write_policy(REG_ACL_CREATE, "p1", READ_WEB);
    write_policy(REG_ACL_CREATE, "p2", READ_NODES);
    write_token(REG_ACL_CREATE, "t1", "p1", 0);
    write_token(REG_ACL_CREATE, "t2", "p2", 0);
    add_instance("n1", "w1", "web");
    F.hello.tokens = (struct agent_tokens){.agent = SLICE_LIT("t1"), .dns = SLICE_LIT("t2")};
    connect_agent();
    assert_int_equal(fetch(REG_CACHE_SERVICE, "web"), E_DENIED);
    assert_int_equal(fetch(REG_CACHE_NODE, "n1"), E_DENIED);

    write_policy(REG_ACL_UPDATE, "p2", READ_NODES READ_WEB);
    assert_int_equal(fetch(REG_CACHE_SERVICE, "web"), E_DENIED); /* the denial is cached */
    subscriptions_tokens_changed(F.subscriptions);
    assert_int_equal(fetch(REG_CACHE_SERVICE, "web"), 0);
    assert_int_equal(fetch(REG_CACHE_NODE, "n1"), 0);
    assert_int_equal(fetch(REG_CACHE_SERVICE, "db"), E_DENIED);

    add_instance("n1", "hidden", "db");
    pass_barrier();
    assert_false(is_cached(REG_CACHE_NODE, "n1"));
    assert_false(wire_contains("hidden"));

    write_policy(REG_ACL_UPDATE, "p2", READ_NODES);
    pass_barrier();
    assert_false(is_cached(REG_CACHE_SERVICE, "web"));
    assert_int_equal(counts_of(&F.agent).instances, 0);
}

static void test_a_subscription_ends_when_its_token_expires(void **state)
{
    (void)state;
    enable_acls();
    write_policy(REG_ACL_CREATE, "p", READ_NODES READ_WEB);
    write_token(REG_ACL_CREATE, "forever", "p", 0);
    F.hello.tokens.agent = SLICE_LIT("forever");
    connect_agent();
    assert_int_equal(fetch(REG_CACHE_SERVICE, "web"), 0);
    write_token(REG_ACL_CREATE, "brief", "p", clock_wall_ns() + 100000000);
    subscriber_set_tokens(F.subscriber, &(struct agent_tokens){.agent = SLICE_LIT("brief")});
    for (deliver_all(); is_cached(REG_CACHE_SERVICE, "web"); deliver_all()) {
        (void)uv_run(&F.loop, UV_RUN_ONCE);
    }
}

static void test_tokens_share_policies_until_the_last_is_deleted(void **state)
{
    (void)state;
    enable_acls();
    write_policy(REG_ACL_CREATE, "p", READ_WEB);
    write_token(REG_ACL_CREATE, "t1", "p", 0);
    connect_agent();
    assert_int_equal(fetch(REG_CACHE_TOKEN, "t1"), 0);
    assert_int_equal(fetch(REG_CACHE_TOKEN, "t2"), 0);
    assert_true(has_acl_object(REG_ACL_TOKEN, "t1"));
    assert_false(has_acl_object(REG_ACL_TOKEN, "t2"));
    assert_false(wire_contains("hidden"));

    write_token(REG_ACL_CREATE, "t2", "p", 0);
    write_token(REG_ACL_DELETE, "t1", "p", 0);
    pass_barrier();
    assert_false(has_acl_object(REG_ACL_TOKEN, "t1"));
    assert_true(has_acl_object(REG_ACL_TOKEN, "t2"));
    assert_true(has_acl_object(REG_ACL_POLICY, "p"));

    write_policy(REG_ACL_DELETE, "p", "");
    pass_barrier();
    assert_false(has_acl_object(REG_ACL_POLICY, "p"));
    write_policy(REG_ACL_CREATE, "p", READ_WEB);
    pass_barrier();
    assert_true(has_acl_object(REG_ACL_POLICY, "p"));
    write_token(REG_ACL_DELETE, "t2", "p", 0);
    pass_barrier();
    assert_false(has_acl_object(REG_ACL_POLICY, "p"));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, fixture_setup, fixture_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_updates_have_no_secrets_and_create_no_local_check),
        TEST(test_a_local_check_keeps_its_identity_and_definition),
        TEST(test_local_indexes_exist_only_while_disconnected),
        TEST(test_a_server_index_that_equals_a_local_one_is_still_a_change),
        TEST(test_a_new_cluster_replaces_records_with_the_same_indexes),
        TEST(test_a_recovered_cluster_replaces_records_with_the_same_indexes),
        TEST(test_only_differences_are_sent),
        TEST(test_a_deleted_check_of_a_renamed_instance_leaves_the_cache),
        TEST(test_a_backlog_holds_back_updates_and_the_barrier),
        TEST(test_an_older_update_closes_the_connection),
        TEST(test_fetches_share_a_subscription_and_fail_with_the_connection),
        TEST(test_unknown_names_have_their_own_limit),
        TEST(test_a_service_that_is_too_large_is_denied),
        TEST(test_the_retained_records_of_a_large_service_are_never_stale),
        TEST(test_only_a_clean_restart_keeps_the_cache),
        TEST(test_the_state_of_a_server_is_not_used_as_a_cache),
        TEST(test_one_token_must_read_the_service_and_all_nodes),
        TEST(test_a_subscription_ends_when_its_token_expires),
        TEST(test_tokens_share_policies_until_the_last_is_deleted),
    };
    log_set_level(LOG_LEVEL_ERROR);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
