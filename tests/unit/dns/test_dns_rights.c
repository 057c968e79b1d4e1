/* What DNS may show follows the token that counts for it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "dns/respond.h"
#include "dns/rights.h"
#include "registry/acl/acl_builtin.h"
#include "registry/prepared/prepared_token.h"
#include "tests/support/dnsmsg.h"
#include "tests/support/store.h"

#define TOKEN "11111111-1111-4111-8111-111111111111"

static const char salt[REG_ACL_SALT] = "0123456789abcde";
static struct test_store S;
static struct acl_config C;

static void apply(enum reg_acl_verb verb, const struct reg_acl *a)
{
    struct buf cmd = BUF_INIT;
    reg_command_acl(&cmd, &(struct reg_acl_op){.verb = (uint8_t)verb, .object = *a});
    assert_int_equal(test_store_apply(&S, &cmd, 0).status, 0);
    buf_fini(&cmd);
    reg_reader_sync(S.rd);
}

/* A token that may do everything; @expires_ns as in the record. */
static void token(enum reg_acl_verb verb, int64_t expires_ns)
{
    struct buf policies = BUF_INIT;
    struct reg_list_builder lb;
    unsigned char hash[REG_ACL_HASH];
    acl_secret_hash(slice_of(salt, sizeof salt), SLICE_LIT("secret"), hash);
    reg_list_begin(&lb, &policies);
    reg_list_add(&lb, SLICE_LIT(ACL_MANAGEMENT_ID));
    apply(verb, &(struct reg_acl){.kind = REG_ACL_TOKEN,
                                  .id = SLICE_LIT(TOKEN),
                                  .secret = slice_of((const char *)hash, sizeof hash),
                                  .policies = reg_list_end(&lb),
                                  .expires_ns = expires_ns});
    buf_fini(&policies);
}

static int open_it(void **state)
{
    (void)state;
    test_store_open(&S);
    C = (struct acl_config){.datacenter = "dc1", .node = "n1"};
    acl_config_init(&C);
    apply(REG_ACL_INIT, &(struct reg_acl){.kind = REG_ACL_SYSTEM,
                                          .id = SLICE_LIT("system"),
                                          .secret = slice_of(salt, sizeof salt)});
    return 0;
}

static int close_it(void **state)
{
    (void)state;
    acl_config_fini(&C);
    test_store_close(&S);
    return 0;
}

static void a_token_counts_from_when_it_is_made_until_it_is_deleted(void **state)
{
    struct dns_rights rights;
    struct errmsg e;
    (void)state;
    assert_int_equal(acl_own_set(&C, ACL_OWN_DNS, SLICE_LIT("secret"), &e), 0);
    assert_true(dns_rights_init(&rights, S.rd, &C));
    for (int i = 0; i < 2; i++) {
        (void)dns_rights_renew(&rights); /* the second time after the deletion */
        assert_false(acl_may(rights.as, ACL_SERVICE, SLICE_LIT("web"), ACL_READ));
        token(REG_ACL_CREATE, 0);
        assert_true(dns_rights_renew(&rights));
        assert_true(acl_may(rights.as, ACL_SERVICE, SLICE_LIT("web"), ACL_READ));
        token(REG_ACL_DELETE, 0);
    }
    dns_rights_fini(&rights);
}

static void without_acls_in_cluster_and_configuration_dns_shows_all(void **state)
{
    struct dns_rights rights;
    (void)state;
    C.cluster_enables = true;
    assert_true(dns_rights_init(&rights, S.rd, &C));
    assert_true(dns_rights_renew(&rights));
    assert_null(rights.as);
    token(REG_ACL_BOOTSTRAP, 0);
    assert_true(dns_rights_renew(&rights));
    assert_false(acl_may(rights.as, ACL_SERVICE, SLICE_LIT("web"), ACL_READ));
    assert_false(dns_rights_renew(&rights));
    dns_rights_fini(&rights);
}

/* Ask for the query "q", which has the token. */
static void ask(struct dns_responder *r)
{
    uint8_t packet[512];
    static uint8_t out[DNS_MESSAGE_MAX];
    const struct dnsmsg_query q = {.name = "q.query.consul", .type = 1};
    size_t n = dnsmsg_query_encode(&q, packet);
    struct dnsmsg_counts c;
    dns_responder_sync(r);
    const struct dns_request request = {.msg = packet, .n = n, .transport = DNS_UDP, .now = 1};
    assert_int_equal(dns_respond(r, &request, out, &n), DNS_ANSWERED);
    assert_true(dnsmsg_show(out, n, NULL, &c));
    assert_int_equal(c.answers, 1);
}

/* The query "q" whose token is @stored sees what the token may while there is one. What
 * one that expires may see is not kept. */
