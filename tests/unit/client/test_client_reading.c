/* client/instances, values, follow, servers: what answers and addresses mean, without a server. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "client/follow.h"
#include "client/instances.h"
#include "client/servers.h"
#include "client/values.h"

/* ---- instances ---- */

static const char two[] =
    "[{\"Node\":{\"Address\":\"10.0.0.1\"},\"Service\":{\"ID\":\"a\",\"Address\":\"\",\"Port\":80,"
    "\"Ports\":[{\"Name\":\"http\",\"Port\":80,\"Default\":true},{\"Name\":\"admin\",\"Port\":81}],"
    "\"Tags\":[\"x\",\"y\"],\"Meta\":{\"k\":\"v\"},\"Weights\":{\"Passing\":2}},\"Checks\":[]},"
    "{\"Node\":{\"Address\":\"10.0.0.1\"},\"Service\":{\"ID\":\"b\","
    "\"Address\":\"http://10.0.0.2/\",\"Port\":99999,\"Tags\":null}}]";

static void instances_are_read_with_address_tags_and_meta(void **state)
{
    (void)state;
    struct instances *s = instances_decode(slice_str(two), SLICE_LIT(""));
    assert_non_null(s);
    const struct rollcall_instances *p = instances_public(s);
    assert_int_equal(p->count, 2);
    const struct rollcall_instance *a = p->all[0];
    const struct rollcall_instance *b = p->all[1];
    assert_string_equal(a->id, "a");
    assert_string_equal(a->address, "10.0.0.1"); /* the node's */
    assert_string_equal(a->tags[1], "y");
    assert_null(a->tags[2]);
    assert_string_equal(a->meta[0], "k=v");
    assert_null(a->meta[1]);
    assert_int_equal(a->weight, 2);
    assert_string_equal(a->ports[1], "admin=81");
    assert_null(a->ports[2]);
    assert_int_equal(rollcall_port(a, "admin"), 81);
    assert_int_equal(rollcall_port(a, "adm"), 0);
    assert_int_equal(rollcall_port(b, "admin"), 0);
    assert_string_equal(b->address, "10.0.0.2");
    assert_int_equal(b->port, 65535);
    assert_int_equal(b->weight, 1);
    assert_null(b->tags[0]);
    assert_ptr_equal(instances_of(p), s);
    assert_ptr_equal(instances_entry_of(b)->list, s);
    instances_unref(s);
}

static void escapes_are_decoded_and_other_types_are_ignored(void **state)
{
    (void)state;
    struct instances *s = instances_decode(
        SLICE_LIT("[{\"Service\":{\"ID\":\"a\\u003cb\\\"\",\"Port\":-1,\"Ports\":{\"x\":1},"
                  "\"Tags\":[\"\\u2028\\ud83d\\ude00\",\"\\ud83d\",7],"
                  "\"Meta\":{\"k\\u0026\":\"\\n\"}}}]"),
        SLICE_LIT(""));
    assert_non_null(s);
    const struct rollcall_instance *a = instances_public(s)->all[0];
    assert_string_equal(a->id, "a<b\"");
    assert_string_equal(a->address, "");
    assert_int_equal(a->port, 0);
    assert_null(a->ports[0]);
    assert_string_equal(a->tags[0], "\u2028\U0001F600");
    assert_string_equal(a->tags[1], "\uFFFD");
    assert_string_equal(a->tags[2], "");
    assert_string_equal(a->meta[0], "k&=\n");
    instances_unref(s);
}

static void what_is_no_list_of_instances_is_refused(void **state)
{
    (void)state;
    static const char *const bad[] = {"",      "[",       "{}",           "null",
                                      "[1]",   "[null]",  "[{}]",         "[{\"Service\":{}}]",
                                      "\"a\"", "[[[[[[[", "<html></html>"};
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        if (instances_decode(slice_str(bad[i]), SLICE_LIT("")) != NULL) {
            fail_msg("%s", bad[i]);
        }
    }
}

