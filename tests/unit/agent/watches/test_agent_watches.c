/* cli/: watches in files, and the programs that they run. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "agent/config/loader.h"
#include "agent/watches/watch_handler_posix.h"

/* ---- files ---- */

static int load(struct config *c, const char *watches, struct errmsg *e)
{
    char text[1024];
    (void)snprintf(text, sizeof text, "{\"watches\": %s}", watches);
    config_init(c, true);
    return config_load_text(c, text, strlen(text), "f.json", e);
}

static void each_type_stands_for_a_request(void **state)
{
    (void)state;
    static const struct {
        const char *watch;
        const char *path;
    } rows[] = {
        {"\"type\":\"key\",\"key\":\"a/b c\"", "/v1/kv/a/b%20c"},
        {"\"type\":\"keyprefix\",\"prefix\":\"a/\"", "/v1/kv/a/?recurse="},
        {"\"type\":\"keyprefix\",\"prefix\":\"\"", "/v1/kv/?recurse="},
        {"\"type\":\"services\"", "/v1/catalog/services"},
        {"\"type\":\"nodes\",\"stale\":true", "/v1/catalog/nodes?stale="},
        {"\"type\":\"service\",\"service\":\"web\"", "/v1/health/service/web"},
        {"\"type\":\"service\",\"service\":\"web\",\"passingonly\":true,\"tag\":[\"a\",\"b\"]",
         "/v1/health/service/web?passing=true&tag=a&tag=b"},
        {"\"type\":\"service\",\"service\":\"web\",\"tag\":\"a\",\"datacenter\":\"dc1\"",
         "/v1/health/service/web?tag=a&dc=dc1"},
        {"\"type\":\"checks\"", "/v1/health/state/any"},
        {"\"type\":\"checks\",\"state\":\"critical\"", "/v1/health/state/critical"},
        {"\"type\":\"checks\",\"service\":\"web\",\"filter\":\"Name==x\"",
         "/v1/health/checks/web?filter=Name%3D%3Dx"},
        {"\"type\":\"event\"", "/v1/event/list"},
        {"\"type\":\"event\",\"name\":\"deploy\"", "/v1/event/list?name=deploy"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct config c;
        struct errmsg e = {""};
        char text[512];
        (void)snprintf(text, sizeof text, "[{%s,\"args\":[\"/bin/true\",\"x\"]}]", rows[i].watch);
        print_message("%s %s\n", rows[i].watch, e.text);
        assert_int_equal(load(&c, text, &e), 0);
        assert_int_equal(c.watches.n, 1);
        assert_string_equal(c.watches.items[0].path, rows[i].path);
        assert_string_equal(c.watches.items[0].args[0], "/bin/true");
        assert_string_equal(c.watches.items[0].args[1], "x");
        assert_null(c.watches.items[0].args[2]);
        assert_string_equal(c.watches.items[0].token, "");
        config_fini(&c);
    }
}

static void what_is_wrong_with_a_watch_is_told(void **state)
{
    (void)state;
#define RUNS ",\"args\":[\"/bin/true\"]"
#define CALLS "{\"type\":\"nodes\",\"handler_type\":\"http\",\"http_handler_config\":"
    static const struct {
        const char *watch;
        const char *text;
    } rows[] = {
        {"{\"args\":[\"x\"]}", "f.json: watches: Watch type must be specified"},
        {"{\"type\":\"moon\"" RUNS "}", "f.json: watches: Unsupported watch type: moon"},
        {"{\"type\":\"key\"" RUNS "}", "f.json: watches: Must specify a single key to watch"},
        {"{\"type\":\"keyprefix\"" RUNS "}",
         "f.json: watches: Must specify a single prefix to watch"},
        {"{\"type\":\"service\"" RUNS "}",
         "f.json: watches: Must specify a single service to watch"},
        {"{\"type\":\"checks\",\"service\":\"a\",\"state\":\"any\"" RUNS "}",
         "f.json: watches: Cannot specify service and state"},
        {"{\"type\":\"nodes\"}", "f.json: watches: Must define a watch handler"},
        {"{\"type\":\"nodes\",\"handler\":\"x\"" RUNS "}",
         "f.json: watches: Only one watch handler allowed"},
        {"{\"type\":\"nodes\",\"handler_type\":\"pigeon\"" RUNS "}",
         "f.json: watches: Handler type 'pigeon' not recognized"},
        {"{\"type\":\"nodes\",\"handler_type\":\"http\"}",
         "f.json: watches: Requires 'path' to be set"},
        {"{\"type\":\"nodes\",\"handler_type\":\"http\"" RUNS "}",
         "f.json: watches: Only one watch handler allowed"},
        {CALLS "{\"path\":\"https://h/\",\"tls_skip_verify\":\"yes\"}}",
         "f.json: watches: http_handler_config.tls_skip_verify: expected true or false"},
        {CALLS "{\"path\":\"/x\"}}",
         "f.json: watches: http_handler_config.path: expected a URL such as http://host:port/path"},
        {CALLS "{\"path\":\"http://h:x/\"}}",
         "f.json: watches: http_handler_config.path: invalid host or port"},
        {CALLS "{\"path\":\"http://h/\",\"timeout\":\"11\"}}",
         "f.json: watches: http_handler_config.timeout: expected a duration such as \"10s\""},
        {CALLS "{\"path\":\"http://h/\",\"method\":\"A B\"}}",
         "f.json: watches: http_handler_config.method: unknown setting"},
        {CALLS "{\"path\":\"http://h/\",\"colour\":\"red\"}}",
         "f.json: watches: http_handler_config.colour: unknown setting"},
        {CALLS "{\"path\":\"http://h/\",\"header\":{\"A\":\"x\\r\\ny\"}}}",
         "f.json: watches: http_handler_config.header: expected header names with lists of values"},
        {"{\"type\":\"nodes\",\"args\":[]}",
         "f.json: watches: args: expected a program and at most 63 arguments"},
        {"{\"type\":\"nodes\",\"args\":[1]}", "f.json: watches: args: expected a list of strings"},
        {"{\"type\":\"service\",\"service\":\"a\",\"tag\":[1]" RUNS "}",
         "f.json: watches: tag: expected a list of strings"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct config c;
        struct errmsg e = {""};
        assert_int_not_equal(load(&c, rows[i].watch, &e), 0);
        assert_string_equal(e.text, rows[i].text);
        config_fini(&c);
    }
}

static void a_line_for_the_shell_is_a_handler_too(void **state)
{
    (void)state;
    struct config c;
    struct errmsg e = {""};
    assert_int_equal(load(&c, "{\"type\":\"nodes\",\"handler\":\"cat | wc\"}", &e), 0);
    assert_string_equal(c.watches.items[0].args[0], "/bin/sh");
    assert_string_equal(c.watches.items[0].args[1], "-c");
    assert_string_equal(c.watches.items[0].args[2], "cat | wc");
    config_fini(&c);
    assert_int_equal(load(&c, "{\"type\":\"nodes\",\"args\":\"/bin/my program\"}", &e), 0);
    assert_string_equal(c.watches.items[0].args[0], "/bin/my program");
    assert_null(c.watches.items[0].args[1]);
    config_fini(&c);
}

static void a_url_is_split_into_what_a_call_needs(void **state)
{
    (void)state;
    static const struct {
        const char *url;
        const char *address;
        const char *path;
    } rows[] = {
        {"http://h", "http://h:80", "/"},
        {"https://h", "https://h:443", "/"},
        {"http://h:81/a/b?c=d", "http://h:81", "/a/b?c=d"},
        {"HTTP://[::1]/x", "http://[::1]:80", "/x"},
        {"http://[::1]:8080?x", "http://[::1]:8080", "/?x"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct config c;
        struct errmsg e = {""};
        char text[512];
        (void)snprintf(text, sizeof text,
                       CALLS
                       "[{\"path\":\"%s\",\"timeout\":\"3s\",\"method\":\"PUT\","
                       "\"header\":{\"A\":[\"x\",\"y\"]}}]}",
                       rows[i].url);
        assert_int_equal(load(&c, text, &e), 0);
        const struct watch_definition *d = &c.watches.items[0];
        assert_null(d->args);
        assert_string_equal(d->url.address, rows[i].address);
        assert_string_equal(d->url.path, rows[i].path);
        assert_string_equal(d->url.method, "PUT");
        assert_int_equal(d->url.timeout_s, 3);
        assert_string_equal(d->url.headers, "A: x\r\nA: y\r\nContent-Type: application/json\r\n");
        config_fini(&c);
    }
}

static void there_is_an_end_to_the_number_of_watches(void **state)
{
    (void)state;
    struct config c;
    struct errmsg e = {""};
    struct buf b = BUF_INIT;
    buf_add_str(&b, "{\"watches\":[");
    for (int i = 0; i <= WATCHES_MAX; i++) {
        buf_printf(&b, "%s{\"type\":\"nodes\",\"handler\":\"x\"}", i == 0 ? "" : ",");
    }
    buf_add_str(&b, "]}");
    config_init(&c, true);
    assert_int_equal(config_load_text(&c, b.p, b.len, "f.json", &e), E_TOOBIG);
    assert_string_equal(e.text, "f.json: watches: more than 64 watches");
    config_fini(&c);
    buf_fini(&b);
}

/* ---- programs ---- */

static atomic_bool stop;

/* Run the shell @line with @input; what it wrote is in @output. Returns its status. */
static int shell(const char *line, struct slice input, struct buf *output)
{
    const char *const args[] = {"/bin/sh", "-c", line, NULL};
    struct errmsg e;
    int status = -1;
    assert_int_equal(watch_handler_run(args, input, 42, &stop, output, &status, &e), 0);
    return status;
}

static void a_program_gets_input_and_index(void **state)
{
    (void)state;
    struct buf out = BUF_INIT;
    assert_int_equal(shell("cat; echo $CONSUL_INDEX; echo err >&2", SLICE_LIT("in "), &out), 0);
    assert_true(slice_is(buf_slice(&out), "in 42\nerr\n"));
    buf_reset(&out);
    assert_int_equal(shell("exit 7", SLICE_LIT(""), &out), 7);
    assert_int_equal(shell("kill -9 $$", SLICE_LIT(""), &out), 128 + 9);
    assert_int_equal(out.len, 0);
    buf_fini(&out);
}

static void large_input_and_output_pass(void **state)
{
    (void)state;
    enum { LARGE = 4 * 1024 * 1024 };
    struct buf out = BUF_INIT;
    char *input = malloc(LARGE);
    assert_non_null(input);
    memset(input, 'x', LARGE);
    assert_int_equal(shell("cat", slice_of(input, LARGE), &out), 0);
    assert_int_equal(out.len, WATCH_OUTPUT_MAX);
    buf_reset(&out);
    assert_int_equal(shell("wc -c", slice_of(input, LARGE), &out), 0);
    assert_true(slice_is(buf_slice(&out), "4194304\n"));
    free(input);
    buf_fini(&out);
}

static void a_program_that_is_not_there_is_told(void **state)
{
    (void)state;
    const char *const args[] = {"/no/such/program", NULL};
    struct errmsg e;
    struct buf out = BUF_INIT;
    int status;
    assert_int_equal(watch_handler_run(args, SLICE_LIT(""), 1, &stop, &out, &status, &e),
                     E_NOTFOUND);
    assert_string_equal(e.text, "cannot run \"/no/such/program\": No such file or directory");
    buf_fini(&out);
}

static void stopping_ends_what_runs_with_its_children(void **state)
{
    (void)state;
    struct buf out = BUF_INIT;
    atomic_store(&stop, true);
    assert_int_equal(shell("sleep 1000 & wait", SLICE_LIT(""), &out), 128 + 9);
    atomic_store(&stop, false);
    buf_fini(&out);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_type_stands_for_a_request),
        cmocka_unit_test(what_is_wrong_with_a_watch_is_told),
        cmocka_unit_test(a_line_for_the_shell_is_a_handler_too),
        cmocka_unit_test(a_url_is_split_into_what_a_call_needs),
        cmocka_unit_test(there_is_an_end_to_the_number_of_watches),
        cmocka_unit_test(a_program_gets_input_and_index),
        cmocka_unit_test(large_input_and_output_pass),
        cmocka_unit_test(a_program_that_is_not_there_is_told),
        cmocka_unit_test(stopping_ends_what_runs_with_its_children),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
