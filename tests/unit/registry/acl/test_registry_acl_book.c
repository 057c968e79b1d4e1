/* Who has a secret, and how long what is known of them holds. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "registry/acl/acl_book.h"
#include "registry/acl/acl_builtin.h"
#include "registry/acl/acl_grant.h"
#include "registry/batch.h"
#include "tests/support/store.h"

#define TOKEN "11111111-1111-4111-8111-111111111111"
#define OTHER "22222222-2222-4222-8222-222222222222"
#define POLICY "33333333-3333-4333-8333-333333333333"
#define ROLE "44444444-4444-4444-8444-444444444444"

static const char salt[REG_ACL_SALT] = "0123456789abcde";
static struct test_store S;
static struct acl_config C;
static struct acl_book *B;

static struct reg_result apply(enum reg_acl_verb verb, const struct reg_acl *a)
{
    struct buf cmd = BUF_INIT;
    reg_command_acl(&cmd, &(struct reg_acl_op){.verb = (uint8_t)verb, .object = *a});
    struct reg_result r = test_store_apply(&S, &cmd, 1000);
    buf_fini(&cmd);
    reg_reader_sync(S.rd);
    return r;
}

static int open_it(void **state)
{
    (void)state;
    test_store_open(&S);
    C = (struct acl_config){.datacenter = "dc1", .node = "n1"};
    acl_config_init(&C);
    B = acl_book_new(S.rd, &C);
    assert_non_null(B);
    assert_true(apply(REG_ACL_INIT, &(struct reg_acl){.kind = REG_ACL_SYSTEM,
                                                      .id = SLICE_LIT("system"),
                                                      .secret = slice_of(salt, sizeof salt)})
                    .ok);
    return 0;
}

static int close_it(void **state)
{
    (void)state;
    acl_book_free(B);
    acl_config_fini(&C);
    test_store_close(&S);
    return 0;
}

static struct reg_list list_of(struct buf *b, const char *const *items)
{
    struct reg_list_builder lb;
    reg_list_begin(&lb, b);
    for (; *items != NULL; items++) {
        reg_list_add(&lb, slice_str(*items));
    }
    return reg_list_end(&lb);
}

/* A token with one policy (NULL: none), one role (NULL: none). */
static struct reg_result token(enum reg_acl_verb verb,
                               const char *id,
                               const char *secret,
                               const char *policy,
                               const char *role,
                               int64_t expires_ns)
{
    unsigned char hash[REG_ACL_HASH];
    struct buf p = BUF_INIT;
    struct buf r = BUF_INIT;
    acl_secret_hash(slice_of(salt, sizeof salt), slice_str(secret), hash);
    struct reg_acl a = {.kind = REG_ACL_TOKEN,
                        .id = slice_str(id),
                        .secret = slice_of((const char *)hash, sizeof hash),
                        .policies = list_of(&p, (const char *[]){policy, NULL}),
                        .roles = list_of(&r, (const char *[]){role, NULL}),
                        .expires_ns = expires_ns};
    struct reg_result result = apply(verb, &a);
    buf_fini(&p);
    buf_fini(&r);
    return result;
}

static struct reg_result policy(enum reg_acl_verb verb, const char *rules)
{
    return apply(verb, &(struct reg_acl){.kind = REG_ACL_POLICY,
                                         .id = slice_str(POLICY),
                                         .name = slice_str("p"),
                                         .rules = slice_str(rules)});
}

static void assert_may(const char *secret, const char *key, enum acl_access most)
{
    struct acl_who *w;
    assert_int_equal(acl_book_find(B, slice_str(secret), 0, &w), 0);
    assert_int_equal(acl_check(w->acl, ACL_KEY, slice_str(key), ACL_READ), most >= ACL_READ);
    assert_int_equal(acl_check(w->acl, ACL_KEY, slice_str(key), ACL_WRITE), most >= ACL_WRITE);
    acl_who_unref(w);
}