static void sets_are_equal_when_the_user_sees_the_same(void **state)
{
    (void)state;
    char other[sizeof two];
    memcpy(other, two, sizeof two);
    struct instances *a = instances_decode(slice_str(two), SLICE_LIT(""));
    struct instances *b = instances_decode(slice_str(other), SLICE_LIT(""));
    memcpy(strstr(other, "\"v\""), "\"w\"", 3);
    struct instances *c = instances_decode(slice_str(other), SLICE_LIT(""));
    struct instances *none = instances_decode(SLICE_LIT("[]"), SLICE_LIT(""));
    assert_true(instances_equal(a, b));
    assert_false(instances_equal(a, c));
    assert_false(instances_equal(a, none));
    instances_unref(a);
    instances_unref(b);
    instances_unref(c);
    instances_unref(none);
}

#define WITH_CHECK(id, status)                       \
    "{\"Service\":{\"ID\":\"" id                     \
    "\",\"Weights\":{\"Passing\":7,\"Warning\":2}}," \
    "\"Checks\":[{\"Status\":\"passing\"},{\"Status\":\"" status "\"}]}"

static void instances_with_a_warning_serve_only_if_none_passes(void **state)
{
    (void)state;
    struct instances *mixed = instances_decode(
        SLICE_LIT("[" WITH_CHECK("a", "warning") "," WITH_CHECK("b", "passing") "]"),
        SLICE_LIT(""));
    struct instances *sole =
        instances_decode(SLICE_LIT("[" WITH_CHECK("a", "warning") "]"), SLICE_LIT(""));
    assert_int_equal(instances_public(mixed)->count, 1);
    assert_string_equal(instances_public(mixed)->all[0]->id, "b");
    assert_int_equal(instances_public(mixed)->all[0]->weight, 7);
    assert_int_equal(instances_public(sole)->count, 1);
    assert_int_equal(instances_public(sole)->all[0]->weight, 2);
    instances_unref(mixed);
    instances_unref(sole);
}

/* ---- values ---- */

static void values_are_decoded_with_what_is_behind_the_text(void **state)
{
    (void)state;
    struct values v;
    static const char body[] =
        "[{\"Key\":\"a/"
        "b\",\"Value\":\"AP9hYg==\",\"Flags\":18446744073709551615,\"ModifyIndex\":12,"
        "\"Session\":\"s-1\"},{\"Key\":\"a/c\",\"Value\":null,\"ModifyIndex\":13},"
        "{\"Key\":\"a/d\",\"Value\":\"YWJj\",\"ModifyIndex\":14}]";
    assert_true(values_decode(slice_str(body), &v));
    assert_int_equal(v.count, 3);
    assert_string_equal(v.session, "s-1");
    assert_string_equal(v.all[0]->key, "a/b");
    assert_int_equal(v.all[0]->size, 4);
    assert_memory_equal(v.all[0]->data,
                        "\0\xff"
                        "ab",
                        5);
    assert_int_equal(v.all[0]->index, 12);
    assert_int_equal(v.all[1]->size, 0);
    assert_string_equal(v.all[1]->data, "");
    assert_string_equal(v.all[2]->data, "abc");
    values_fini(&v);
}

static void what_is_no_list_of_values_is_refused(void **state)
{
    (void)state;
    static const char *const bad[] = {
        "",
        "{}",
        "[{}]",
        "[{\"Key\":\"a\"}]",
        "[{\"Key\":\"a\",\"ModifyIndex\":1},{\"Key\":1,\"ModifyIndex\":1}]",
        "[{\"Key\":\"a\",\"ModifyIndex\":1,\"Value\":\"YWJ\"}]",
        "[{\"Key\":\"a\",\"ModifyIndex\":1,\"Value\":\"Y=Jj\"}]",
        "[{\"Key\":\"a\",\"ModifyIndex\":1,\"Value\":\"Y*Jj\"}]",
    };
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        struct values v;
        if (values_decode(slice_str(bad[i]), &v)) {
            fail_msg("%s", bad[i]);
        }
    }
}

/* ---- blocking queries ---- */

static void the_index_is_reset_when_it_goes_back_and_is_never_0(void **state)
{
    (void)state;
    static const struct {
        uint64_t got;
        const char *next; /* the query after it */
    } steps[] = {
        {7, "/x?index=7&wait=100ms"}, {9, "/x?index=9&wait=100ms"}, {3, "/x"},
        {3, "/x?index=3&wait=100ms"}, {0, "/x?index=1&wait=100ms"}, {8, "/x?index=8&wait=100ms"}};
    struct follow f = {.index = 0};
    uint64_t now = 1000;
    for (size_t i = 0; i < sizeof steps / sizeof steps[0]; i++) {
        now = follow_answered(&f, steps[i].got, now);
        struct request r;
        request_init(&r, "GET", "/x", NULL);
        follow_ask(&f, &r, 100, now);
        buf_add_char(&r.target, '\0');
        assert_string_equal(r.target.p, steps[i].next);
        request_fini(&r);
    }
}

