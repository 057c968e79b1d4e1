/* cluster/server/vetting.h: the HELLO and the commands that a server accepts from an agent. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "cluster/server/vetting.h"
#include "registry/machine/command_table.h"
#include "tests/support/store.h"

#define ACCESSOR "aaaaaaaa-0000-4000-8000-000000000001"
#define SECRET "web-secret"

static struct test_store store;
static struct acl_config config;
static struct vet_context context;
static struct buf vetted;
static struct errmsg why;

static void apply(struct buf *command)
{
    assert_int_equal(test_store_apply(&store, command, 0).status, 0);
    buf_fini(command);
}

static int setup(void **state)
{
    (void)state;
    struct buf command = BUF_INIT;
    const struct reg_check health = {.check_id = SLICE_LIT("serfHealth"),
                                     .origin = REG_ORIGIN_SYSTEM};
    test_store_open(&store);
    reg_command_register(&command, &(struct reg_register){.flags = REG_REG_NODE,
                                                          .node.name = SLICE_LIT("host"),
                                                          .checks = &health,
                                                          .n_checks = 1});
    apply(&command);
    assert_int_equal(test_service(&store, "host", "db", "db", "", 1, NULL, NULL).status, 0);
    context = (struct vet_context){.store = store.reg,
                                   .reader = store.rd,
                                   .decoded = reg_decoded_new(),
                                   .node = SLICE_LIT("host")};
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    if (context.tokens != NULL) {
        acl_book_free(context.tokens);
        acl_config_fini(&config);
    }
    reg_decoded_free(context.decoded);
    buf_fini(&vetted);
    test_store_close(&store);
    return 0;
}

static void apply_acl(enum reg_acl_verb verb, struct reg_acl object)
{
    struct buf command = BUF_INIT;
    reg_command_acl(&command, &(struct reg_acl_op){.verb = (uint8_t)verb, .object = object});
    apply(&command);
    reg_reader_sync(store.rd);
}

/* Turns ACLs on, with a token that may write the service "web". It is the server's default. */
static void enable_acls(void)
{
    const struct slice salt = SLICE_LIT("0123456789abcdef");
    unsigned char hash[REG_ACL_HASH];
    struct buf services = BUF_INIT;
    struct reg_list_builder builder;
    reg_list_begin(&builder, &services);
    reg_list_add(&builder, SLICE_LIT("web"));
    reg_list_add(&builder, SLICE_LIT(""));
    acl_secret_hash(salt, SLICE_LIT(SECRET), hash);
    apply_acl(REG_ACL_INIT,
              (struct reg_acl){.kind = REG_ACL_SYSTEM, .id = SLICE_LIT("system"), .secret = salt});
    apply_acl(REG_ACL_CREATE, (struct reg_acl){.kind = REG_ACL_TOKEN,
                                               .id = SLICE_LIT(ACCESSOR),
                                               .secret = slice_of((char *)hash, sizeof hash),
                                               .services = reg_list_end(&builder)});
    buf_fini(&services);
    config = (struct acl_config){.datacenter = "dc1", .node = "server"};
    acl_config_init(&config);
    assert_int_equal(acl_own_set(&config, ACL_OWN_DEFAULT, SLICE_LIT(SECRET), NULL), 0);
    context.tokens = acl_book_new(store.rd, &config);
}

/* Vets and frees @command. */
static int vet(struct buf *command, const char *token)
{
    const struct agent_command received = {.token = slice_str(token),
                                           .address = SLICE_LIT("127.0.0.1"),
                                           .note = SLICE_LIT("deploy"),
                                           .command = buf_slice(command)};
    buf_reset(&vetted);
    const int rc = vet_command(&context, &received, &vetted, &why);
    buf_fini(command);
    return rc;
}

static struct reg_check check;

static struct reg_register web(void)
{
    check = (struct reg_check){.check_id = SLICE_LIT("ping"),
                               .service_id = SLICE_LIT("web"),
                               .type = SLICE_LIT("http"),
                               .interval = SLICE_LIT("10s"),
                               .origin = REG_ORIGIN_AGENT};
    return (struct reg_register){
        .flags = REG_REG_SERVICE | REG_REG_KEEP_STATUS,
        .node.name = SLICE_LIT("host"),
        .service = {.id = SLICE_LIT("web"), .name = SLICE_LIT("web"), .origin = REG_ORIGIN_FILE},
        .checks = &check,
        .n_checks = 1};
}

static int vet_registration(const struct reg_register *registration, const char *token)
{
    struct buf command = BUF_INIT;
    reg_command_register(&command, registration);
    return vet(&command, token);
}

static int vet_removal(const char *node, const char *service, const char *check_id)
{
    struct buf command = BUF_INIT;
    reg_command_deregister(&command, &(struct reg_deregister){.node = slice_str(node),
                                                              .service_id = slice_str(service),
                                                              .check_id = slice_str(check_id)});
    return vet(&command, SECRET);
}