static void assert_runs_with(struct slice stored)
{
    const struct dns_options o = {.node = "n1", .datacenter = "dc1", .acl = &C};
    struct dns_responder *r = calloc(1, sizeof *r);
    struct buf cmd = BUF_INIT;
    struct errmsg e;
    assert_non_null(r);
    assert_int_equal(dns_responder_init(r, S.rd, &o, 1, &e), 0);
    (void)test_node(&S, "n1", "10.0.0.1");
    (void)test_service(&S, "n1", "web", "web", "", 80, NULL, "passing");
    reg_command_prepared(&cmd, &(struct reg_prepared_op){.verb = REG_PREPARED_CREATE,
                                                         .q = {.id = SLICE_LIT("q"),
                                                               .name = SLICE_LIT("q"),
                                                               .service = SLICE_LIT("web"),
                                                               .token = stored}});
    assert_int_equal(test_store_apply(&S, &cmd, 0).status, 0);
    for (int i = 0; i < 2; i++) {
        token(REG_ACL_CREATE, i == 0 ? INT64_MAX : 0);
        ask(r);
        ask(r);
        assert_int_equal(r->stats.answers_cached, i);
        token(REG_ACL_DELETE, 0);
    }
    buf_fini(&cmd);
    dns_responder_fini(r);
    free(r);
}

static void what_a_token_that_expires_may_see_is_not_kept(void **state)
{
    (void)state;
    assert_runs_with(SLICE_LIT(TOKEN));
}

static bool seal(void *arg, struct slice id, struct slice secret, struct buf *out)
{
    (void)arg;
    (void)id;
    buf_add_slice(out, secret);
    return true;
}

static void a_query_finds_the_token_that_was_made_after_it(void **state)
{
    struct buf sealed = BUF_INIT;
    (void)state;
    C.sealer = (struct acl_sealer){.arg = &C, .seal = seal, .open = seal};
    assert_true(prepared_token_seal(&C, SLICE_LIT("q"), SLICE_LIT("secret"), &sealed));
    assert_runs_with(buf_slice(&sealed));
    buf_fini(&sealed);
}

/* What is there, and what not, is refused alike; recursors are not told of it. */
static void who_may_see_nothing_denies_nothing(void **state)
{
    const struct dns_options o = {
        .node = "n1", .datacenter = "dc1", .acl = &C, .settings.recursors.n = 1};
    static const char *const names[] = {"web.service.consul", "none.service.consul",
                                        "n1.node.consul", "none.node.consul"};
    struct dns_responder *r = calloc(1, sizeof *r);
    struct errmsg e;
    (void)state;
    assert_non_null(r);
    assert_int_equal(dns_responder_init(r, S.rd, &o, 1, &e), 0);
    (void)test_node(&S, "n1", "10.0.0.1");
    (void)test_service(&S, "n1", "web", "web", "", 80, NULL, "passing");
    assert_int_equal(acl_own_set(&C, ACL_OWN_DNS, SLICE_LIT("secret"), &e), 0);
    for (int may = 0; may < 2; may++) {
        dns_responder_sync(r);
        for (int i = 0; i < 8; i++) { /* the second time from the cache */
            uint8_t packet[512];
            static uint8_t out[DNS_MESSAGE_MAX];
            const struct dnsmsg_query q = {.name = names[i / 2], .type = 1, .edns = 1232};
            size_t n = dnsmsg_query_encode(&q, packet);
            struct dnsmsg_counts c;
            const struct dns_request request = {
                .msg = packet, .n = n, .transport = DNS_UDP, .now = 1};
            assert_int_equal(dns_respond(r, &request, out, &n), DNS_ANSWERED);
            assert_true(dnsmsg_show(out, n, NULL, &c));
            bool there = i / 2 % 2 == 0;
            assert_int_equal(c.rcode, may == 0 ? DNS_RCODE_REFUSED
                                      : there  ? DNS_RCODE_NOERROR
                                               : DNS_RCODE_NXDOMAIN);
            assert_int_equal(memmem(out, n, "lacks read permission", 21) != NULL, may == 0);
        }
        token(may == 0 ? REG_ACL_CREATE : REG_ACL_DELETE, 0);
    }
    dns_responder_fini(r);
    free(r);
}

#define T(f) cmocka_unit_test_setup_teardown(f, open_it, close_it)

int main(void)
{
    const struct CMUnitTest tests[] = {
        T(a_token_counts_from_when_it_is_made_until_it_is_deleted),
        T(without_acls_in_cluster_and_configuration_dns_shows_all),
        T(what_a_token_that_expires_may_see_is_not_kept),
        T(a_query_finds_the_token_that_was_made_after_it),
        T(who_may_see_nothing_denies_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