static void a_server_that_does_not_wait_is_not_asked_without_end(void **state)
{
    (void)state;
    struct follow f = {.index = 5};
    struct request r;
    request_init(&r, "GET", "/x", NULL);
    follow_ask(&f, &r, 30000, 1000);
    assert_true(r.limit_ms > 30000 + 30000 / 16);
    assert_int_equal(follow_answered(&f, 5, 1001), 2000);   /* at once, with nothing new */
    assert_int_equal(follow_answered(&f, 5, 31000), 31000); /* after its time: as it should be */
    assert_int_equal(follow_answered(&f, 6, 1001), 1050);   /* changes come together */
    assert_int_equal(follow_wait_ms(&f, 1050), FOLLOW_WAIT_MS);

    /* After a pause, one short wait shows a change of permissions. No further pause follows. */
    assert_int_equal(follow_answered(&f, 6, 1002), 2000);
    const uint32_t wait_ms = follow_wait_ms(&f, 2000);
    assert_true(wait_ms < FOLLOW_WAIT_MS);
    follow_ask(&f, &r, wait_ms, 2000);
    assert_int_equal(follow_wait_ms(&f, follow_answered(&f, 6, 2000 + wait_ms)), FOLLOW_WAIT_MS);
    request_fini(&r);
}

static void a_request_escapes_names_and_says_who_asks(void **state)
{
    (void)state;
    struct request r;
    struct buf out = BUF_INIT;
    request_init(&r, "GET", "/v1/kv/", "a/b c?\xc3\xa9");
    request_param(&r, "recurse", "");
    const struct http_address address = {.path = "/x"};
    struct credentials *credentials = NULL;
    const struct credentials_settings settings = {.token = "t0"};
    assert_int_equal(credentials_new(&credentials, &settings, NULL), 0);
    assert_true(request_write(&r, "h:1", &address, credentials, "dc 2", &out));
    credentials_unref(credentials);
    buf_add_char(&out, '\0');
    assert_string_equal(
        out.p,
        "GET /x/v1/kv/a%2Fb%20c%3F%C3%A9?recurse=&dc=dc%202 HTTP/1.1\r\nHost: h:1\r\n"
        "User-Agent: librollcall\r\nX-Consul-Token: t0\r\nContent-Length: 0\r\n\r\n");
    request_fini(&r);
    buf_fini(&out);
}

/* ---- servers ---- */

static void expect_url(const struct server *s, const char *url)
{
    char text[SERVERS_HOST_SIZE + sizeof s->name->path + 8];
    (void)snprintf(text, sizeof text, "%s://%s%s", s->name->https ? "https" : "http", s->host,
                   s->name->path);
    assert_string_equal(text, url);
}

