/* agent/: what servers seal and sign with keys that all of them have: secrets of tokens, and the
 * roots of the mesh's authority. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "agent/authority.h"
#include "agent/token_secrets.h"

#define KEY_A "YWFhYWFhYWFhYWFhYWFhYQ==" /* 16 bytes */
#define KEY_B "YmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmJiYmI="
#define ONE SLICE_LIT("11111111-1111-4111-8111-111111111111")
#define TWO SLICE_LIT("22222222-2222-4222-8222-222222222222")
#define SECRET "5ec2e700-1111-4111-8111-111111111111"

struct server {
    struct keyring *given;
    struct server_keys keys;
    struct token_secrets *secrets;
    struct acl_sealer sealer;
};

static void begin(struct server *s, const char *key)
{
    struct errmsg e = {""};
    const struct keyring_options o = {.key = key};
    assert_int_equal(keyring_new(&s->given, &o, &e), 0);
    assert_int_equal(server_keys_open(&s->keys, s->given, NULL, &e), 0);
    s->secrets = token_secrets_new(&s->keys);
    assert_non_null(s->secrets);
    s->sealer = token_secrets_sealer(s->secrets);
}

static void end(struct server *s)
{
    token_secrets_free(s->secrets);
    server_keys_close(&s->keys);
    keyring_free(s->given);
}

static bool opens(const struct server *s, struct slice accessor, const struct buf *sealed)
{
    struct buf plain = BUF_INIT;
    const bool found = s->sealer.open(s->sealer.arg, accessor, buf_slice(sealed), &plain);
    assert_true(found ? slice_is(buf_slice(&plain), SECRET) : plain.len == 0);
    buf_fini(&plain);
    return found;
}

static void seal(const struct server *s, struct buf *sealed)
{
    assert_true(s->sealer.seal(s->sealer.arg, ONE, slice_str(SECRET), sealed));
    assert_true(buf_ok(sealed));
    assert_null(memmem(sealed->p, sealed->len, "5ec2", 4));
}

static void a_secret_opens_on_servers_with_the_same_join_secret_for_its_token_only(void **state)
{
    (void)state;
    struct server a;
    struct server b;
    struct server stranger;
    struct server none;
    struct buf sealed = BUF_INIT;
    begin(&a, KEY_A);
    begin(&b, KEY_A);
    begin(&stranger, KEY_B);
    begin(&none, "");
    seal(&a, &sealed);
    assert_true(opens(&b, ONE, &sealed));
    assert_false(opens(&b, TWO, &sealed));
    assert_false(opens(&stranger, ONE, &sealed)); /* as after a restore elsewhere */
    assert_false(opens(&none, ONE, &sealed));
    buf_reset(&sealed);
    assert_false(opens(&a, ONE, &sealed)); /* a token of before there were seals */
    assert_false(none.sealer.seal(none.sealer.arg, ONE, slice_str(SECRET), &sealed));
    assert_int_equal(sealed.len, 0);
    buf_fini(&sealed);
    end(&a);
    end(&b);
    end(&stranger);
    end(&none);
}

static void change(struct server *s, enum reg_keyring_op op, const char *key)
{
    struct errmsg e = {""};
    assert_int_equal(keyring_change(s->given, op, slice_str(key), &e), 0);
}

static void an_old_seal_opens_until_its_key_is_removed(void **state)
{
    (void)state;
    struct server s;
    struct buf old = BUF_INIT;
    struct buf fresh = BUF_INIT;
    begin(&s, KEY_A);
    seal(&s, &old);
    change(&s, REG_KEYRING_INSTALL, KEY_B);
    change(&s, REG_KEYRING_USE, KEY_B);
    seal(&s, &fresh);
    assert_true(opens(&s, ONE, &old));
    change(&s, REG_KEYRING_REMOVE, KEY_A);
    assert_false(opens(&s, ONE, &old));
    assert_true(opens(&s, ONE, &fresh));
    buf_fini(&old);
    buf_fini(&fresh);
    end(&s);
}

