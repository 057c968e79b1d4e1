/* Tokens at the door: nobody gets what was rendered for somebody else, and who waits is answered
 * when their rights change. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include <sys/socket.h>

#include "api/endpoint_table.h"
#include "registry/acl/acl_builtin.h"
#include "tests/support/api.h"

#define READER "11111111-1111-4111-8111-111111111111"
#define TWIN "22222222-2222-4222-8222-222222222222"
#define OTHER "33333333-3333-4333-8333-333333333333"
#define POLICY "44444444-4444-4444-8444-444444444444"

static const char salt[REG_ACL_SALT] = "0123456789abcde";
static struct test_api t;
static struct acl_config config;

static void apply(enum reg_acl_verb verb, const struct reg_acl *a)
{
    struct buf cmd = BUF_INIT;
    reg_command_acl(&cmd, &(struct reg_acl_op){.verb = (uint8_t)verb, .object = *a});
    assert_int_equal(test_store_apply(&t.store, &cmd, 0).status, 0);
    buf_fini(&cmd);
}

static void token(enum reg_acl_verb verb, const char *id, const char *secret, const char *policy)
{
    unsigned char hash[REG_ACL_HASH];
    struct buf b = BUF_INIT;
    struct reg_list_builder lb;
    acl_secret_hash(slice_of(salt, sizeof salt), slice_str(secret), hash);
    reg_list_begin(&lb, &b);
    if (policy != NULL) {
        reg_list_add(&lb, slice_str(policy));
    }
    apply(verb, &(struct reg_acl){.kind = REG_ACL_TOKEN,
                                  .id = slice_str(id),
                                  .secret = slice_of((const char *)hash, sizeof hash),
                                  .policies = reg_list_end(&lb)});
    buf_fini(&b);
}

static int start_with(bool silent)
{
    config = (struct acl_config){.datacenter = "dc1", .node = "one", .cluster_enables = silent};
    acl_config_init(&config);
    test_api_init(&t);
    t.server.acl = &config;
    t.open[0] = t.open[1] = true;
    test_api_start(&t);
    test_put(&t.store, "a", "1");
    test_put(&t.store, "b", "2");
    apply(REG_ACL_INIT, &(struct reg_acl){.kind = REG_ACL_SYSTEM,
                                          .id = SLICE_LIT("system"),
                                          .secret = slice_of(salt, sizeof salt)});
    apply(REG_ACL_CREATE, &(struct reg_acl){.kind = REG_ACL_POLICY,
                                            .id = slice_str(POLICY),
                                            .name = SLICE_LIT("p"),
                                            .rules = SLICE_LIT("key \"a\" { policy = \"read\" }")});
    token(REG_ACL_CREATE, READER, "reader", POLICY);
    token(REG_ACL_CREATE, TWIN, "twin", POLICY);
    token(REG_ACL_CREATE, OTHER, "other", NULL);
    return 0;
}

static int start(void **state)
{
    (void)state;
    return start_with(false);
}

/* The configuration says nothing of ACLs. */
static int start_silent(void **state)
{
    (void)state;
    return start_with(true);
}

static int stop(void **state)
{
    (void)state;
    test_api_stop(&t);
    acl_config_fini(&config);
    return 0;
}

/* "GET @target" with a token in its header. */
static void send_as(struct test_client *c, const char *target, const char *secret)
{
    char line[256];
    int n = snprintf(line, sizeof line, "GET %s HTTP/1.1\r\nX-Consul-Token: %s\r\nX-Rest:", target,
                     secret);
    assert_true(n > 0 && (size_t)n < sizeof line);
    test_client_send(c, line);
}

static void assert_gets(struct test_client *c,
                        const char *target,
                        const char *secret,
                        const char *body)
{
    send_as(c, target, secret);
    test_client_wait(&t, c);
    if (strcmp(c->body.p, body) != 0) {
        fail_msg("%s as %s: %d %s", target, secret, c->status, c->body.p);
    }
}

/* Sends "METHOD target" with the token @secret and @body, and returns the response body. */
static const char *request_as(struct test_client *c,
                              const char *line,
                              const char *secret,
                              const char *body)
{
    char text[1024];
    int n = snprintf(text, sizeof text,
                     "%s HTTP/1.1\r\nHost: a\r\nX-Consul-Token: %s\r\nContent-Length: "
                     "%zu\r\n\r\n%s",
                     line, secret, strlen(body), body);
    assert_true(n > 0 && (size_t)n < sizeof text);
    assert_int_equal(send(c->fd, text, (size_t)n, 0), n);
    test_client_wait(&t, c);
    return c->body.p;
}

/* "METHOD target" with @body, as the manager. */
static const char *manage(struct test_client *c, const char *line, const char *body)
{
    return request_as(c, line, "manager", body);
}