static void nobody_is_found_by_a_secret_that_no_token_has(void **state)
{
    (void)state;
    struct acl_who *w;
    assert_int_equal(acl_book_find(B, slice_str("x"), 0, &w), E_NOTFOUND);
    assert_null(w);
    assert_int_equal(acl_book_find(B, slice_str(""), 0, &w), 0);
    assert_true(w->anonymous);
    acl_who_unref(w);
}

static void a_token_may_what_its_policies_say_now(void **state)
{
    (void)state;
    policy(REG_ACL_CREATE, "key \"a\" { policy = \"read\" }");
    token(REG_ACL_CREATE, TOKEN, "s", POLICY, NULL, 0);
    assert_may("s", "a", ACL_READ);
    policy(REG_ACL_UPDATE, "key \"a\" { policy = \"write\" }");
    assert_may("s", "a", ACL_WRITE);
    apply(REG_ACL_DELETE, &(struct reg_acl){.kind = REG_ACL_POLICY, .id = slice_str(POLICY)});
    assert_may("s", "a", ACL_DENY);
}

static void roles_lead_to_policies_and_identities(void **state)
{
    (void)state;
    struct buf p = BUF_INIT;
    struct buf s = BUF_INIT;
    policy(REG_ACL_CREATE, "key \"a\" { policy = \"read\" }");
    apply(
        REG_ACL_CREATE,
        &(struct reg_acl){.kind = REG_ACL_ROLE,
                          .id = slice_str(ROLE),
                          .name = slice_str("r"),
                          .policies = list_of(&p, (const char *[]){POLICY, NULL}),
                          .services = list_of(&s, (const char *[]){"web", "", "db", "dc2", NULL})});
    buf_fini(&p);
    buf_fini(&s);
    token(REG_ACL_CREATE, TOKEN, "s", NULL, ROLE, 0);
    assert_may("s", "a", ACL_READ);
    struct acl_who *w;
    assert_int_equal(acl_book_find(B, slice_str("s"), 0, &w), 0);
    assert_true(acl_check(w->acl, ACL_SERVICE, slice_str("web"), ACL_WRITE));
    assert_false(acl_check(w->acl, ACL_SERVICE, slice_str("db"), ACL_WRITE)); /* not here */
    acl_who_unref(w);
}

static void who_may_the_same_shares_a_view_and_others_never_get_it(void **state)
{
    (void)state;
    struct acl_who *a;
    struct acl_who *b;
    policy(REG_ACL_CREATE, "key \"a\" { policy = \"read\" }");
    token(REG_ACL_CREATE, TOKEN, "s", POLICY, NULL, 0);
    token(REG_ACL_CREATE, OTHER, "t", POLICY, NULL, 0);
    assert_int_equal(acl_book_find(B, slice_str("s"), 0, &a), 0);
    assert_int_equal(acl_book_find(B, slice_str("t"), 0, &b), 0);
    assert_int_equal(a->view, b->view);
    uint64_t view = a->view;
    (void)acl_book_moved(B);
    /* Another token changes: nothing to do for those who wait. */
    token(REG_ACL_UPDATE, TOKEN, "s", NULL, NULL, 0);
    assert_true(acl_book_moved(B));
    assert_false(acl_book_holds(B, a, 0));
    assert_true(acl_book_holds(B, b, 0));
    acl_who_unref(a);
    acl_who_unref(b);
    assert_int_equal(acl_book_find(B, slice_str("s"), 0, &a), 0);
    assert_int_not_equal(a->view, view);
    acl_who_unref(a);
}

static int64_t changed_ns_at(int64_t now_ns)
{
    struct acl_who *who;
    assert_int_equal(acl_book_find(B, slice_str("s"), now_ns, &who), 0);
    const int64_t changed_ns = who->changed_ns;
    acl_who_unref(who);
    return changed_ns;
}

static void only_new_permissions_set_the_time_of_change(void **state)
{
    (void)state;
    policy(REG_ACL_CREATE, "key \"a\" { policy = \"read\" }");
    token(REG_ACL_CREATE, TOKEN, "s", POLICY, NULL, 0);
    assert_int_equal(changed_ns_at(10), 0);
    policy(REG_ACL_UPDATE, "key \"a\" { policy = \"read\" } # the same rule");
    assert_int_equal(changed_ns_at(20), 0);
    policy(REG_ACL_UPDATE, "key \"b\" { policy = \"read\" }");
    assert_int_equal(changed_ns_at(30), 30);
    token(REG_ACL_UPDATE, TOKEN, "s", POLICY, NULL, 0);
    assert_int_equal(changed_ns_at(40), 30);
}

