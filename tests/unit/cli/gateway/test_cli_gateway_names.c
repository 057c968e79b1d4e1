/* Host names in a gateway's file: found, gone, and when nobody answers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "cli/gateway/gateway_names.h"

static unsigned asked;

static void answer(struct gateway_name *name, const char *first, const char *second)
{
    name->known = true;
    for (const char *const *a = (const char *const[]){first, second, NULL}; *a != NULL; a++) {
        (void)snprintf(name->addresses[name->n++], GATEWAY_ADDRESS_SIZE, "%s", *a);
    }
}

static void dns(struct gateway_name *names, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        asked++;
        if (strcmp(names[i].name, "web") == 0) {
            answer(&names[i], "10.0.0.1", "fe80::1");
        } else if (strcmp(names[i].name, "db") == 0) {
            answer(&names[i], "10.0.0.2", NULL);
        } else if (strcmp(names[i].name, "pool") == 0) {
            answer(&names[i], "10.0.1.1", "10.0.1.2");
            answer(&names[i], "10.0.1.3", NULL);
        } else if (strcmp(names[i].name, "gone") == 0) {
            names[i].known = true;
        }
    }
}

static void no_dns(struct gateway_name *names, size_t n)
{
    (void)names;
    (void)n;
}

static const char before[] =
    "upstream a {\n"
    "    server 10.1.1.1:80 weight=1;\n"
    "    server web:80 weight=2; # name\n"
    "    server gone:80 weight=1; # name\n"
    "}\n"
    "upstream b {\n"
    "    server web:81 weight=1; # name\n"
    "    server db:81 weight=1; # name\n"
    "}\n";
static const char after[] =
    "upstream a {\n"
    "    server 10.1.1.1:80 weight=2;\n"
    "    server 10.0.0.1:80 weight=2; # web\n"
    "    server [fe80::1]:80 weight=2; # web\n"
    "    server 127.0.0.1:1 down; # gone is not found\n"
    "}\n"
    "upstream b {\n"
    "    server 10.0.0.1:81 weight=1; # web\n"
    "    server [fe80::1]:81 weight=1; # web\n"
    "    server 10.0.0.2:81 weight=2; # db\n"
    "}\n";

static void resolve(struct buf *text, const char *from, const char *last, gateway_look_up *look_up)
{
    buf_reset(text);
    buf_add_str(text, from);
    gateway_names_resolve(text, slice_str(last), look_up);
    buf_add_char(text, '\0');
    assert_true(buf_ok(text));
}

static void each_address_of_a_name_gets_a_line(void **state)
{
    struct buf text = BUF_INIT;
    (void)state;
    asked = 0;
    resolve(&text, before, "", dns);
    assert_string_equal(text.p, after);
    assert_int_equal(asked, 3); /* each name once */
    buf_fini(&text);
}

static void addresses_of_a_name_divide_its_weight(void **state)
{
    struct buf text = BUF_INIT;
    (void)state;
    resolve(&text,
            "    server 10.1.1.1:80 weight=90 max_fails=0;\n"
            "    server pool:80 weight=5 max_fails=0; # name\n"
            "    server web:80 weight=5 max_fails=0 backup; # name\n"
            "}\n"
            "    server 10.1.1.1:80 weight=7 max_fails=0;\n",
            "", dns);
    assert_string_equal(text.p,
                        "    server 10.1.1.1:80 weight=540 max_fails=0;\n"
                        "    server 10.0.1.1:80 weight=10 max_fails=0; # pool\n"
                        "    server 10.0.1.2:80 weight=10 max_fails=0; # pool\n"
                        "    server 10.0.1.3:80 weight=10 max_fails=0; # pool\n"
                        "    server 10.0.0.1:80 weight=15 max_fails=0 backup; # web\n"
                        "    server [fe80::1]:80 weight=15 max_fails=0 backup; # web\n"
                        "}\n"
                        "    server 10.1.1.1:80 weight=7 max_fails=0;\n");
    buf_fini(&text);
}

static void without_an_answer_names_keep_what_they_had(void **state)
{
    struct buf text = BUF_INIT;
    (void)state;
    resolve(&text, before, after, no_dns);
    assert_string_equal(text.p, after);
    resolve(&text, "    server new:80 weight=1; # name\n", after, no_dns);
    assert_string_equal(text.p, "    server 127.0.0.1:1 down; # new is not found\n");
    buf_fini(&text);
}

static void other_lines_are_not_touched(void **state)
{
    static const char *const rows[] = {
        "",
        "\n",
        "    server 10.1.1.1:80 weight=1;\n",
        "    server web:80 weight=1;\n",
        "    server web weight=1; # name\n",
        "server web:80; # name\n",
        "; # name\n",
        "no end",
    };
    struct buf text = BUF_INIT;
    (void)state;
    asked = 0;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        resolve(&text, rows[i], after, dns);
        assert_string_equal(text.p, rows[i]);
    }
    assert_int_equal(asked, 0);
    buf_fini(&text);
}

static void very_many_names_are_bounded(void **state)
{
    struct buf text = BUF_INIT;
    (void)state;
    asked = 0;
    for (int i = 0; i < GATEWAY_NAMES_MAX + 10; i++) {
        buf_printf(&text, "    server n%d:80 weight=1; # name\n", i);
    }
    assert_int_equal(gateway_names_resolve(&text, slice_str(""), dns), GATEWAY_NAMES_MAX + 1);
    assert_true(buf_ok(&text));
    assert_int_equal(asked, GATEWAY_NAMES_MAX);
    buf_add_char(&text, '\0');
    assert_null(strstr(text.p, "; # name"));
    buf_fini(&text);
}

static void a_name_that_is_none_is_not_looked_up(void **state)
{
    struct buf text = BUF_INIT;
    char line[400];
    (void)state;
    asked = 0;
    (void)snprintf(line, sizeof line, "    server %0300d:80 weight=1; # name\n", 0);
    resolve(&text, line, "", dns);
    assert_int_equal(asked, 0);
    assert_non_null(strstr(text.p, "    server 127.0.0.1:1 down; # 000"));
    buf_fini(&text);
}

static void this_machine_is_found_by_its_name(void **state)
{
    struct gateway_name name = {.name = "localhost"};
    (void)state;
    gateway_look_up_names(&name, 1);
    assert_true(name.known);
    assert_true(name.n > 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_address_of_a_name_gets_a_line),
        cmocka_unit_test(addresses_of_a_name_divide_its_weight),
        cmocka_unit_test(without_an_answer_names_keep_what_they_had),
        cmocka_unit_test(other_lines_are_not_touched),
        cmocka_unit_test(very_many_names_are_bounded),
        cmocka_unit_test(a_name_that_is_none_is_not_looked_up),
        cmocka_unit_test(this_machine_is_found_by_its_name),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