/* Earlier releases stored such tokens. The API no longer creates them. */
static void a_stored_local_token_with_datacenters_can_be_updated_and_cloned(void **state)
{
#define SCOPED "55555555-5555-4555-8555-555555555555"
#define WEB_IN_DC1 "{\"ServiceName\":\"web\",\"Datacenters\":[\"dc1\"]}"
    const unsigned char hash[REG_ACL_HASH] = {1};
    struct buf storage = BUF_INIT;
    struct reg_list_builder services;
    struct test_client c;
    (void)state;
    token(REG_ACL_UPDATE, OTHER, "other", ACL_MANAGEMENT_ID);
    reg_list_begin(&services, &storage);
    reg_list_add(&services, SLICE_LIT("web"));
    reg_list_add(&services, SLICE_LIT("dc1"));
    apply(REG_ACL_CREATE, &(struct reg_acl){.kind = REG_ACL_TOKEN,
                                            .id = SLICE_LIT(SCOPED),
                                            .secret = slice_of((const char *)hash, sizeof hash),
                                            .local = true,
                                            .services = reg_list_end(&services)});
    buf_fini(&storage);
    test_client_open(&t, &c);

    const char *body = request_as(&c, "PUT /v1/acl/token/" SCOPED, "other",
                                  "{\"Local\":true,\"ServiceIdentities\":[" WEB_IN_DC1 "]}");
    assert_int_equal(c.status, 200);
    assert_non_null(strstr(body, WEB_IN_DC1));

    body = request_as(&c, "PUT /v1/acl/token/" SCOPED "/clone", "other", "{}");
    assert_int_equal(c.status, 200);
    assert_non_null(strstr(body, WEB_IN_DC1));

    body = request_as(&c, "PUT /v1/acl/token/" SCOPED, "other",
                      "{\"Local\":true,\"ServiceIdentities\":[" WEB_IN_DC1
                      ",{\"ServiceName\":\"db\",\"Datacenters\":[\"dc1\"]}]}");
    assert_int_equal(c.status, 500);
    assert_non_null(strstr(body, "\"db\" cannot specify a list of datacenters"));
    test_client_close(&c, false);
#undef WEB_IN_DC1
#undef SCOPED
}

static void what_is_stored_is_checked_as_in_consul(void **state)
{
    static const struct {
        const char *line, *body;
        int status;
        const char *says;
    } rows[] = {
        {"GET /v1/acl/policy/x", "", 500,
         "failed acl policy lookup: index error: UUID must be 36 characters"},
        {"DELETE /v1/acl/role/x", "", 500, "failed acl role lookup: index error"},
        {"GET /v1/acl/tokens?policy=x", "", 500, "failed acl token lookup: index error"},
        {"GET /v1/acl/tokens?policy=&role=" POLICY "&servicename=", "", 200, "[]"},
        {"GET /v1/acl/tokens?authmethod=a&servicename=s", "", 500,
         "can only filter by one of policy, role, serviceName, or methodName at a time"},
        {"GET /v1/acl/auth-method/x", "", 404, "Requested auth method does not exist"},
        {"PUT /v1/acl/policy", "{\"Name\":\"global-management\"}", 500, "already exists"},
        {"PUT /v1/acl/policy", "{\"Name\":\"x\",\"Rules\":\"acl=\\\"read\\\" acl=\\\"read\\\"\"}",
         500, "Each argument can only be defined once"},
        {"PUT /v1/acl/token", "{\"AuthMethod\":\"x\"}", 500, "disallowed outside of login"},
        {"PUT /v1/acl/token", "{\"Name\":\"deploy\"}", 200, "\"Name\":\"deploy\""},
        {"PUT /v1/acl/token/" READER, "{\"Name\":\"again\"}", 200, "\"Name\":\"again\""},
        {"PUT /v1/acl/token/" READER "/clone", "{}", 200, "\"Name\":\"again\""},
        {"PUT /v1/acl/token/" READER "/clone", "{\"Name\":\"b\"}", 200, "\"Name\":\"b\""},
        {"PUT /v1/acl/token",
         "{\"TemplatedPolicies\":[{\"TemplateName\":\"builtin/node\","
         "\"TemplateVariables\":{\"Name\":\"shop\"}}]}",
         200, "shop"},
        {"GET /v1/acl/tokens?servicename=shop", "", 200, "[]"},
        {"PUT /v1/acl/token",
         "{\"TemplatedPolicies\":[{\"TemplateName\":\"builtin/service\","
         "\"TemplateVariables\":{\"Name\":\"shop\"}}]}",
         200, "shop"},
        {"GET /v1/acl/tokens?servicename=SHOP", "", 200, "builtin/service"},
        {"PUT /v1/acl/token/" READER, "{\"AuthMethod\":\"x\"}", 500, "Cannot change AuthMethod"},
        {"PUT /v1/acl/token/" READER, "{\"ExpirationTTL\":\"1h\"}", 500,
         "Cannot change expiration time"},
        {"PUT /v1/acl/role",
         "{\"Name\":\"r\",\"Policies\":[{\"Name\":\"p\"},{\"ID\":\"" POLICY
         "\"}],\"ServiceIdentities\":[{\"ServiceName\":\"a\",\"Datacenters\":[\"dc1\"]},"
         "{\"ServiceName\":\"a\"}],\"NodeIdentities\":[{\"NodeName\":\"n\",\"Datacenter\":\"dc1\"}"
         ",{\"NodeName\":\"n\",\"Datacenter\":\"dc1\"}]}",
         200,
         "\"Policies\":[{\"ID\":\"" POLICY "\",\"Name\":\"p\"}],\"ServiceIdentities\":"
         "[{\"ServiceName\":\"a\",\"Datacenters\":[\"dc1\"]}],"
         "\"NodeIdentities\":[{\"NodeName\":\"n\",\"Datacenter\":\"dc1\"}]"},
        {"POST /v1/internal/acl/authorize", "[{\"Resource\":\"x\",\"Access\":\"read\"}]", 400,
         "Invalid ACL resource requested: \"x\""},
        {"POST /v1/internal/acl/authorize", "[{\"Resource\":\"node\",\"Access\":\"list\"}]", 400,
         "Invalid access level for node resource: list"},
        {"POST /v1/internal/acl/authorize",
         "[{\"Resource\":\"key\",\"Segment\":\"a\",\"Access\":\"write-prefix\"},"
         "{\"Resource\":\"acl\",\"Access\":\"write\"}]",
         200, "{\"Resource\":\"acl\",\"Access\":\"write\",\"Allow\":true}"},
    };
    struct test_client c;
    (void)state;
    token(REG_ACL_CREATE, "77777777-7777-4777-8777-777777777777", "manager", ACL_MANAGEMENT_ID);
    test_client_open(&t, &c);
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        const char *says = manage(&c, rows[i].line, rows[i].body);
        if (c.status != rows[i].status || strstr(says, rows[i].says) == NULL) {
            fail_msg("%s %s: %d %s", rows[i].line, rows[i].body, c.status, says);
        }
    }
    test_client_close(&c, false);
}

