/* The blocking HTTP client, against a server that sends fixed bytes. */
#include <assert.h>
#include <netinet/in.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/net/http_client.h"

/* Answers one connection with @text in a child process. Returns the port. */
static unsigned serve_once(struct slice text)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t size = sizeof address;
    const int listener = socket(AF_INET, SOCK_STREAM, 0);
    assert(listener >= 0);
    assert_int_equal(bind(listener, (struct sockaddr *)&address, size), 0);
    assert_int_equal(listen(listener, 1), 0);
    assert_int_equal(getsockname(listener, (struct sockaddr *)&address, &size), 0);
    if (fork() == 0) {
        char request[4096];
        alarm(60);
        const int fd = accept(listener, NULL, NULL);
        _exit(read(fd, request, sizeof request) <= 0 || write(fd, text.p, text.len) < 0);
    }
    close(listener);
    return ntohs(address.sin_port);
}

static void a_second_response_is_ignored(void **state)
{
    (void)state;
    char url[64];
    (void)snprintf(url, sizeof url, "http://127.0.0.1:%u",
                   serve_once(SLICE_LIT("HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\na"
                                        "HTTP/1.1 400 Bad\r\nContent-Length: 1\r\n\r\nb")));
    struct http_client client;
    struct http_answer answer;
    struct errmsg e;
    assert_int_equal(http_client_init_url(&client, slice_str(url), NULL, &e), 0);
    assert_int_equal(http_call(&client, "GET", "/", slice_of(NULL, 0), &answer, &e), 0);
    assert_int_equal(answer.status, 200);
    assert_true(slice_is(buf_slice(&answer.body), "a"));
    buf_fini(&answer.body);
    http_client_fini(&client);
    assert_true(wait(NULL) > 0);
}

static void a_body_that_exceeds_the_limit_in_its_last_read_is_too_big(void **state)
{
    (void)state;
    char url[64];
    (void)snprintf(url, sizeof url, "http://127.0.0.1:%u",
                   serve_once(SLICE_LIT("HTTP/1.1 200 OK\r\n\r\nabc")));
    struct http_client client;
    struct http_answer answer;
    struct errmsg e;
    assert_int_equal(http_client_init_url(&client, slice_str(url), NULL, &e), 0);
    client.response_max = 2;
    assert_int_equal(http_call(&client, "GET", "/", slice_of(NULL, 0), &answer, &e), E_TOOBIG);
    http_client_fini(&client);
    assert_true(wait(NULL) > 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_second_response_is_ignored),
        cmocka_unit_test(a_body_that_exceeds_the_limit_in_its_last_read_is_too_big),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
