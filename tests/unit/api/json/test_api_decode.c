/* api/: request bodies are decoded after Go's rules. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "api/json/decode.h"
#include "api/json/registration.h"
#include "tests/unit/api/api_memory.h"

static int decode(struct test_memory *t,
                  const char *body,
                  const struct decode_object *o,
                  void *out,
                  struct errmsg *e)
{
    struct decode_memory m = test_memory(t);
    return decode_body(&m, slice_str(body), o, out, e);
}

static void faults_are_worded_as_by_go(void **state)
{
    (void)state;
    static const struct {
        const struct decode_object *object;
        const char *body;
        const char *text;
    } rows[] = {
        {&define_service_body, "", "EOF"},
        {&define_service_body, " \n", "EOF"},
        {&define_service_body, "{", "unexpected EOF"},
        {&define_check_body, "{\"Name\": ", "unexpected EOF"},
        {&define_register_body, "{]",
         "invalid character ']' looking for beginning of object key string"},
        {&define_check_update_body, "nonsense",
         "invalid character 'o' in literal null (expecting 'u')"},
        {&define_check_body, "\xef\xbb\xbf{}",
         "invalid character '\\xef' looking for beginning of value: send UTF-8 without a byte "
         "order mark"},
        {&define_check_body, "{\"a\" 1}", "invalid character '1' after object key"},
        {&define_check_body, "{\"Name\":\"a\" 1}",
         "invalid character '1' after object key:value pair"},
        {&define_check_body, "{\"Args\":[\"a\" 1]}", "invalid character '1' after array element"},
        {&define_check_body, "{\"Name\":\"\\q\"}", "invalid character 'q' in string escape code"},
        {&define_check_body, "{\"Name\":\"a\nb\"}", "invalid character '\\n' in string literal"},
        {&define_check_body, "{\"Name\":tru}",
         "invalid character '}' in literal true (expecting 'e')"},
        {&define_service_body, "{\"Name\":\"a\",\"Colour\":\"red\"}",
         "json: unknown field \"Colour\""},
        {&define_service_body, "{\"Adress\":\"a\"}",
         "json: unknown field \"Adress\"; did you mean \"Address\"?"},
        {&define_check_body, "{\"CheckID\":\"a\"}", "json: unknown field \"CheckID\""},
        {&define_register_body, "{\"Node\":\"n\",\"Namespace\":\"x\"}",
         "json: unknown field \"Namespace\" - Namespaces are a Consul Enterprise feature"},
        {&define_service_body, "{\"Port\":\"80\"}",
         "json: cannot unmarshal string into Go struct field .Port of type int; write it "
         "without quotes"},
        {&define_service_body, "{\"Port\":80.5}",
         "json: cannot unmarshal number 80.5 into Go struct field .Port of type int"},
        {&define_service_body, "{\"Port\":80.0}",
         "json: cannot unmarshal number 80.0 into Go struct field .Port of type int"},
        {&define_service_body, "{\"Tags\":\"v1\"}",
         "json: cannot unmarshal string into Go struct field .Tags of type []string"},
        {&define_service_body, "{\"Tags\":[1]}",
         "json: cannot unmarshal number into Go struct field .Tags of type string"},
        {&define_service_body, "{\"Meta\":{\"k\":1}}",
         "json: cannot unmarshal number into Go struct field .Meta of type string"},
        {&define_service_body, "{\"Check\":{\"TTL\":\"ten\"}}", "time: invalid duration \"ten\""},
        {&define_service_body, "{\"Check\":{\"TTL\":\"10\"}}",
         "time: missing unit in duration \"10\""},
        {&define_check_body, "{\"Interval\":\"1x\"}",
         "time: unknown unit \"x\" in duration \"1x\""},
        {&define_check_body, "{\"Header\":{\"A\":\"b\"}}",
         "json: cannot unmarshal string into Go struct field .Header of type []string"},
        {&define_register_body, "{\"Address\":5}",
         "json: cannot unmarshal number into Go struct field RegisterRequest.Address of type "
         "string"},
        {&define_register_body, "{\"Service\":{\"Port\":\"80\"}}",
         "json: cannot unmarshal string into Go struct field NodeService.Service.Port of type int; "
         "write it without quotes"},
        {&define_service_body, "{\"Name\":\"a\\u0000b\"}",
         "field \"Name\" must not contain a NUL character"},
        {&define_service_body, "{\"Port\":99999999999999999999}",
         "too big integer near '99999999999999999999'"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct test_memory t = {NULL};
        struct errmsg e = {""};
        void *out = test_alloc(&t, rows[i].object->size);
        int rc = decode(&t, rows[i].body, rows[i].object, out, &e);
        if (rc != E_INVAL || strcmp(e.text, rows[i].text) != 0) {
            fail_msg("%s: got %d \"%s\"", rows[i].body, rc, e.text);
        }
        test_memory_fini(&t);
    }
}

static void names_match_in_any_case_and_by_alias(void **state)
{
    (void)state;
    struct test_memory t = {NULL};
    struct errmsg e;
    struct define_service *d = test_alloc(&t, sizeof *d);
    int rc = decode(&t,
                    "{\"name\":\"my-pg\",\"enabletagoverride\":true,\"ID\":\"pg/a\",\"port\":5430,"
                    "\"tags\":[\"b\",\"a\",\"b\"],\"tagged_addresses\":{\"wan\":{\"address\":\"x\","
                    "\"PORT\":7}},\"check\":{\"http\":\"http://h/\",\"interval\":\"5s\","
                    "\"deregister_critical_service_after\":\"100.0s\",\"service_id\":\"ignored\"}}",
                    &define_service_body, d, &e);
    assert_int_equal(rc, 0);
    assert_true(slice_is(d->name, "my-pg"));
    assert_true(slice_is(d->id, "pg/a"));
    assert_true(d->enable_tag_override);
    assert_int_equal(d->port, 5430);
    assert_int_equal(reg_list_count(d->tags), 3);
    struct slice packed;
    struct slice address;
    int32_t port;
    assert_true(reg_map_get(d->tagged, "wan", &packed));
    assert_true(decode_addr_split(packed, &address, &port));
    assert_true(slice_is(address, "x"));
    assert_int_equal(port, 7);
    assert_non_null(d->check);
    assert_true(slice_is(d->check->http, "http://h/"));
    assert_true(d->check->interval_ns == 5000000000);
    assert_true(d->check->deregister_after_ns == 100000000000);
    test_memory_fini(&t);
}

static void null_is_absent_and_an_empty_list_is_not(void **state)
{
    (void)state;
    struct test_memory t = {NULL};
    struct errmsg e;
    struct define_service *d = test_alloc(&t, sizeof *d);
    assert_int_equal(decode(&t,
                            "{\"Name\":null,\"Tags\":null,\"Meta\":{},\"Check\":null,\"Checks\":"
                            "[null,{\"TTL\":5000000000},{\"TTL\":true}],\"Weights\":null} trailing",
                            &define_service_body, d, &e),
                     0);
    assert_int_equal(d->name.len, 0);
    assert_true(reg_list_absent(d->tags));
    assert_false(reg_list_absent(d->meta));
    assert_null(d->check);
    assert_null(d->weights);
    assert_int_equal(d->checks.n, 2);
    const struct define_check *checks = d->checks.items;
    assert_true(checks[0].ttl_ns == 5000000000);
    assert_true(checks[1].ttl_ns == 0); /* neither text nor number: as if not given */
    test_memory_fini(&t);
}