/* ---- secrets that can be read again ---- */

static bool can_seal;

/* A seal that everybody could open, but only about its token. */
static bool seal(void *arg, struct slice accessor, struct slice secret, struct buf *out)
{
    (void)arg;
    if (can_seal) {
        buf_add_slice(out, accessor);
        buf_add_slice(out, secret);
    }
    return can_seal;
}

static bool open_seal(void *arg, struct slice accessor, struct slice sealed, struct buf *out)
{
    (void)arg;
    const bool good = can_seal && slice_starts(sealed, accessor);
    if (good) {
        buf_add(out, sealed.p + accessor.len, sealed.len - accessor.len);
    }
    return good;
}

#define MADE "88888888-8888-4888-8888-888888888888"
#define SECRET "99999999-9999-4999-8999-999999999999"
#define SHOWN "\"SecretID\":\"" SECRET "\""

static void assert_manager_sees(struct test_client *c,
                                const char *line,
                                const char *body,
                                bool sees)
{
    const char *says = manage(c, line, body);
    if (c->status != 200 || (strstr(says, SHOWN) != NULL) != sees ||
        strstr(says, "<hidden>") != NULL) {
        fail_msg("%s %s: %d %s", line, body, c->status, says);
    }
}

static void who_may_write_acls_reads_secrets_or_nothing_in_their_place(void **state)
{
    static const char made[] = "{\"AccessorID\":\"" MADE "\",\"SecretID\":\"" SECRET "\"}";
    struct test_client c;
    (void)state;
    can_seal = true;
    config.sealer = (struct acl_sealer){.arg = &can_seal, .seal = seal, .open = open_seal};
    token(REG_ACL_CREATE, "77777777-7777-4777-8777-777777777777", "manager", ACL_MANAGEMENT_ID);
    apply(REG_ACL_CREATE, &(struct reg_acl){.kind = REG_ACL_POLICY,
                                            .id = SLICE_LIT("55555555-5555-4555-8555-555555555555"),
                                            .name = SLICE_LIT("look"),
                                            .rules = SLICE_LIT("acl = \"read\"")});
    token(REG_ACL_CREATE, "66666666-6666-4666-8666-666666666666", "looker",
          "55555555-5555-4555-8555-555555555555");
    test_client_open(&t, &c);
    assert_manager_sees(&c, "PUT /v1/acl/token", made, true);
    assert_manager_sees(&c, "GET /v1/acl/token/" MADE, "", true);
    assert_manager_sees(&c, "GET /v1/acl/token/" MADE "?expanded", "", true);
    assert_manager_sees(&c, "GET /v1/acl/tokens", "", true);
    assert_manager_sees(&c, "PUT /v1/acl/token/" MADE, "{\"Description\":\"new\"}", true);
    assert_manager_sees(&c, "PUT /v1/acl/token/" MADE "/clone", "{}", false); /* it has its own */
    assert_manager_sees(&c, "GET /v1/acl/token/" READER, "", false);          /* from before */
    assert_null(strstr(c.body.p, "SecretID"));
    send_as(&c, "/v1/acl/token/" MADE, "looker");
    test_client_wait(&t, &c);
    if (strstr(c.body.p, "\"SecretID\":\"\\u003chidden") == NULL) {
        fail_msg("as a looker: %s", c.body.p);
    }
    can_seal = false; /* the key is gone: it stays as it is, for when it comes back */
    assert_manager_sees(&c, "GET /v1/acl/token/" MADE, "", false);
    assert_manager_sees(&c, "PUT /v1/acl/token/" MADE, "{\"Description\":\"newer\"}", false);
    can_seal = true;
    assert_manager_sees(&c, "GET /v1/acl/token/" MADE, "", true);
    test_client_close(&c, false);
}