static void a_token_ends_when_it_expires(void **state)
{
    (void)state;
    struct acl_who *w;
    token(REG_ACL_CREATE, TOKEN, "s", NULL, NULL, 5000);
    assert_int_equal(acl_book_find(B, slice_str("s"), 4999, &w), 0);
    acl_who_unref(w);
    assert_int_equal(acl_book_find(B, slice_str("s"), 5000, &w), E_NOTFOUND);
    /* The next entry after that time removes it, and as many others as an entry may bring. */
    for (int i = 1; i < REG_BATCH_COMMANDS_MAX; i++) {
        char id[24];
        (void)snprintf(id, sizeof id, "other-%d", i);
        token(REG_ACL_CREATE, id, id, NULL, NULL, 4000);
    }
    struct buf cmd = BUF_INIT;
    reg_command_kv(&cmd, &(struct reg_kv_op){.verb = REG_KV_SET, .key = SLICE_LIT("k")});
    test_store_apply(&S, &cmd, 5000);
    buf_fini(&cmd);
    struct reg_acl a;
    reg_read_begin(S.rd);
    assert_false(reg_acl_find(S.rd, REG_ACL_TOKEN, slice_str(TOKEN), &a));
    reg_read_end(S.rd);
}

static void a_recovery_token_that_was_replaced_opens_nothing(void **state)
{
    (void)state;
    struct acl_who *w;
    assert_int_equal(acl_own_set(&C, ACL_OWN_RECOVERY, SLICE_LIT("old"), NULL), 0);
    assert_int_equal(acl_book_find(B, SLICE_LIT("old"), 0, &w), 0);
    assert_true(acl_book_holds(B, w, 0));
    assert_int_equal(acl_own_set(&C, ACL_OWN_RECOVERY, SLICE_LIT("new"), NULL), 0);
    assert_false(acl_book_holds(B, w, 0));
    acl_who_unref(w);
    assert_int_equal(acl_book_find(B, SLICE_LIT("old"), 0, &w), E_NOTFOUND);
}

static void names_ids_and_secrets_are_unique(void **state)
{
    (void)state;
    policy(REG_ACL_CREATE, "");
    token(REG_ACL_CREATE, TOKEN, "s", NULL, NULL, 0);
    assert_string_equal(token(REG_ACL_CREATE, TOKEN, "t", NULL, NULL, 0).text,
                        "Invalid Token: AccessorID is already in use");
    assert_string_equal(token(REG_ACL_CREATE, OTHER, "s", NULL, NULL, 0).text,
                        "Invalid Token: SecretID is already in use");
    assert_string_equal(token(REG_ACL_UPDATE, OTHER, "x", NULL, NULL, 0).text,
                        "Cannot find token \"" OTHER "\"");
    struct reg_acl twin = {.kind = REG_ACL_POLICY, .id = slice_str(OTHER), .name = slice_str("P")};
    assert_string_equal(apply(REG_ACL_CREATE, &twin).text,
                        "Invalid Policy: A Policy with Name \"P\" already exists");
}

static void an_auth_method_takes_its_tokens_along(void **state)
{
    (void)state;
    struct reg_acl m = {.kind = REG_ACL_METHOD, .id = SLICE_LIT("m"), .type = SLICE_LIT("jwt")};
    struct reg_acl t = {.kind = REG_ACL_TOKEN, .id = slice_str(TOKEN), .method = SLICE_LIT("m")};
    apply(REG_ACL_CREATE, &m);
    apply(REG_ACL_CREATE, &t);
    assert_true(apply(REG_ACL_DELETE, &m).ok);
    assert_false(apply(REG_ACL_DELETE, &t).ok);
}

