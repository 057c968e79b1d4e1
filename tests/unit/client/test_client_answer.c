/* client/answer: each answer of a table reads the same, however its bytes are cut. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "client/answer.h"

/* The other results are errors of answer_read(). */
enum { ANSWER_MORE, ANSWER_DONE };

#define OK "HTTP/1.1 200 OK\r\n"

static const struct {
    const char *name;
    const char *bytes;
    bool closed; /* the connection ends behind them */
    int state;
    int status;
    uint64_t index;
    bool keep;
    const char *body;
} rows[] = {
    {"with a length", OK "X-Consul-Index: 42\r\nContent-Length: 2\r\n\r\nhi", false, ANSWER_DONE,
     200, 42, true, "hi"},
    {"chunked", OK "Transfer-Encoding: chunked\r\n\r\n1\r\nh\r\n1\r\ni\r\n0\r\n\r\n", false,
     ANSWER_DONE, 200, 0, true, "hi"},
    {"up to the end of the connection", OK "x-consul-index: 7\r\n\r\nhi", true, ANSWER_DONE, 200, 7,
     false, "hi"},
    {"to be closed", OK "Connection: close\r\nContent-Length: 0\r\n\r\n", false, ANSWER_DONE, 200,
     0, false, ""},
    {"with more than was asked for", OK "Content-Length: 0\r\n\r\n" OK, false, ANSWER_DONE, 200, 0,
     false, ""},
    {"after others that only announce it",
     "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n" OK
     "Content-Length: 2\r\n\r\nhi",
     false, ANSWER_DONE, 200, 0, true, "hi"},
    {"an error", "HTTP/1.1 404 Not Found\r\nX-Consul-Index: 9\r\nContent-Length: 0\r\n\r\n", false,
     ANSWER_DONE, 404, 9, true, ""},
    {"empty for want of rights",
     OK "X-Acl-Missing-Rule: node_prefix \"\" {}\r\nContent-Length: 2\r\n\r\n[]", false,
     ANSWER_DONE, 403, 0, true, "Permission denied: the token lacks node_prefix \"\" {}"},
    {"an index that is no number", OK "X-Consul-Index: soon\r\nContent-Length: 0\r\n\r\n", false,
     ANSWER_DONE, 200, 0, true, ""},
    {"a field like the index", OK "X-Consul-Index-2: 5\r\nContent-Length: 0\r\n\r\n", false,
     ANSWER_DONE, 200, 0, true, ""},
    {"cut in the head", "HTTP/1.1 200 OK\r\nConte", true, E_EOF, 0, 0, false, NULL},
    {"cut in the body", OK "Content-Length: 9\r\n\r\nhi", true, E_EOF, 0, 0, false, NULL},
    {"cut between chunks", OK "Transfer-Encoding: chunked\r\n\r\n1\r\nh\r\n", true, E_EOF,
     0, 0, false, NULL},
    {"nothing at all", "", true, E_EOF, 0, 0, false, NULL},
    {"another protocol", "SSH-2.0-OpenSSH_9.2\r\n", false, E_PROTO, 0, 0, false, NULL},
    {"not there yet", OK "Content-Length: 9\r\n\r\nhi", false, ANSWER_MORE, 0, 0, false, NULL},
};

static int read_piece(struct answer *a, const char *p, size_t n)
{
    const int rc = answer_read(a, slice_of(p, n));
    return a->http.complete ? ANSWER_DONE : rc;
}

/* Give @bytes in pieces of @step. What stands behind a complete answer only counts when it comes
 * with it. */
static int feed(struct answer *a, const char *bytes, size_t step, bool closed)
{
    size_t n = strlen(bytes);
    int state = ANSWER_MORE;
    for (size_t at = 0; state == ANSWER_MORE && at < n; at += step) {
        state = read_piece(a, bytes + at, n - at < step ? n - at : step);
    }
    return state == ANSWER_MORE && closed ? read_piece(a, NULL, 0) : state;
}

static void an_answer_reads_the_same_however_it_is_cut(void **state)
{
    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        size_t n = strlen(rows[i].bytes);
        for (size_t step = n + 1; step > 0; step--) {
            struct answer a;
            answer_init(&a);
            int got = feed(&a, rows[i].bytes, step, rows[i].closed);
            if (got != rows[i].state) {
                fail_msg("%s, in pieces of %zu: %d", rows[i].name, step, got);
            }
            if (got == ANSWER_DONE) {
                assert_int_equal(a.http.status, rows[i].status);
                assert_int_equal(a.index, rows[i].index);
                assert_int_equal(a.http.body.len, strlen(rows[i].body));
                assert_true(slice_is(buf_slice(&a.http.body), rows[i].body));
                if (step > n) {
                    assert_int_equal(a.http.keep_alive, rows[i].keep);
                }
            }
            answer_fini(&a);
        }
    }
}

static void a_body_beyond_its_bound_is_refused(void **state)
{
    (void)state;
    static char chunk[65536];
    struct answer a;
    answer_init(&a);
    assert_int_equal(read_piece(&a, OK "\r\n", sizeof OK "\r\n" - 1), ANSWER_MORE);
    for (size_t sent = 0; sent < ANSWER_MAX; sent += sizeof chunk) {
        assert_int_equal(read_piece(&a, chunk, sizeof chunk), ANSWER_MORE);
    }
    assert_int_equal(read_piece(&a, chunk, 1), E_TOOBIG);
    answer_fini(&a);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_answer_reads_the_same_however_it_is_cut),
        cmocka_unit_test(a_body_beyond_its_bound_is_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