static void a_query_may_be_written_before_its_token(void **state)
{
    static const char query[] =
        "{\"Name\":\"q\",\"Service\":{\"Service\":\"web\"},\"Token\":\"yet to come\"}";
    struct test_client c;
    (void)state;
    can_seal = true;
    config.sealer = (struct acl_sealer){.arg = &can_seal, .seal = seal, .open = open_seal};
    token(REG_ACL_CREATE, "77777777-7777-4777-8777-777777777777", "manager", ACL_MANAGEMENT_ID);
    (void)test_node(&t.store, "n1", "10.0.0.1");
    (void)test_service(&t.store, "n1", "web", "web", "", 80, NULL, "passing");
    test_client_open(&t, &c);
    assert_non_null(strstr(manage(&c, "POST /v1/query", query), "\"ID\""));
    assert_non_null(strstr(manage(&c, "GET /v1/query", ""), "\"Token\":\"yet to come\""));
    assert_non_null(strstr(manage(&c, "GET /v1/query/q/execute", ""), "ACL not found"));
    assert_int_equal(c.status, 403);
    token(REG_ACL_CREATE, MADE, "yet to come", ACL_MANAGEMENT_ID);
    assert_non_null(strstr(manage(&c, "GET /v1/query/q/execute", ""), "10.0.0.1"));
    can_seal = false; /* without a key it is neither told nor taken */
    assert_null(strstr(manage(&c, "GET /v1/query?pretty", ""), "yet to come"));
    assert_non_null(strstr(c.body.p, "hidden"));
    (void)manage(&c, "POST /v1/query",
                 "{\"Name\":\"r\",\"Service\":{\"Service\":\"web\"},\"Token\":\"nobody\"}");
    assert_int_equal(c.status, 403);
    test_client_close(&c, false);
}

static void kept_bodies_are_shared_by_rights_not_by_target(void **state)
{
    struct test_client c;
    char value[128];
    (void)state;
    test_client_open(&t, &c);
    for (int i = 0; i < 3; i++) { /* the later rounds are answered from what is kept */
        assert_gets(&c, "/v1/kv/?keys", "reader", "[\"a\"]");
        assert_string_equal(test_client_header(&c, "X-Consul-Results-Filtered-By-Acls", value),
                            "true");
        assert_gets(&c, "/v1/kv/?keys", "other", "[]");
        assert_gets(&c, "/v1/kv/?keys", "twin", "[\"a\"]");
        assert_gets(&c, "/v1/kv/?keys", "", "[]");
        assert_string_equal(test_client_header(&c, "X-Consul-Results-Filtered-By-Acls", value), "");
    }
    test_client_close(&c, false);
}

static void a_denial_says_what_is_missing_and_an_unknown_token_is_refused(void **state)
{
    char value[128];
    struct test_client c;
    (void)state;
    test_client_open(&t, &c);
    assert_gets(&c, "/v1/kv/b", "reader",
                "Permission denied: token with AccessorID '" READER
                "' lacks permission 'key:read' on "
                "\"b\"");
    assert_int_equal(c.status, 403);
    assert_string_equal(test_client_header(&c, "X-Acl-Missing-Rule", value),
                        "key \"b\" { policy = \"read\" }");
    assert_gets(&c, "/v1/kv/a", "nobody",
                "ACL system must be bootstrapped before making any requests that require "
                "authorization: ACL not found");
    assert_int_equal(c.status, 403);
    assert_string_equal(test_client_header(&c, "X-Acl-Missing-Rule", value), "");
    token(REG_ACL_BOOTSTRAP, "66666666-6666-4666-8666-666666666666", "first", ACL_MANAGEMENT_ID);
    assert_gets(&c, "/v1/kv/a", "nobody", "ACL not found");
    assert_int_equal(c.status, 403);
    test_client_close(&c, false);
}

static void a_token_of_another_server_is_waited_for_once(void **state)
{
    struct test_client c;
    unsigned turns = 0;
    (void)state;
    t.open[0] = false;
    test_client_open(&t, &c);
    send_as(&c, "/v1/kv/a?raw&stale", "late");
    while (t.n_questions == 0) {
        test_api_turn(&t, &turns);
    }
    token(REG_ACL_CREATE, "55555555-5555-4555-8555-555555555555", "late", POLICY);
    test_api_answer(&t, 0);
    test_client_wait(&t, &c);
    assert_string_equal(c.body.p, "1");
    test_client_close(&c, false);
}

/* This store may be older than the token, or empty: a client that is refused would give it up. */
static void without_a_leader_nobody_is_told_that_a_token_is_unknown(void **state)
{
    struct test_client c;
    unsigned turns = 0;
    (void)state;
    t.open[0] = false;
    test_client_open(&t, &c);
    assert_gets(&c, "/v1/status/leader", "nobody", "\"10.0.0.1:8300\""); /* at once */
    send_as(&c, "/v1/kv/a?stale", "nobody");
    while (t.n_questions == 0) {
        test_api_turn(&t, &turns);
    }
    test_api_answer(&t, E_NOTLEADER);
    test_client_wait(&t, &c);
    assert_int_equal(c.status, 500);
    t.refuse = E_NOTLEADER;
    assert_gets(&c, "/v1/kv/a?stale", "nobody", "No cluster leader");
    assert_gets(&c, "/v1/kv/a?stale&raw", "reader", "1");
    test_client_close(&c, false);
}