static int vet_result(const char *check_id, const char *status, struct slice output)
{
    struct buf command = BUF_INIT;
    reg_command_check_status(&command, &(struct reg_check_status){.node = SLICE_LIT("host"),
                                                                  .check_id = slice_str(check_id),
                                                                  .status = slice_str(status),
                                                                  .output = output});
    return vet(&command, "");
}

static void register_web(void)
{
    const struct reg_register registration = web();
    assert_int_equal(vet_registration(&registration, SECRET), 0);
    apply(&vetted);
}

static bool vetted_contains(const char *text)
{
    return memmem(vetted.p, vetted.len, text, strlen(text)) != NULL;
}

static void a_registration_loses_its_secrets_and_gets_its_author(void **state)
{
    (void)state;
    struct buf command = BUF_INIT;
    struct reg_register registration = web();
    enable_acls();
    registration.service.token = SLICE_LIT("hidden");
    check.probe = (struct reg_probe){.kind = REG_PROBE_HTTP, .target = SLICE_LIT("hidden")};
    check.definition = SLICE_LIT("{\"HTTP\":\"hidden\"}");
    reg_command_register(&command, &registration);
    reg_command_sign(&command, &(struct reg_author){.server = SLICE_LIT("hidden")});
    assert_int_equal(vet(&command, SECRET), 0);
    assert_false(vetted_contains("hidden") || vetted_contains(SECRET));
    assert_true(vetted_contains("http") && vetted_contains("10s"));

    uint8_t type = (uint8_t)vetted.p[4];
    struct slice body = slice_from(buf_slice(&vetted), 5);
    struct slice signature;
    struct reg_author author;
    assert_int_equal(reg_author_split(&type, &body, &signature), 0);
    assert_int_equal(reg_author_decode(signature, &author), 0);
    assert_true(slice_is(author.accessor, ACCESSOR) && slice_is(author.server, "host"));
    assert_true(slice_is(author.address, "127.0.0.1") && slice_is(author.note, "deploy"));
}

#define ASSERT_REJECTED(change, code)                           \
    do {                                                        \
        struct reg_register command = web();                    \
        change;                                                 \
        assert_int_equal(vet_registration(&command, ""), code); \
    } while (0)

static void a_registration_cannot_act_for_others(void **state)
{
    (void)state;
    ASSERT_REJECTED(command.node.name = SLICE_LIT("other"), E_DENIED);
    ASSERT_REJECTED(command.flags |= REG_REG_NODE, E_DENIED);
    ASSERT_REJECTED(command.flags |= REG_REG_UNIQUE_ID, E_DENIED);
    ASSERT_REJECTED(command.service.origin = REG_ORIGIN_SYSTEM, E_DENIED);
    ASSERT_REJECTED(command.service.origin = REG_ORIGIN_CLUSTER, E_DENIED);
    ASSERT_REJECTED(check.origin = REG_ORIGIN_CATALOG, E_DENIED);
    ASSERT_REJECTED(check.check_id = SLICE_LIT("serfHealth"), E_DENIED);
}

static void a_malformed_registration_is_rejected(void **state)
{
    (void)state;
    ASSERT_REJECTED(command.service.name.len = 0, E_INVAL);
    ASSERT_REJECTED(command.service.proxy = SLICE_LIT("{},\"Injected\":1"), E_INVAL);
    ASSERT_REJECTED(command.service.weight_passing = -1, E_INVAL);
    ASSERT_REJECTED(command.service.tags.raw = SLICE_LIT("\1\0"), E_INVAL);
    ASSERT_REJECTED(check.status = SLICE_LIT("unknown"), E_INVAL);
    ASSERT_REJECTED((command.flags = 0, command.n_checks = 0), E_INVAL);
}

static void a_registration_needs_its_own_token(void **state)
{
    (void)state;
    struct reg_register registration = web();
    enable_acls();
    assert_int_equal(vet_registration(&registration, ""), E_DENIED);
    assert_non_null(
        strstr(why.text, "anonymous token lacks permission 'service:write' on \"web\""));
    assert_int_equal(vet_registration(&registration, "unknown"), E_DENIED);
    assert_string_equal(why.text, "ACL not found");
    registration.service.id = check.service_id = SLICE_LIT("db");
    assert_int_equal(vet_registration(&registration, SECRET), E_DENIED);
    assert_string_equal(why.text, "Permission denied: token with AccessorID '" ACCESSOR
                                  "' lacks permission 'service:write' on \"db\"");
    assert_false(vet_may_write_node(&context, SLICE_LIT(SECRET), SLICE_LIT("")));
}

static void an_agent_removes_its_entries_after_their_token_is_deleted(void **state)
{
    (void)state;
    enable_acls();
    register_web();
    assert_int_equal(vet_removal("host", "db", ""), E_DENIED);
    apply_acl(REG_ACL_DELETE, (struct reg_acl){.kind = REG_ACL_TOKEN, .id = SLICE_LIT(ACCESSOR)});
    assert_int_equal(vet_result("ping", "passing", SLICE_LIT("")), 0);
    assert_int_equal(vet_removal("host", "", "ping"), 0);
    assert_int_equal(vet_removal("host", "web", ""), 0);
    assert_true(vetted_contains("web"));
}

