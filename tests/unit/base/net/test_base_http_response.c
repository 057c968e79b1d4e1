/* The response reader gives the same result however the bytes are split. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "base/net/http_response.h"

#define CHUNKED "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\n"
#define HINT "HTTP/1.1 103 Hint\r\nA:\r\n\r\n"
#define SHORT "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nh"

static struct buf headers;

static int add_header(struct http_response *response, struct slice name, struct slice value)
{
    (void)response;
    buf_printf(&headers, "%.*s=%.*s;", SLICE_ARGS(name), SLICE_ARGS(value));
    return 0;
}

static void the_result_does_not_depend_on_the_pieces(void **state)
{
    static const struct {
        const char *text;
        bool is_strict;
        int rc;
        const char *headers; /* after a success, with the body "hi" */
    } rows[] = {
        {HINT CHUNKED "B: cd\r\n\r\n", false, 0, "A=;Transfer-Encoding=chunked;B=cd;"},
        {SHORT "iHTTP/1.1 400 Bad\r\n\r\n", true, 0, "Content-Length=2;"},
        {"HTTP/1.0 200 OK\r\n\r\nhi", true, 0, ""},
        {"HTTP/1.0 200 OK\r\n\r\nhigh", true, E_TOOBIG, NULL},
        {HINT SHORT "i", true, E_PROTO, NULL},
        {CHUNKED "B", true, E_PROTO, NULL},
        {SHORT, false, E_EOF, NULL},
    };
    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        const struct http_response_type type = {
            .header = add_header, .body_max = 2, .is_strict = rows[i].is_strict};
        for (size_t step = 1; step <= strlen(rows[i].text); step++) {
            struct http_response response;
            struct slice rest = slice_str(rows[i].text);
            int rc = 0;
            http_response_init(&response, &type);
            while (rc == 0 && !response.complete) {
                struct slice piece = slice_of(rest.p, rest.len < step ? rest.len : step);
                rest = slice_from(rest, piece.len);
                rc = http_response_feed(&response, &piece);
            }
            assert_int_equal(rc, rows[i].rc);
            assert_true(rc != 0 || slice_is(buf_slice(&headers), rows[i].headers));
            assert_true(rc != 0 || slice_is(buf_slice(&response.body), "hi"));
            http_response_fini(&response);
            buf_fini(&headers);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(the_result_does_not_depend_on_the_pieces)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