/* The first write finds the connection reset, while the handler is still at work. */
static void a_stream_may_begin_when_its_client_is_gone(void **state)
{
    static const char *const streams[] = {"/v1/agent/monitor", "/v1/agent/metrics/stream"};
    static const char *const ids[] = {"55555555-5555-4555-8555-555555555555",
                                      "66666666-6666-4666-8666-666666666666"};
    (void)state;
    t.open[0] = false;
    for (int i = 0; i < 2; i++) {
        struct test_client c;
        struct api_stats s;
        unsigned turns = 0;
        test_client_open(&t, &c);
        send_as(&c, streams[i], ids[i]);
        while (t.n_questions == 0) {
            test_api_turn(&t, &turns);
        }
        token(REG_ACL_CREATE, ids[i], ids[i], ACL_MANAGEMENT_ID);
        test_client_close(&c, true);
        test_api_answer(&t, 0);
        for (api_loop_stats(t.loop, &s); s.connections > 0; api_loop_stats(t.loop, &s)) {
            test_api_turn(&t, &turns);
        }
    }
}

/* The token changes at another server before the request comes, and here while it waits. */
static void who_waits_for_the_gate_is_judged_by_what_came_through_it(void **state)
{
    struct test_client c;
    (void)state;
    test_client_open(&t, &c);
    for (int i = 0; i < 2; i++) {
        unsigned turns = 0;
        t.open[0] = true;
        assert_gets(&c, "/v1/kv/a?raw", i == 0 ? "twin" : "reader", "1");
        t.open[0] = false;
        send_as(&c, "/v1/kv/a?raw", i == 0 ? "twin" : "reader");
        while (t.n_questions == 0) {
            test_api_turn(&t, &turns);
        }
        if (i == 0) {
            apply(REG_ACL_DELETE, &(struct reg_acl){.kind = REG_ACL_TOKEN, .id = slice_str(TWIN)});
        } else {
            token(REG_ACL_UPDATE, READER, "reader", NULL);
        }
        test_api_answer(&t, 0);
        test_client_wait(&t, &c);
        assert_int_equal(c.status, 403);
        assert_non_null(strstr(c.body.p, i == 0 ? "ACL not found" : "lacks permission 'key:read'"));
    }
    test_client_close(&c, false);
}

/* Somebody else's service gets the id while the command is on its way into the log. */
static int propose_late(struct reg_proposer *proposer, struct reg_proposal *p)
{
    test_service(&t.store, "n1", "web-1", "theirs", "10.0.0.9", 80, NULL, NULL);
    return test_api_propose(proposer, p);
}

static void an_id_that_was_free_stays_with_who_was_faster(void **state)
{
    static const struct {
        const char *request, *body;
        int status;
    } rows[] = {
        {"PUT /v1/catalog/register",
         "{\"Node\":\"n1\",\"SkipNodeUpdate\":true,\"Service\":{\"ID\":\"web-1\",\"Service\":"
         "\"ours\"}}",
         403},
        {"PUT /v1/txn",
         "[{\"Service\":{\"Verb\":\"set\",\"Node\":\"n1\","
         "\"Service\":{\"ID\":\"web-1\",\"Service\":\"ours\"}}}]",
         409},
    };
    (void)state;
    test_node(&t.store, "n1", "10.0.0.1");
    apply(REG_ACL_UPDATE,
          &(struct reg_acl){.kind = REG_ACL_POLICY,
                            .id = slice_str(POLICY),
                            .name = SLICE_LIT("p"),
                            .rules = SLICE_LIT("service \"ours\" { policy = \"write\" }")});
    t.proposer.propose = propose_late;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct test_client c;
        struct reg_service s;
        char text[512];
        int n = snprintf(
            text, sizeof text,
            "%s HTTP/1.1\r\nHost: a\r\nX-Consul-Token: reader\r\nContent-Length: %zu\r\n\r\n%s",
            rows[i].request, strlen(rows[i].body), rows[i].body);
        test_client_open(&t, &c);
        assert_int_equal(send(c.fd, text, (size_t)n, 0), n);
        test_client_wait(&t, &c);
        if (c.status != rows[i].status ||
            strstr(c.body.p, "another service has registered") == NULL) {
            fail_msg("%s: %d %s", rows[i].request, c.status, c.body.p);
        }
        test_client_close(&c, false);
        reg_read_begin(t.store.rd);
        assert_true(reg_service_find(t.store.rd, SLICE_LIT("n1"), SLICE_LIT("web-1"), &s));
        assert_true(slice_is(s.name, "theirs"));
        reg_read_end(t.store.rd);
        (void)test_deregister(&t.store, "n1", "web-1", "");
    }
}