static void an_agent_cannot_remove_a_node_or_its_health(void **state)
{
    (void)state;
    assert_int_equal(vet_removal("host", "", ""), E_DENIED);
    assert_int_equal(vet_removal("host", "", "serfHealth"), E_DENIED);
    assert_int_equal(vet_removal("other", "web", ""), E_DENIED);
    assert_int_equal(vet_removal("host", "unknown", ""), 0);
    assert_int_equal(vetted.len, 0);
}

static void a_reservation_needs_no_token_and_changes_nothing(void **state)
{
    (void)state;
    struct buf command = BUF_INIT;
    enable_acls();
    agent_reservation_encode(&command, SLICE_LIT("other"));
    assert_int_equal(vet(&command, ""), E_DENIED);
    agent_reservation_encode(&command, SLICE_LIT("host"));
    assert_int_equal(vet(&command, ""), 0);
    const uint64_t before = reg_published_index(store.reg);
    const struct reg_result result = test_store_apply(&store, &vetted, 0);
    assert_int_equal(result.status, 0);
    assert_false(result.changed);
    assert_true(result.index > before);
}

static void a_result_needs_a_check_of_the_agent_and_is_truncated(void **state)
{
    (void)state;
    static char output[2 * VET_OUTPUT_MAX];
    register_web();
    assert_int_equal(vet_result("serfHealth", "passing", SLICE_LIT("")), E_DENIED);
    assert_int_equal(vet_result("unknown", "passing", SLICE_LIT("")), E_NOTFOUND);
    assert_int_equal(vet_result("ping", "fine", SLICE_LIT("")), E_INVAL);
    assert_int_equal(vet_result("ping", "passing", slice_of(output, sizeof output)), 0);
    assert_in_range(vetted.len, VET_OUTPUT_MAX, VET_OUTPUT_MAX + 200);
}

static void an_agent_sets_only_its_own_coordinate(void **state)
{
    (void)state;
    struct buf command = BUF_INIT;
    reg_command_coord(&command, &(struct reg_coord){.node = SLICE_LIT("host")});
    assert_int_equal(vet(&command, ""), 0);
    reg_command_coord(&command, &(struct reg_coord){.node = SLICE_LIT("other")});
    assert_int_equal(vet(&command, ""), E_DENIED);
    enable_acls();
    reg_command_coord(&command, &(struct reg_coord){.node = SLICE_LIT("host")});
    assert_int_equal(vet(&command, SECRET), E_DENIED);
}

static struct agent_hello valid_hello(void)
{
    return (struct agent_hello){
        .feature_version = FEATURE_VERSION,
        .datacenter = SLICE_LIT("dc1"),
        .version = SLICE_LIT("1.16.4"),
        .release = SLICE_LIT("9.8.7"),
        .node = {
            .id = SLICE_LIT(ACCESSOR), .name = SLICE_LIT("host"), .address = SLICE_LIT("fd00::7")}};
}

#define ASSERT_REFUSED(change, word)                                       \
    do {                                                                   \
        struct agent_hello hello = valid_hello();                          \
        change;                                                            \
        assert_int_equal(vet_hello(&hello, "dc1", "host", &why), E_INVAL); \
        assert_non_null(strstr(why.text, word));                           \
    } while (0)

static void a_refused_hello_names_the_setting(void **state)
{
    (void)state;
    const struct agent_hello valid = valid_hello();
    assert_int_equal(vet_hello(&valid, "dc1", "host", &why), 0);
    assert_int_equal(vet_hello(&valid, "dc1", "", &why), 0);
    ASSERT_REFUSED(hello.node.name = SLICE_LIT("a\0b"), "node_name");
    ASSERT_REFUSED(hello.node.id = SLICE_LIT("1"), "node_id");
    ASSERT_REFUSED(hello.node.address = SLICE_LIT("0.0.0.0"), "advertise_addr");
    ASSERT_REFUSED(hello.node.meta.raw = SLICE_LIT("\1\0\0\0\0\0"), "node_meta");
    ASSERT_REFUSED(hello.node.locality = SLICE_LIT("{"), "locality");
    ASSERT_REFUSED(hello.release = SLICE_LIT("\033[2J"), "version");
    ASSERT_REFUSED(hello.datacenter = SLICE_LIT("dc2"), "datacenter");
    ASSERT_REFUSED(hello.node.name = SLICE_LIT("other"), "certificate");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_registration_loses_its_secrets_and_gets_its_author),
        TEST(a_registration_cannot_act_for_others),
        TEST(a_malformed_registration_is_rejected),
        TEST(a_registration_needs_its_own_token),
        TEST(an_agent_removes_its_entries_after_their_token_is_deleted),
        TEST(an_agent_cannot_remove_a_node_or_its_health),
        TEST(a_reservation_needs_no_token_and_changes_nothing),
        TEST(a_result_needs_a_check_of_the_agent_and_is_truncated),
        TEST(an_agent_sets_only_its_own_coordinate),
        cmocka_unit_test(a_refused_hello_names_the_setting),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