struct flagged {
    uint64_t flags;
    int32_t port;
    struct slice name;
    int64_t wait_ns;
    struct slice text;
};
static const struct decode_field flagged_fields[] = {
    DECODE_FIELD("Flags", U64, struct flagged, flags),
    DECODE_FIELD("Port", INT, struct flagged, port),
    DECODE_FIELD("Name", STR, struct flagged, name),
    DECODE_FIELD("Wait", DURATION, struct flagged, wait_ns),
    DECODE_FIELD("Text", JSON, struct flagged, text),
};
static const struct decode_object flagged_object = {
    "", sizeof(struct flagged), flagged_fields, 5, false, false};

/* Consul's clients mark the keys of their semaphores with such flags. */
static void flags_have_all_of_64_bits(void **state)
{
    (void)state;
    static const struct {
        const char *body;
        uint64_t flags; /* 0: refused, with @text in it */
        const char *text;
    } rows[] = {
        {"{\"Flags\":9223372036854775807}", INT64_MAX, NULL},
        {"{\"Flags\":9223372036854775808}", (uint64_t)INT64_MAX + 1, NULL},
        {"{\"Flags\":16210313421097356768}", 0xe0f69a2baa414de0, NULL},
        {"{\"Name\":\"\\\"18446744073709551614\",\"Flags\": 18446744073709551615 }", UINT64_MAX,
         NULL},
        {"{\"Flags\":9223372036854775808,\"Flags\":9223372036854775809}", (uint64_t)INT64_MAX + 2,
         NULL},
        {"{\"Flags\":9223372036854775808,\"Name\":\"\xff\"}", (uint64_t)INT64_MAX + 1, NULL},
        {"{\"Flags\":18446744073709551616}", 0, "too big integer"},
        {"{\"Flags\":-9223372036854775809}", 0, "too big"},
        {"{\"Port\":18446744073709551615}", 0, "cannot unmarshal number 18446744073709551615 into"},
        {"{\"Name\":18446744073709551615}", 0, "cannot unmarshal number into"},
        {"{\"Wait\":18446744073709551615}", 0, "invalid duration"},
        {"{\"Text\":{\"a\":18446744073709551615}}", 0, "a number above 2^63"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct test_memory t = {NULL};
        struct errmsg e = {.text = ""};
        struct flagged *d = test_alloc(&t, sizeof *d);
        int rc = decode(&t, rows[i].body, &flagged_object, d, &e);
        print_message("%s: %s\n", rows[i].body, e.text);
        assert_int_equal(rc, rows[i].text == NULL ? 0 : E_INVAL);
        assert_true(rc != 0 || d->flags == rows[i].flags);
        assert_true(rc == 0 || strstr(e.text, rows[i].text) != NULL);
        test_memory_fini(&t);
    }
}

static void maps_are_sorted_and_headers_flattened(void **state)
{
    (void)state;
    struct test_memory t = {NULL};
    struct errmsg e;
    struct define_check *d = test_alloc(&t, sizeof *d);
    assert_int_equal(decode(&t, "{\"Header\":{\"B\":[\"1\",\"2\"],\"A\":[\"3\"],\"C\":[]}}",
                            &define_check_body, d, &e),
                     0);
    static const char *const expected[] = {"A", "3", "B", "1", "B", "2"};
    struct rd it = reg_list_iter(d->header);
    struct slice s;
    size_t n = 0;
    while (reg_list_next(&it, &s)) {
        assert_true(n < 6 && slice_is(s, expected[n]));
        n++;
    }
    assert_int_equal(n, 6);
    test_memory_fini(&t);
}

static void bad_utf8_becomes_the_replacement_character(void **state)
{
    (void)state;
    struct test_memory t = {NULL};
    struct errmsg e;
    struct define_service *d = test_alloc(&t, sizeof *d);
    assert_int_equal(decode(&t, "{\"Name\":\"a\xffz\xed\xa0\x80\"}", &define_service_body, d, &e),
                     0);
    assert_true(slice_is(d->name, "a\xef\xbf\xbdz\xef\xbf\xbd\xef\xbf\xbd\xef\xbf\xbd"));
    test_memory_fini(&t);
}

/* As Python, Java and JavaScript write a text that was cut at a number of characters. */
static void a_remark_that_was_cut_inside_an_emoji_is_mended(void **state)
{
    (void)state;
    static const struct {
        const char *body;
        const char *output;
    } rows[] = {
        {"{\"Output\":\"fine \\ud83d\"}", "fine \xef\xbf\xbd"},
        {"{\"Output\":\"\\uDE00 fine\"}", "\xef\xbf\xbd fine"},
        {"{\"Output\":\"\\ud83d\\ud83d\\ude00\\u0041\"}",
         "\xef\xbf\xbd\xf0\x9f\x98\x80"
         "A"},
        {"{\"Output\":\"\\ud83d\\n\\\\ud83d\"}", "\xef\xbf\xbd\n\\ud83d"},
        {"{\"Output\":\"\\ud83d\xf0\x9f\"}", "\xef\xbf\xbd\xef\xbf\xbd\xef\xbf\xbd"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct test_memory t = {NULL};
        struct errmsg e;
        struct define_check_update *d = test_alloc(&t, sizeof *d);
        assert_int_equal(decode(&t, rows[i].body, &define_check_update_body, d, &e), 0);
        assert_int_equal(d->output.len, strlen(rows[i].output));
        assert_true(slice_is(d->output, rows[i].output));
        test_memory_fini(&t);
    }
}

/* Two names that were cut would become one. */
static void a_name_that_was_cut_inside_an_emoji_is_refused(void **state)
{
    (void)state;
    static const struct {
        const char *body;
        const char *field; /* NULL: taken */
    } rows[] = {
        {"{\"Name\":\"a\\ud83d\"}", "Name"},
        {"{\"Tags\":[\"a\\ud83d\"]}", "Tags"},
        {"{\"Meta\":{\"a\\ud83d\":\"b\"}}", "Meta"},
        {"{\"TaggedAddresses\":{\"lan\":{\"Address\":\"\\ud83d\"}}}", "Address"},
        {"{\"Proxy\":{\"a\":\"\\ud83d\"}}", "Proxy"},
        {"{\"Name\":\"a\",\"Meta\":{\"about\":\"b\\ud83d\"}}", NULL},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct test_memory t = {NULL};
        struct errmsg e;
        char text[128];
        struct define_service *d = test_alloc(&t, sizeof *d);
        int rc = decode(&t, rows[i].body, &define_service_body, d, &e);
        assert_int_equal(rc, rows[i].field == NULL ? 0 : E_INVAL);
        if (rc != 0) {
            (void)snprintf(text, sizeof text, "field \"%s\" contains a truncated Unicode character",
                           rows[i].field);
            assert_string_equal(e.text, text);
        }
        test_memory_fini(&t);
    }
}

static void an_unknown_field_without_a_value_is_no_fault(void **state)
{
    (void)state;
    struct test_memory t = {NULL};
    struct errmsg e;
    struct define_register *d = test_alloc(&t, sizeof *d);
    assert_int_equal(
        decode(&t,
               "{\"Node\":\"n\",\"Namespace\":\"\",\"Partition\":null,\"New\":0,\"Newer\":"
               "[]}",
               &define_register_body, d, &e),
        0);
    assert_true(slice_is(d->node, "n"));
    test_memory_fini(&t);
}

/* A header's name goes with each of its values: 200 KB of body would be 2 GB. */
static void short_bodies_make_no_long_lists(void **state)
{
    (void)state;
    enum { NAME = 100 * 1000, VALUES = 20 * 1000 };
    struct test_memory t = {NULL};
    struct buf body = BUF_INIT;
    struct errmsg e;
    struct define_check *d = test_alloc(&t, sizeof *d);
    buf_add_str(&body, "{\"Header\":{\"");
    for (int i = 0; i < NAME; i++) {
        buf_add_char(&body, 'n');
    }
    buf_add_str(&body, "\":[\"\"");
    for (int i = 0; i < VALUES; i++) {
        buf_add_str(&body, ",\"\"");
    }
    buf_add_str(&body, "]}}");
    buf_add_char(&body, '\0');
    assert_int_equal(decode(&t, body.p, &define_check_body, d, &e), E_INVAL);
    assert_string_equal(e.text, "a list has too many elements");
    buf_fini(&body);
    test_memory_fini(&t);
}

/* 1 MiB of them holds a serving loop for 0.1 s. */
static void a_body_has_so_many_values(void **state)
{
    (void)state;
    struct test_memory t = {NULL};
    struct buf body = BUF_INIT;
    struct errmsg e;
    struct define_register *d = test_alloc(&t, sizeof *d);
    buf_add_str(&body, "{\"Node\":\"n, \\\",{[\",\"Ignored\":[");
    for (int i = 0; i < 16384; i++) {
        buf_add_str(&body, "{},");
    }
    buf_add_str(&body, "{}]}");
    buf_add_char(&body, '\0');
    assert_int_equal(decode(&t, body.p, &define_register_body, d, &e), E_INVAL);
    assert_string_equal(e.text, "more than 32768 values");
    buf_fini(&body);
    test_memory_fini(&t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(faults_are_worded_as_by_go),
        cmocka_unit_test(names_match_in_any_case_and_by_alias),
        cmocka_unit_test(null_is_absent_and_an_empty_list_is_not),
        cmocka_unit_test(flags_have_all_of_64_bits),
        cmocka_unit_test(maps_are_sorted_and_headers_flattened),
        cmocka_unit_test(short_bodies_make_no_long_lists),
        cmocka_unit_test(a_body_has_so_many_values),
        cmocka_unit_test(bad_utf8_becomes_the_replacement_character),
        cmocka_unit_test(a_remark_that_was_cut_inside_an_emoji_is_mended),
        cmocka_unit_test(a_name_that_was_cut_inside_an_emoji_is_refused),
        cmocka_unit_test(an_unknown_field_without_a_value_is_no_fault),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