static void wait_parked(uint64_t n)
{
    struct api_stats s;
    unsigned turns = 0;
    for (api_loop_stats(t.loop, &s); s.parked != n; api_loop_stats(t.loop, &s)) {
        test_api_turn(&t, &turns);
    }
}

static void who_waits_is_answered_when_their_rights_change_and_only_then(void **state)
{
    struct test_client c[3];
    char target[64];
    (void)state;
    for (int i = 0; i < 3; i++) {
        test_client_open(&t, &c[i]);
    }
    (void)snprintf(target, sizeof target, "/v1/kv/?keys&index=%llu",
                   (unsigned long long)reg_published_index(t.store.reg));
    send_as(&c[0], target, "reader");
    send_as(&c[1], target, "twin");
    send_as(&c[2], target, "other");
    wait_parked(3);
    token(REG_ACL_UPDATE, READER, "reader", NULL);
    test_client_wait(&t, &c[0]);
    assert_string_equal(c[0].body.p, "[]"); /* what it may see now */
    wait_parked(2);
    apply(REG_ACL_DELETE, &(struct reg_acl){.kind = REG_ACL_TOKEN, .id = slice_str(TWIN)});
    test_client_wait(&t, &c[1]);
    assert_int_equal(c[1].status, 403);
    wait_parked(1);
    for (int i = 0; i < 3; i++) {
        test_client_close(&c[i], false);
    }
    wait_parked(0);
}

static void a_token_that_is_deleted_during_a_long_read_does_not_wait(void **state)
{
    struct test_client c;
    char target[96];
    (void)state;
    const uint64_t index = test_api_put_many(&t, "m/");
    (void)test_api_put_many(&t, "n/"); /* the index of m/ now needs a long read */
    (void)snprintf(target, sizeof target, "/v1/kv/m/?keys&wait=10m&index=%llu",
                   (unsigned long long)index);
    test_client_open(&t, &c);
    send_as(&c, target, "reader");
    test_api_until_long_read(&t);
    apply(REG_ACL_DELETE, &(struct reg_acl){.kind = REG_ACL_TOKEN, .id = slice_str(READER)});
    test_client_wait(&t, &c);
    assert_int_equal(c.status, 403);
    test_client_close(&c, false);
}

static void who_waits_for_an_object_hears_of_no_other(void **state)
{
    static const char *const targets[] = {"/v1/acl/policy/" POLICY, "/v1/acl/token/" READER};
    struct test_client c[2];
    struct test_client asks;
    struct reg_acl policy = {.kind = REG_ACL_POLICY, .id = slice_str(TWIN), .name = SLICE_LIT("q")};
    char line[128];
    char index[128];
    char any;
    (void)state;
    token(REG_ACL_CREATE, "66666666-6666-4666-8666-666666666666", "manager", ACL_MANAGEMENT_ID);
    for (size_t i = 0; i < 2; i++) {
        test_client_open(&t, &c[i]);
        send_as(&c[i], targets[i], "manager");
        test_client_wait(&t, &c[i]);
        (void)snprintf(line, sizeof line, "%s?wait=60s&index=%s", targets[i],
                       test_client_header(&c[i], "X-Consul-Index", index));
        send_as(&c[i], line, "manager");
    }
    wait_parked(2);
    apply(REG_ACL_CREATE, &policy);
    token(REG_ACL_UPDATE, OTHER, "other", POLICY);
    test_client_open(&t, &asks);
    assert_gets(&asks, "/v1/kv/a?raw", "reader", "1"); /* by then the loop has seen both */
    test_client_close(&asks, false);
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(recv(c[i].fd, &any, 1, MSG_DONTWAIT | MSG_PEEK), -1);
    }
    policy.id = slice_str(POLICY);
    policy.name = SLICE_LIT("r");
    apply(REG_ACL_UPDATE, &policy);
    test_client_wait(&t, &c[0]);
    assert_non_null(strstr(c[0].body.p, "\"Name\":\"r\""));
    token(REG_ACL_UPDATE, READER, "reader", NULL);
    test_client_wait(&t, &c[1]);
    assert_null(strstr(c[1].body.p, POLICY));
    for (size_t i = 0; i < 2; i++) {
        test_client_close(&c[i], false);
    }
}

static void bootstrap(void)
{
    token(REG_ACL_BOOTSTRAP, "55555555-5555-4555-8555-555555555555", "first", ACL_MANAGEMENT_ID);
}

static void a_silent_server_closes_with_its_cluster(void **state)
{
    struct test_client c[2];
    char target[64];
    char policy[128];
    (void)state;
    test_client_open(&t, &c[0]);
    test_client_open(&t, &c[1]);
    assert_string_equal(test_client_ask(&t, &c[0], "PUT /v1/kv/c"), "true");
    assert_string_equal(test_client_ask(&t, &c[0], "GET /v1/kv/a?raw"), "1");
    assert_gets(&c[0], "/v1/acl/tokens", "reader", "ACL support disabled");
    (void)snprintf(target, sizeof target, "/v1/kv/?keys&index=%llu",
                   (unsigned long long)reg_published_index(t.store.reg));
    send_as(&c[1], target, "reader");
    wait_parked(1);
    bootstrap();
    test_client_wait(&t, &c[1]);
    assert_int_equal(c[1].status, 403); /* it asks again, and is then known by its token */
    (void)test_client_ask(&t, &c[0], "PUT /v1/kv/c");
    assert_int_equal(c[0].status, 403);
    (void)test_client_header(&c[0], "X-Consul-Default-Acl-Policy", policy);
    assert_string_equal(policy, "deny");
    (void)test_client_ask(&t, &c[0], "GET /v1/kv/a?raw");
    assert_int_equal(c[0].status, 403);
    assert_gets(&c[0], "/v1/kv/a?raw", "reader", "1");
    test_client_close(&c[0], false);
    test_client_close(&c[1], false);
}