static void bootstrapping_works_once_and_after_a_reset(void **state)
{
    (void)state;
    struct reg_acl t = {.kind = REG_ACL_TOKEN, .id = slice_str(TOKEN)};
    assert_int_equal(apply(REG_ACL_BOOTSTRAP, &t).status, 0);
    t.id = slice_str(OTHER);
    struct reg_result r = apply(REG_ACL_BOOTSTRAP, &t);
    assert_int_equal(r.status, E_DENIED);
    struct reg_acl system;
    reg_read_begin(S.rd);
    assert_true(reg_acl_find(S.rd, REG_ACL_SYSTEM, SLICE_LIT("system"), &system));
    uint64_t index = system.create_index;
    reg_read_end(S.rd);
    struct buf cmd = BUF_INIT;
    reg_command_acl(&cmd,
                    &(struct reg_acl_op){.verb = REG_ACL_BOOTSTRAP, .reset = index, .object = t});
    assert_int_equal(test_store_apply(&S, &cmd, 0).status, 0);
    buf_fini(&cmd);
}

static int bootstrap_with_reset(const char *id, uint64_t reset)
{
    struct buf cmd = BUF_INIT;
    const struct reg_acl t = {.kind = REG_ACL_TOKEN, .id = slice_str(id)};
    reg_command_acl(&cmd,
                    &(struct reg_acl_op){.verb = REG_ACL_BOOTSTRAP, .reset = reset, .object = t});
    const int status = test_store_apply(&S, &cmd, 0).status;
    buf_fini(&cmd);
    return status;
}

static void a_bootstrap_reset_needs_the_exact_index_and_works_once(void **state)
{
    (void)state;
    const uint64_t index = token(REG_ACL_BOOTSTRAP, TOKEN, "s", NULL, NULL, 0).index;
    assert_true(index > 1);
    assert_int_equal(bootstrap_with_reset(OTHER, index - 1), E_DENIED);
    assert_int_equal(bootstrap_with_reset(OTHER, index + 1), E_DENIED);
    assert_int_equal(bootstrap_with_reset(OTHER, index), 0);
    assert_int_equal(bootstrap_with_reset("third", index), E_DENIED);
}

static void the_recovery_token_must_match_exactly(void **state)
{
    static const char *const wrong[] = {"rescu", "rescue2", "rescuE", "Rescue"};
    struct acl_who *w;
    (void)state;
    assert_int_equal(acl_own_set(&C, ACL_OWN_RECOVERY, SLICE_LIT("rescue"), NULL), 0);
    assert_int_equal(acl_book_find(B, SLICE_LIT("rescue"), 0, &w), 0);
    acl_who_unref(w);
    for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
        assert_int_equal(acl_book_find(B, slice_str(wrong[i]), 0, &w), E_NOTFOUND);
    }
}

static void a_policy_applies_only_in_its_datacenters(void **state)
{
    struct buf b = BUF_INIT;
    struct reg_acl p = {.kind = REG_ACL_POLICY,
                        .id = slice_str(POLICY),
                        .name = SLICE_LIT("p"),
                        .rules = SLICE_LIT("key \"a\" { policy = \"write\" }"),
                        .datacenters = list_of(&b, (const char *[]){"dc2", "dc10", NULL})};
    (void)state;
    assert_int_equal(apply(REG_ACL_CREATE, &p).status, 0);
    token(REG_ACL_CREATE, TOKEN, "s", POLICY, NULL, 0);
    assert_may("s", "a", ACL_DENY);
    buf_reset(&b);
    p.datacenters = list_of(&b, (const char *[]){"dc2", "dc1", NULL});
    assert_int_equal(apply(REG_ACL_UPDATE, &p).status, 0);
    assert_may("s", "a", ACL_WRITE);
    buf_fini(&b);
}

static void an_update_keeps_the_secret_and_expiry_of_a_token(void **state)
{
    struct acl_who *w;
    (void)state;
    token(REG_ACL_CREATE, TOKEN, "s", NULL, NULL, 5000);
    assert_int_equal(token(REG_ACL_UPDATE, TOKEN, "changed", NULL, NULL, 0).status, 0);
    assert_int_equal(acl_book_find(B, SLICE_LIT("changed"), 4999, &w), E_NOTFOUND);
    assert_int_equal(acl_book_find(B, SLICE_LIT("s"), 4999, &w), 0);
    acl_who_unref(w);
    assert_int_equal(acl_book_find(B, SLICE_LIT("s"), 5000, &w), E_NOTFOUND);
}

