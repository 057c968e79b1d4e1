/* base/tls/seal.h: keys by RFC 5869, and seals that open with the right key about the right thing. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/tls/seal.h"

static const struct slice nothing = {NULL, 0};

/* RFC 5869, test case 3: no salt, no info. The first block is what a key is. */
static void keys_follow_from_a_secret_and_a_purpose(void **state)
{
    (void)state;
    static const uint8_t expected[SEAL_KEY] = {0x8d, 0xa4, 0xe7, 0x75, 0xa5, 0x63, 0xc1, 0x8f,
                                               0x71, 0x5f, 0x80, 0x2a, 0x06, 0x3c, 0x5a, 0x31,
                                               0xb8, 0xa1, 0x1f, 0x5c, 0x5e, 0xe1, 0x87, 0x9e,
                                               0xc3, 0x45, 0x4e, 0x5f, 0x3c, 0x73, 0x8d, 0x2d};
    char secret[22];
    uint8_t key[SEAL_KEY];
    uint8_t other[SEAL_KEY];
    memset(secret, 0x0b, sizeof secret);
    seal_key(slice_of(secret, sizeof secret), "", key);
    assert_memory_equal(key, expected, SEAL_KEY);
    seal_key(slice_of(secret, sizeof secret), "a", other);
    assert_memory_not_equal(key, other, SEAL_KEY);
    seal_key(slice_of(secret, sizeof secret), "a", key);
    assert_memory_equal(key, other, SEAL_KEY);
    seal_key(nothing, "a", other);
    assert_memory_not_equal(key, other, SEAL_KEY);
}

static void a_seal_opens_with_its_key_about_its_thing_and_unaltered(void **state)
{
    (void)state;
    uint8_t key[SEAL_KEY] = {1};
    const uint8_t other[SEAL_KEY] = {2};
    const struct slice about = SLICE_LIT("token 1");
    struct buf sealed = BUF_INIT;
    struct buf again = BUF_INIT;
    struct buf plain = BUF_INIT;
    seal_add(key, about, SLICE_LIT("the secret"), &sealed);
    seal_add(key, about, SLICE_LIT("the secret"), &again);
    assert_true(buf_ok(&sealed) && buf_ok(&again));
    assert_int_equal(sealed.len, SEAL_NONCE + 10 + SEAL_TAG);
    assert_false(slice_eq(buf_slice(&sealed), buf_slice(&again)));
    assert_null(memmem(sealed.p, sealed.len, "secret", 6));
    assert_false(seal_open(other, about, buf_slice(&sealed), &plain));
    assert_false(seal_open(key, SLICE_LIT("token 2"), buf_slice(&sealed), &plain));
    assert_false(seal_open(key, nothing, buf_slice(&sealed), &plain));
    for (size_t i = 0; i < sealed.len; i++) {
        sealed.p[i] = (char)(sealed.p[i] ^ 1);
        assert_false(seal_open(key, about, buf_slice(&sealed), &plain));
        sealed.p[i] = (char)(sealed.p[i] ^ 1);
        assert_false(seal_open(key, about, slice_of(sealed.p, i), &plain));
    }
    assert_int_equal(plain.len, 0);
    assert_true(seal_open(key, about, buf_slice(&sealed), &plain));
    assert_true(slice_is(buf_slice(&plain), "the secret"));
    buf_fini(&sealed);
    buf_fini(&again);
    buf_fini(&plain);
}

static void nothing_can_be_sealed_too(void **state)
{
    (void)state;
    const uint8_t key[SEAL_KEY] = {1};
    struct buf sealed = BUF_INIT;
    struct buf plain = BUF_INIT;
    seal_add(key, nothing, nothing, &sealed);
    assert_int_equal(sealed.len, SEAL_NONCE + SEAL_TAG);
    assert_true(seal_open(key, nothing, buf_slice(&sealed), &plain));
    assert_int_equal(plain.len, 0);
    buf_fini(&sealed);
    buf_fini(&plain);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(keys_follow_from_a_secret_and_a_purpose),
        cmocka_unit_test(a_seal_opens_with_its_key_about_its_thing_and_unaltered),
        cmocka_unit_test(nothing_can_be_sealed_too),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