/* Send a write and let it reach the read barrier. */
static void write_waits(struct test_client *c)
{
    unsigned turns = 0;
    test_client_send(c, "PUT /v1/kv/c");
    while (t.n_questions == 0) {
        test_api_turn(&t, &turns);
    }
}

static void a_silent_server_takes_no_write_before_it_knows_what_its_cluster_has(void **state)
{
    struct test_client c;
    (void)state;
    t.open[0] = false;
    t.known_leader = true;
    test_client_open(&t, &c);
    write_waits(&c);
    test_api_answer(&t, E_NOTLEADER);
    test_client_wait(&t, &c);
    assert_int_equal(c.status, 500);
    write_waits(&c);
    test_api_answer(&t, 0);
    test_client_wait(&t, &c);
    assert_int_equal(c.status, 200);
    const unsigned asked = t.n_asked;
    assert_string_equal(test_client_ask(&t, &c, "PUT /v1/kv/c"), "true");
    assert_int_equal(t.n_asked, asked); /* it knows */
    t.known_leader = false;
    t.loop->moment.at_ms = UINT64_MAX; /* a later one */
    write_waits(&c);
    bootstrap(); /* while it was away */
    t.known_leader = true;
    t.open[0] = true;
    test_api_answer(&t, 0);
    test_client_wait(&t, &c);
    assert_int_equal(c.status, 403);
    test_client_close(&c, false);
}

static void each_route_says_whom_it_is_for(void **state)
{
    (void)state;
    for (unsigned i = 0; i < api_endpoints_count; i++) {
        if (api_endpoints[i].authorize == AUTHORIZE_UNSET) {
            fail_msg("%s", api_endpoints[i].pattern);
        }
    }
}

/* ---- login and logout ---- */

/* The JWT has the single claim exp = 99999999999. Its private key was discarded. */
static const char login_config[] =
    "{\"JWTSupportedAlgs\":[\"EdDSA\"],\"JWTValidationPubKeys\":[\"-----BEGIN PUBLIC KEY-----\\n"
    "MCowBQYDK2VwAyEAZBOHWrhcwRqSYG7SUYd2w3UTlrhQEk90yLcWwWsjtGo=\\n-----END PUBLIC KEY-----\"]}";
static const char login_body[] =
    "{\"AuthMethod\":\"ci\",\"BearerToken\":\"eyJhbGciOiJFZERTQSJ9.eyJleHAiOjk5OTk5OTk5OTk5fQ."
    "tLHYIrr4sH7-Tstk9SLKXwfYKhNzHKX0JFJpr63cNMUKK6rcI830vcd1__xaID4aWO91rGU0AC7FIvKGhsCODw\"}";

static void add_auth_method(const char *name)
{
    apply(REG_ACL_CREATE, &(struct reg_acl){.kind = REG_ACL_METHOD,
                                            .id = slice_str(name),
                                            .type = SLICE_LIT("jwt"),
                                            .config = slice_str(login_config)});
}

static void add_binding_rule(const char *id, const char *method, const char *service)
{
    apply(REG_ACL_CREATE, &(struct reg_acl){.kind = REG_ACL_BINDING,
                                            .id = slice_str(id),
                                            .method = slice_str(method),
                                            .type = SLICE_LIT("service"),
                                            .bind_name = slice_str(service)});
}

/* Sends "METHOD target" with the token @secret and no body, and returns the status. */
static int status_as(struct test_client *c, const char *line, const char *secret)
{
    (void)request_as(c, line, secret, "");
    return c->status;
}

static const char *log_in(struct test_client *c)
{
    return request_as(c, "POST /v1/acl/login", "", login_body);
}

static void login_uses_only_the_binding_rules_of_its_auth_method(void **state)
{
    struct test_client c;
    (void)state;
    test_client_open(&t, &c);
    add_auth_method("ci");
    add_auth_method("staff");
    add_binding_rule(READER, "staff", "payroll");
    assert_non_null(strstr(log_in(&c), "no binding rule"));
    assert_int_equal(c.status, 403);
    add_binding_rule(TWIN, "ci", "builder");
    assert_non_null(strstr(log_in(&c), "\"builder\""));
    assert_null(strstr(c.body.p, "payroll"));
    test_client_close(&c, false);
}