static void a_reader_sees_only_what_it_reads_for(void **state)
{
    (void)state;
    struct acl_who *w;
    struct reg_iter it;
    struct reg_service s;
    struct reg_node n;
    struct reg_kv e;
    test_node(&S, "n1", "10.0.0.1");
    test_node(&S, "n2", "10.0.0.2");
    test_service(&S, "n1", "w", "web", "", 1, NULL, NULL);
    test_service(&S, "n1", "d", "db", "", 1, NULL, NULL);
    test_put(&S, "a", "1");
    test_put(&S, "b", "1");
    policy(REG_ACL_CREATE,
           "key \"a\" { policy = \"read\" } node \"n1\" { policy = \"read\" } "
           "service \"web\" { policy = \"read\" }");
    token(REG_ACL_CREATE, TOKEN, "s", POLICY, NULL, 0);
    assert_int_equal(acl_book_find(B, slice_str("s"), 0, &w), 0);
    reg_read_begin(S.rd);
    (void)reg_read_as(S.rd, w->acl);
    assert_true(reg_node_find(S.rd, SLICE_LIT("n1"), &n));
    assert_false(reg_read_hid(S.rd));
    assert_false(reg_node_find(S.rd, SLICE_LIT("n2"), &n));
    assert_true(reg_read_hid(S.rd));
    reg_node_services(S.rd, &it, SLICE_LIT("n1"));
    assert_true(reg_node_services_next(&it, &s) && slice_is(s.name, "web"));
    assert_false(reg_node_services_next(&it, &s));
    reg_iter_end(&it);
    reg_kvs(S.rd, &it, slice_str(""), slice_str(""));
    assert_true(reg_kvs_next(&it, &e) && slice_is(e.key, "a"));
    assert_false(reg_kvs_next(&it, &e));
    reg_iter_end(&it);
    reg_read_end(S.rd);
    reg_read_begin(S.rd); /* from now on for everybody */
    assert_true(reg_node_find(S.rd, SLICE_LIT("n2"), &n));
    reg_read_end(S.rd);
    acl_who_unref(w);
}

/* May the token read the key "a" at @now_ns? */
static bool may_by_accessor(const char *accessor, int64_t now_ns, const struct acl **rights)
{
    reg_read_begin(S.rd);
    *rights = acl_of_accessor(S.rd, slice_str(accessor), SLICE_LIT("dc1"), true, now_ns);
    assert_non_null(*rights);
    bool may = acl_check(*rights, ACL_KEY, SLICE_LIT("a"), ACL_READ);
    reg_read_end(S.rd);
    return may;
}

static void rights_by_accessor_are_kept_until_they_change(void **state)
{
    (void)state;
    const struct acl *first;
    const struct acl *other;
    policy(REG_ACL_CREATE, "key \"a\" { policy = \"read\" }");
    token(REG_ACL_CREATE, TOKEN, "s", POLICY, NULL, 5000);
    assert_true(may_by_accessor(TOKEN, 1000, &first));
    assert_false(may_by_accessor(OTHER, 1000, &other)); /* whatever the default is */
    assert_true(may_by_accessor(TOKEN, 1000, &other) && other == first);
    assert_false(may_by_accessor(TOKEN, 5000, &other)); /* expired */
    policy(REG_ACL_UPDATE, "key \"a\" { policy = \"deny\" }");
    assert_false(may_by_accessor(TOKEN, 1000, &other));
    policy(REG_ACL_UPDATE, "");
    assert_true(may_by_accessor(TOKEN, 1000, &other));
    apply(REG_ACL_DELETE, &(struct reg_acl){.kind = REG_ACL_TOKEN, .id = slice_str(TOKEN)});
    assert_false(may_by_accessor(TOKEN, 1000, &other));
}

