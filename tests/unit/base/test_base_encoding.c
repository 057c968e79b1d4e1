/* base/encoding.c, and base/vector.h. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <openssl/evp.h>

#include "base/encoding.h"
#include "base/vector.h"

static void base64_agrees_with_openssl_and_decodes_in_place(void **state)
{
    (void)state;
    char bytes[256];
    for (size_t size = 0; size < sizeof bytes; size++) {
        unsigned char expected[400];
        char text[400];
        size_t decoded;
        const size_t length = (size_t)EVP_EncodeBlock(expected, (unsigned char *)bytes, (int)size);
        assert_int_equal(base64_length(size), length);
        base64_encode(text, slice_of(bytes, size));
        assert_memory_equal(text, expected, length);
        assert_true(base64_decode(slice_of(text, length), text, &decoded));
        assert_int_equal(decoded, size);
        assert_memory_equal(text, bytes, size);
        bytes[size] = (char)(size * 167 + 251);
    }
}

static void base64_errors_have_an_offset(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        size_t offset;
    } rows[] = {{"!", 0},    {"Y", 1},     {"YQ", 2},       {"Y===", 1}, {"YQ=", 3},
                {"YQ=a", 3}, {"YQ===", 4}, {"YQ==YQ==", 4}, {"YW J", 2}, {"-_-_", 0}};
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        char out[8];
        size_t offset;
        assert_false(base64_decode(slice_str(rows[i].text), out, &offset));
        assert_int_equal(offset, rows[i].offset);
    }
}

static void base64_ignores_line_breaks(void **state)
{
    (void)state;
    char out[8];
    size_t size;
    assert_true(base64_decode(SLICE_LIT("YW\r\nJj\nZA==\n"), out, &size));
    assert_true(slice_is(slice_of(out, size), "abcd"));
}

static void base64url_has_its_own_alphabet_and_no_padding(void **state)
{
    (void)state;
    struct buf out = BUF_INIT;
    assert_true(base64url_decode(SLICE_LIT("-_8"), &out));
    assert_true(slice_is(buf_slice(&out), "\xfb\xff"));
    assert_false(base64url_decode(SLICE_LIT("+/8"), &out));
    assert_false(base64url_decode(SLICE_LIT("YQ=="), &out));
    assert_false(base64url_decode(SLICE_LIT("Y"), &out));
    buf_fini(&out);
}

static void every_byte_survives_percent_and_hex_encoding(void **state)
{
    (void)state;
    for (int byte = 0; byte < 256; byte++) {
        const char c = (char)byte;
        struct buf escape = BUF_INIT;
        char digits[2];
        percent_add(&escape, c);
        assert_int_equal(percent_at(buf_slice(&escape), 0), byte);
        hex_encode(digits, &c, 1);
        assert_int_equal(hex_value_lower(digits[0]) * 16 + hex_value_lower(digits[1]), byte);
        buf_fini(&escape);
    }
    assert_int_equal(hex_value('F'), 15);
    assert_int_equal(hex_value_lower('F'), -1);
    assert_int_equal(hex_value('g'), -1);
    assert_int_equal(percent_at(SLICE_LIT("%4"), 0), -1);
}

static void a_vector_keeps_its_items_while_it_grows(void **state)
{
    (void)state;
    VECTOR(size_t) squares = {0};
    for (size_t i = 0; i < 1000; i++) {
        const size_t square = i * i;
        assert_true(vector_push(&squares, &square));
    }
    assert_int_equal(squares.len, 1000);
    for (size_t i = 0; i < squares.len; i++) {
        assert_int_equal(squares.items[i], i * i);
    }
    vector_fini(&squares);
    assert_int_equal(squares.len, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(base64_agrees_with_openssl_and_decodes_in_place),
        cmocka_unit_test(base64_errors_have_an_offset),
        cmocka_unit_test(base64_ignores_line_breaks),
        cmocka_unit_test(base64url_has_its_own_alphabet_and_no_padding),
        cmocka_unit_test(every_byte_survives_percent_and_hex_encoding),
        cmocka_unit_test(a_vector_keeps_its_items_while_it_grows),
    };
    return cmocka_run_group_tests_name("encoding", tests, NULL, NULL);
}
