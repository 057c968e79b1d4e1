/* A registration never replaces the service or check ID of a service that its token may not write,
 * even if that service registers and deregisters while the request is being authorized.
 *
 * A linker wrap of reg_read_end() changes the catalog between the read transactions of a request.
 * The foreign instance exists during a range of these reads, and the test tries every range. It is
 * always registered again before the command of the request is applied. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

#include "api/http/request/request.h"
#include "registry/acl/acl_builtin.h"
#include "tests/support/api.h"

#define POLICY_ID "11111111-1111-4111-8111-111111111111"
#define TOKEN_ID "22222222-2222-4222-8222-222222222222"

enum { READS_MAX = 64 };

static const struct registration {
    const char *path;
    const char *body;
    int denied_status;
} registrations[] = {
    {"/v1/agent/service/register", "{\"ID\":\"id\",\"Name\":\"own\"}", 403},
    {"/v1/agent/check/register", "{\"Name\":\"service:id\",\"ServiceID\":\"own\",\"TTL\":\"1h\"}",
     403},
    {"/v1/catalog/register",
     "{\"Node\":\"one\",\"SkipNodeUpdate\":true,\"Service\":{\"ID\":\"id\",\"Service\":\"own\"}}",
     403},
    {"/v1/txn",
     "[{\"Service\":{\"Verb\":\"set\",\"Node\":\"one\","
     "\"Service\":{\"ID\":\"id\",\"Service\":\"own\"}}}]",
     409},
    {"/v1/txn",
     "[{\"Check\":{\"Verb\":\"set\","
     "\"Check\":{\"Node\":\"one\",\"CheckID\":\"service:id\",\"ServiceID\":\"own\"}}}]",
     409},
};

static struct test_api api;
static struct test_client client;
static struct acl_config config;

static struct race {
    bool active;
    bool proposed;
    unsigned n_reads;       /* completed by the request so far */
    unsigned register_at;   /* the first read that sees the foreign instance */
    unsigned deregister_at; /* the first read that no longer sees it */
} race;

static void register_foreign(void)
{
    const struct reg_result result =
        test_service(&api.store, "one", "id", "foreign", "", 80, NULL, "passing");
    assert_int_equal(result.status, 0);
}

static void deregister_foreign(void)
{
    assert_int_equal(test_deregister(&api.store, "one", "id", "").status, 0);
}

static void prepare_next_read(void)
{
    if (race.n_reads == race.register_at) {
        register_foreign();
    }
    if (race.n_reads == race.deregister_at) {
        deregister_foreign();
    }
}

/* NOLINTBEGIN(clang-diagnostic-reserved-identifier) */
void __real_reg_read_end(struct reg_reader *reader);
void __wrap_reg_read_end(struct reg_reader *reader);
/* NOLINTEND(clang-diagnostic-reserved-identifier) */

void __wrap_reg_read_end(struct reg_reader *reader)
{
    __real_reg_read_end(reader);
    if (reader == api.reader && race.active) {
        race.n_reads++;
        prepare_next_read();
    }
}

static int propose_after_foreign(struct reg_proposer *proposer, struct reg_proposal *proposal)
{
    race.active = false;
    race.proposed = true;
    register_foreign();
    return test_api_propose(proposer, proposal);
}

/* Sends a registration with the token of the service "own", and returns the HTTP status. */
static int send_registration(const char *path, const char *body)
{
    char text[512];
    const int size = snprintf(text, sizeof text,
                              "PUT %s HTTP/1.1\r\nHost: a\r\nX-Consul-Token: secret\r\n"
                              "Content-Length: %zu\r\n\r\n%s",
                              path, strlen(body), body);
    assert_in_range(size, 1, sizeof text - 1);
    assert_int_equal(send(client.fd, text, (size_t)size, 0), size);
    test_client_wait(&api, &client);
    return client.status;
}

static void assert_denied(const struct registration *request, unsigned from, unsigned until)
{
    deregister_foreign();
    race = (struct race){.active = true, .register_at = from, .deregister_at = until};
    prepare_next_read();
    const int status = send_registration(request->path, request->body);
    race.active = false;
    if (status != request->denied_status) {
        fail_msg("%s %s with the ID in use during reads [%u, %u): %d %s", request->path,
                 request->body, from, until, status, client.body.p);
    }
}

static void a_foreign_id_is_never_replaced(void **state)
{
    (void)state;
    for (size_t i = 0; i < sizeof registrations / sizeof registrations[0]; i++) {
        /* With a free ID, the request passes the authorization and performs all of its reads. */
        assert_denied(&registrations[i], 0, 0);
        assert_true(race.proposed);
        const unsigned n_reads = race.n_reads;
        assert_in_range(n_reads, 1, READS_MAX);
        for (unsigned from = 0; from < n_reads; from++) {
            for (unsigned until = from + 1; until <= n_reads; until++) {
                assert_denied(&registrations[i], from, until);
            }
        }
    }
}

static void apply_acl(enum reg_acl_verb verb, const struct reg_acl *object)
{
    struct buf command = BUF_INIT;
    reg_command_acl(&command, &(struct reg_acl_op){.verb = (uint8_t)verb, .object = *object});
    assert_int_equal(test_store_apply(&api.store, &command, 0).status, 0);
    buf_fini(&command);
}

static void create_token(void)
{
    static const char salt[REG_ACL_SALT] = "0123456789abcde";
    const struct reg_acl settings = {
        .kind = REG_ACL_SYSTEM, .id = SLICE_LIT("system"), .secret = slice_of(salt, sizeof salt)};
    const struct reg_acl policy = {.kind = REG_ACL_POLICY,
                                   .id = SLICE_LIT(POLICY_ID),
                                   .name = SLICE_LIT("own"),
                                   .rules = SLICE_LIT("service \"own\" { policy = \"write\" }")};
    apply_acl(REG_ACL_INIT, &settings);
    apply_acl(REG_ACL_CREATE, &policy);

    unsigned char hash[REG_ACL_HASH];
    struct buf policies = BUF_INIT;
    struct reg_list_builder builder;
    acl_secret_hash(settings.secret, SLICE_LIT("secret"), hash);
    reg_list_begin(&builder, &policies);
    reg_list_add(&builder, policy.id);
    apply_acl(REG_ACL_CREATE, &(struct reg_acl){.kind = REG_ACL_TOKEN,
                                                .id = SLICE_LIT(TOKEN_ID),
                                                .secret = slice_of((const char *)hash, sizeof hash),
                                                .policies = reg_list_end(&builder)});
    buf_fini(&policies);
}

static int setup(void **state)
{
    (void)state;
    config = (struct acl_config){.datacenter = "dc1", .node = "one"};
    acl_config_init(&config);
    test_api_init(&api);
    api.server.acl = &config;
    api.open[0] = api.open[1] = true;
    test_api_start(&api);
    /* The reads of the periodic timer would be counted as those of a request. */
    assert_int_equal(uv_timer_stop(&api.loop->tick), 0);
    create_token();
    assert_int_equal(test_node(&api.store, "one", "10.0.0.1").status, 0);
    test_client_open(&api, &client);
    assert_int_equal(send_registration("/v1/agent/service/register", "{\"Name\":\"own\"}"), 200);
    api.proposer.propose = propose_after_foreign;
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_client_close(&client, false);
    test_api_stop(&api);
    acl_config_fini(&config);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_foreign_id_is_never_replaced, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