static void logout_deletes_only_tokens_that_a_login_created(void **state)
{
    struct test_client c;
    char secret[UUID_LEN + 1];
    (void)state;
    test_client_open(&t, &c);
    assert_int_equal(status_as(&c, "POST /v1/acl/logout", "reader"), 403);
    assert_int_equal(status_as(&c, "GET /v1/kv/a", "reader"), 200);

    add_auth_method("ci");
    add_binding_rule(TWIN, "ci", "builder");
    const char *field = strstr(log_in(&c), "\"SecretID\"");
    assert_non_null(field);
    assert_int_equal(sscanf(field, "\"SecretID\":\"%36s", secret), 1);
    assert_int_equal(status_as(&c, "POST /v1/acl/logout", secret), 200);
    assert_int_equal(status_as(&c, "GET /v1/acl/token/self", secret), 403);
    test_client_close(&c, false);
}

/* ---- instances of different services with the same ID ---- */

/* Registers the server @node, and on it a cluster-owned instance of @service with the ID "w". */
static void add_server_with_instance(const char *node, const char *service, const char *address)
{
    struct buf cmd = BUF_INIT;
    struct reg_register c = {
        .flags = REG_REG_NODE | REG_REG_SERVICE,
        .node = {.name = slice_str(node), .address = SLICE_LIT("10.0.0.9")},
        .service = {.id = SLICE_LIT("consul"),
                    .name = SLICE_LIT("consul"),
                    .origin = REG_ORIGIN_SYSTEM},
    };
    reg_command_register(&cmd, &c);
    assert_int_equal(test_store_apply(&t.store, &cmd, 0).status, 0);
    c.service = (struct reg_service){.id = SLICE_LIT("w"),
                                     .name = slice_str(service),
                                     .address = slice_str(address),
                                     .origin = REG_ORIGIN_CLUSTER};
    reg_command_register(&cmd, &c);
    assert_int_equal(test_store_apply(&t.store, &cmd, 0).status, 0);
    buf_fini(&cmd);
}

/* The token may write only "mine". An instance of "theirs" has the same ID and is found first. */
static void assert_deregisters_own_instance(const char *their_node, const char *their_address)
{
    struct test_client c;
    struct reg_service s;
    t.server.cluster_owned = true;
    apply(REG_ACL_UPDATE,
          &(struct reg_acl){.kind = REG_ACL_POLICY,
                            .id = slice_str(POLICY),
                            .name = SLICE_LIT("p"),
                            .rules = SLICE_LIT("service \"mine\" { policy = \"write\" }")});
    add_server_with_instance(their_node, "theirs", their_address);
    add_server_with_instance("two", "mine", "10.1.0.2");
    test_client_open(&t, &c);
    assert_int_equal(status_as(&c, "PUT /v1/agent/service/deregister/w", "reader"), 200);
    test_client_close(&c, false);
    reg_read_begin(t.store.rd);
    assert_true(reg_service_find(t.store.rd, slice_str(their_node), SLICE_LIT("w"), &s));
    assert_false(reg_service_find(t.store.rd, SLICE_LIT("two"), SLICE_LIT("w"), &s));
    reg_read_end(t.store.rd);
}

static void a_foreign_instance_on_this_server_does_not_hide_a_writable_one(void **state)
{
    (void)state;
    assert_deregisters_own_instance("one", "10.1.0.1");
}

static void a_foreign_instance_at_the_client_address_does_not_hide_a_writable_one(void **state)
{
    (void)state;
    assert_deregisters_own_instance("three", "127.0.0.1");
}

#define T(f) cmocka_unit_test_setup_teardown(f, start, stop)

int main(void)
{
    const struct CMUnitTest tests[] = {
        T(a_stored_local_token_with_datacenters_can_be_updated_and_cloned),
        T(what_is_stored_is_checked_as_in_consul),
        T(who_may_write_acls_reads_secrets_or_nothing_in_their_place),
        T(a_query_may_be_written_before_its_token),
        T(kept_bodies_are_shared_by_rights_not_by_target),
        T(a_denial_says_what_is_missing_and_an_unknown_token_is_refused),
        T(a_token_of_another_server_is_waited_for_once),
        T(without_a_leader_nobody_is_told_that_a_token_is_unknown),
        T(a_stream_may_begin_when_its_client_is_gone),
        T(who_waits_for_the_gate_is_judged_by_what_came_through_it),
        T(who_waits_is_answered_when_their_rights_change_and_only_then),
        T(a_token_that_is_deleted_during_a_long_read_does_not_wait),
        T(who_waits_for_an_object_hears_of_no_other),
        T(an_id_that_was_free_stays_with_who_was_faster),
        T(login_uses_only_the_binding_rules_of_its_auth_method),
        T(logout_deletes_only_tokens_that_a_login_created),
        T(a_foreign_instance_on_this_server_does_not_hide_a_writable_one),
        T(a_foreign_instance_at_the_client_address_does_not_hide_a_writable_one),
        cmocka_unit_test_setup_teardown(a_silent_server_closes_with_its_cluster, start_silent,
                                        stop),
        cmocka_unit_test_setup_teardown(
            a_silent_server_takes_no_write_before_it_knows_what_its_cluster_has, start_silent,
            stop),
        cmocka_unit_test(each_route_says_whom_it_is_for),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