/* As raft/membership/own_keys.c lets them. */
static void servers_without_a_join_secret_share_keys_of_their_own(void **state)
{
    (void)state;
    struct server a;
    struct server b;
    struct errmsg e = {""};
    struct buf of_a = BUF_INIT;
    struct buf of_b = BUF_INIT;
    struct buf keys = BUF_INIT;
    begin(&a, "");
    begin(&b, "");
    assert_int_equal(keyring_begin(a.keys.own, &e), 0);
    assert_int_equal(keyring_begin(b.keys.own, &e), 0); /* each was alone */
    seal(&a, &of_a);
    seal(&b, &of_b);
    assert_false(opens(&a, ONE, &of_b));
    keyring_export(b.keys.own, &keys);
    assert_int_equal(keyring_merge(a.keys.own, buf_slice(&keys), false, &e), 0);
    assert_int_equal(keyring_begin(a.keys.own, &e), 0); /* it has one */
    buf_reset(&keys);
    keyring_export(a.keys.own, &keys);
    assert_int_equal(keyring_merge(b.keys.own, buf_slice(&keys), true, &e), 0);
    assert_true(opens(&a, ONE, &of_b) && opens(&b, ONE, &of_a) && opens(&b, ONE, &of_b));
    buf_reset(&of_b);
    seal(&b, &of_b); /* with the key that leads now */
    buf_reset(&keys);
    keyring_export(b.keys.own, &keys);
    assert_int_equal(keys.len, 2 * (4 + KEYRING_KEY_MAX));
    assert_int_equal(keyring_merge(a.keys.own, SLICE_LIT("no keys"), true, &e), E_PROTO);
    assert_true(opens(&a, ONE, &of_b));
    for (int i = 0; i < 2 * KEYRING_MAX; i++) { /* more than fit: those that are there stay */
        struct server c;
        begin(&c, "");
        assert_int_equal(keyring_begin(c.keys.own, &e), 0);
        buf_reset(&keys);
        keyring_export(c.keys.own, &keys);
        assert_int_equal(keyring_merge(a.keys.own, buf_slice(&keys), false, &e), 0);
        end(&c);
    }
    assert_true(opens(&a, ONE, &of_a) && opens(&a, ONE, &of_b));
    buf_fini(&of_a);
    buf_fini(&of_b);
    buf_fini(&keys);
    end(&a);
    end(&b);
}

static void all_servers_show_the_same_roots(void **state)
{
    (void)state;
    struct api_root of_a[API_ROOTS_MAX];
    struct api_root of_b[API_ROOTS_MAX];
    char domain[2][API_TRUST_DOMAIN];
    struct server a;
    struct server b;
    struct server none;
    begin(&a, KEY_A);
    begin(&b, KEY_A);
    begin(&none, "");
    struct authority x = {&a.keys};
    struct authority y = {&b.keys};
    struct authority z = {&none.keys};
    const struct api_authority at = authority_for_api(&x);
    assert_int_equal(at.roots(&x, domain[0], of_a), 1);
    assert_int_equal(at.roots(&y, domain[1], of_b), 1);
    assert_string_equal(domain[0], domain[1]);
    assert_string_equal(of_a[0].pem, of_b[0].pem);
    assert_non_null(strstr(of_a[0].pem, "BEGIN CERTIFICATE"));
    assert_int_equal(at.roots(&z, domain[1], of_b), 0);
    change(&b, REG_KEYRING_INSTALL, KEY_B);
    change(&b, REG_KEYRING_USE, KEY_B);
    assert_int_equal(at.roots(&y, domain[1], of_b), 2); /* both are trusted for a while */
    assert_string_equal(domain[0], domain[1]);
    assert_string_equal(of_a[0].id, of_b[1].id);
    assert_string_not_equal(of_a[0].id, of_b[0].id);
    end(&a);
    end(&b);
    end(&none);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_secret_opens_on_servers_with_the_same_join_secret_for_its_token_only),
        cmocka_unit_test(an_old_seal_opens_until_its_key_is_removed),
        cmocka_unit_test(servers_without_a_join_secret_share_keys_of_their_own),
        cmocka_unit_test(all_servers_show_the_same_roots),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