static void addresses_are_read_in_all_their_forms(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        const char *url;   /* as which it is asked */
        const char *wrong; /* a part of the error's text */
    } rows[] = {
        {"127.0.0.1:80", "http://127.0.0.1", NULL},
        {"127.0.0.1", "http://127.0.0.1:8500", NULL},
        {"http://127.0.0.1:80/", "http://127.0.0.1", NULL},
        {"[::1]:80", "http://[::1]", NULL},
        {"127.0.0.1:1, 127.0.0.1:1,127.0.0.1:1", "http://127.0.0.1:1", NULL},
        {"https://127.0.0.1:80/", "https://127.0.0.1:80", NULL},
        {"HTTPS://[::1]", "https://[::1]:8501", NULL},
        {"", NULL, "no server address"},
        {" , ", NULL, "no server address"},
        {"ftp://a:1", NULL, "host:port"},
        {"unix:///run/x", "http://localhost", NULL},
        {"unix://x", NULL, "unix:///path"},
        {"unix:///", NULL, "unix:///path"},
        {"127.0.0.1:0", NULL, "host:port"},
        {"127.0.0.1:65536", NULL, "host:port"},
        {"127.0.0.1:", NULL, "host:port"},
        {"127.0.0.1:8a", NULL, "host:port"},
        {":80", NULL, "host:port"},
        {"[::1]80", NULL, "host:port"},
        {"http://127.0.0.1/team-b/consul/", "http://127.0.0.1/team-b/consul", NULL},
        {"https://[::1]:1/x", "https://[::1]:1/x", NULL},
        {"https://127.0.0.1/x", "https://127.0.0.1/x", NULL},
        {"http://me:secret@127.0.0.1/b?c", "http://127.0.0.1/b", NULL},
        {"127.0.0.1/b", "http://127.0.0.1/b", NULL},
        {"1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16,17", NULL, "more than 16"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct servers s;
        struct rollcall_error e = {""};
        int rc = servers_init(&s, rows[i].text, false, 1, &e);
        if (rows[i].wrong != NULL) {
            if (rc != ROLLCALL_EINVAL || strstr(e.text, rows[i].wrong) == NULL) {
                fail_msg("%s: %d, \"%s\"", rows[i].text, rc, e.text);
            }
            continue;
        }
        struct server now;
        assert_int_equal(rc, 0);
        assert_int_equal(servers_count(&s), 1);
        assert_true(servers_current(&s, &now));
        expect_url(&now, rows[i].url);
        servers_fini(&s, 0);
    }
}

static void all_servers_speak_https_when_told(void **state)
{
    (void)state;
    struct servers s;
    struct server now;
    assert_int_equal(servers_init(&s, "127.0.0.1", true, 1, NULL), 0);
    assert_true(servers_current(&s, &now));
    expect_url(&now, "https://127.0.0.1:8501");
    servers_fini(&s, 0);
    assert_int_equal(servers_init(&s, "http://127.0.0.1:80", true, 1, NULL), 0);
    assert_true(servers_current(&s, &now));
    expect_url(&now, "https://127.0.0.1:80"); /* never back to the clear, as Consul's clients */
    servers_fini(&s, 0);
}

static void each_server_is_asked_before_one_is_asked_again(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < 50; seed++) {
        struct servers s;
        struct server now;
        unsigned seen = 0;
        assert_int_equal(servers_init(&s, "127.0.0.1:1,127.0.0.1:2,127.0.0.1:3", false, seed, NULL),
                         0);
        for (unsigned i = 0; i < 3; i++) {
            assert_true(servers_current(&s, &now));
            seen |= 1u << (now.host[10] - '0');
            servers_failed(&s, now.id);
            servers_failed(&s, now.id); /* noticed by two: still the next */
        }
        assert_int_equal(seen, 0xe);
        servers_fini(&s, 0);
    }
}

static void clients_spread_over_the_servers(void **state)
{
    (void)state;
    unsigned first[4] = {0};
    for (uint64_t seed = 0; seed < 300; seed++) {
        struct servers s;
        struct server now;
        assert_int_equal(servers_init(&s, "127.0.0.1:1,127.0.0.1:2,127.0.0.1:3", false, seed, NULL),
                         0);
        assert_true(servers_current(&s, &now));
        first[now.host[10] - '0']++;
        servers_fini(&s, 0);
    }
    assert_true(first[1] > 50 && first[2] > 50 && first[3] > 50);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(instances_are_read_with_address_tags_and_meta),
        cmocka_unit_test(escapes_are_decoded_and_other_types_are_ignored),
        cmocka_unit_test(what_is_no_list_of_instances_is_refused),
        cmocka_unit_test(sets_are_equal_when_the_user_sees_the_same),
        cmocka_unit_test(instances_with_a_warning_serve_only_if_none_passes),
        cmocka_unit_test(values_are_decoded_with_what_is_behind_the_text),
        cmocka_unit_test(what_is_no_list_of_values_is_refused),
        cmocka_unit_test(the_index_is_reset_when_it_goes_back_and_is_never_0),
        cmocka_unit_test(a_server_that_does_not_wait_is_not_asked_without_end),
        cmocka_unit_test(a_request_escapes_names_and_says_who_asks),
        cmocka_unit_test(addresses_are_read_in_all_their_forms),
        cmocka_unit_test(all_servers_speak_https_when_told),
        cmocka_unit_test(each_server_is_asked_before_one_is_asked_again),
        cmocka_unit_test(clients_spread_over_the_servers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