/* What the state says of ACLs: @policy as stored, NULL: nobody has told; @all: all servers had
 * them; and whether the cluster was bootstrapped. */
static void agree(const char *policy, bool all, bool bootstrapped)
{
    struct acl_agreed was;
    struct buf cmd = BUF_INIT;
    if (policy != NULL) {
        reg_read_begin(S.rd);
        acl_agreed(S.rd, &was);
        reg_read_end(S.rd);
        acl_agree(&cmd, &was,
                  &(struct acl_agreed){.all = all, .allow = strcmp(policy, "allow") == 0});
        assert_int_equal(test_store_apply(&S, &cmd, 1000).status, 0);
        buf_fini(&cmd);
    }
    if (bootstrapped) {
        assert_int_equal(token(REG_ACL_BOOTSTRAP, TOKEN, "first", NULL, NULL, 0).status, 0);
    }
    reg_reader_sync(S.rd);
}

static void where_the_configuration_is_silent_the_cluster_decides(void **state)
{
    static const struct {
        const char *name;
        bool enabled, has_policy; /* in the configuration; the policy is "allow" */
        const char *policy;
        bool all, bootstrapped;
        struct acl_mode mode;
    } rows[] = {
        {"a cluster without ACLs", false, false, NULL, false, false, {false, false}},
        {"the first servers have them", false, false, "deny", false, false, {false, false}},
        {"all servers had them", false, false, "deny", true, false, {true, false}},
        {"bootstrapped", false, false, "deny", false, true, {true, false}},
        {"open but for rules", false, false, "allow", false, true, {true, true}},
        {"a state of an older version", false, false, NULL, false, true, {true, false}},
        {"an own policy opens nothing", false, true, "deny", false, true, {true, false}},
        {"ACLs configured, the policy not", true, false, "deny", false, false, {true, false}},
        {"nobody has told one", true, false, NULL, false, true, {true, true}},
        {"all is configured", true, true, "deny", true, true, {true, true}},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        open_it(state);
        C.cluster_enables = !rows[i].enabled;
        C.cluster_policy = !rows[i].has_policy;
        C.default_allow = true;
        agree(rows[i].policy, rows[i].all, rows[i].bootstrapped);
        struct acl_mode mode = acl_book_mode(B);
        if (mode.on != rows[i].mode.on || (mode.on && mode.allow != rows[i].mode.allow)) {
            fail_msg("%s: on %d, allow %d", rows[i].name, mode.on, mode.allow);
        }
        close_it(state);
    }
}

static void a_new_policy_counts_for_who_is_known(void **state)
{
    (void)state;
    C.cluster_policy = true;
    agree("allow", false, false);
    token(REG_ACL_CREATE, TOKEN, "s", NULL, NULL, 0);
    assert_may("s", "a", ACL_WRITE);
    agree("deny", false, false);
    assert_may("s", "a", ACL_DENY);
}

#define T(f) cmocka_unit_test_setup_teardown(f, open_it, close_it)

int main(void)
{
    const struct CMUnitTest tests[] = {
        T(nobody_is_found_by_a_secret_that_no_token_has),
        T(a_token_may_what_its_policies_say_now),
        T(roles_lead_to_policies_and_identities),
        T(who_may_the_same_shares_a_view_and_others_never_get_it),
        T(only_new_permissions_set_the_time_of_change),
        T(a_token_ends_when_it_expires),
        T(a_recovery_token_that_was_replaced_opens_nothing),
        T(names_ids_and_secrets_are_unique),
        T(an_auth_method_takes_its_tokens_along),
        T(bootstrapping_works_once_and_after_a_reset),
        T(a_bootstrap_reset_needs_the_exact_index_and_works_once),
        T(the_recovery_token_must_match_exactly),
        T(a_policy_applies_only_in_its_datacenters),
        T(an_update_keeps_the_secret_and_expiry_of_a_token),
        T(a_reader_sees_only_what_it_reads_for),
        T(rights_by_accessor_are_kept_until_they_change),
        cmocka_unit_test(where_the_configuration_is_silent_the_cluster_decides),
        T(a_new_policy_counts_for_who_is_known),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
