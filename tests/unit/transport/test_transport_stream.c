/* Two streams on a pair of sockets. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "transport/stream_uv.h"

enum { TOTAL = 1024 * 1024, UNIT = 1000 }; /* bytes */

static struct stream sender;
static struct stream receiver;
static size_t received;
static int end_status;

static char byte_at(size_t offset)
{
    return (char)(offset % 101);
}

/* Consumes whole units only, so that a rest stays in the stream. */
static void on_data(struct stream *stream)
{
    const struct slice input = stream_input(stream);
    const size_t size = input.len - input.len % UNIT;
    for (size_t i = 0; i < size; i++) {
        assert_true(input.p[i] == byte_at(received++));
    }
    stream_consume(stream, size);
}

static void on_written(struct stream *stream, int status)
{
    assert_int_equal(status, 0);
    if (stream_backlog(stream) == 0) {
        stream_close(stream);
    }
}

static void on_ended(struct stream *stream, int status)
{
    end_status = status;
    assert_int_equal(stream_input(stream).len, TOTAL % UNIT);
    stream_close(stream);
}

static void on_closed(struct stream *stream)
{
    assert_int_equal(stream->state, STREAM_CLOSED);
}

static void delayed_writes_arrive_in_order_after_a_pause(void **state)
{
    static const struct stream_type type = {.read_size = 4096,
                                            .data = on_data,
                                            .written = on_written,
                                            .ended = on_ended,
                                            .closed = on_closed};
    uv_loop_t loop;
    int ends[2];
    (void)state;
    assert_int_equal(uv_loop_init(&loop), 0);
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends), 0);
    assert_int_equal(setsockopt(ends[0], SOL_SOCKET, SO_SNDBUF, &(int){65536}, sizeof(int)), 0);
    stream_init(&sender, &loop, NULL, &type);
    stream_init(&receiver, &loop, NULL, &type);
    assert_int_equal(stream_open(&sender, ends[0]), 0);
    assert_int_equal(stream_open(&receiver, ends[1]), 0);
    stream_pause(&receiver, true);
    for (size_t i = 0; i < TOTAL; i++) {
        buf_add_char(&sender.out, byte_at(i));
        if (i % (TOTAL / 4) == 0 || i == TOTAL - 1) {
            stream_flush(&sender, STREAM_NOTIFY_IF_DELAYED);
        }
    }
    (void)uv_run(&loop, UV_RUN_NOWAIT);
    assert_true(sender.writing && received == 0);
    assert_int_equal(sender.written + stream_backlog(&sender), TOTAL);
    stream_pause(&receiver, false);
    assert_int_equal(uv_run(&loop, UV_RUN_DEFAULT), 0);
    assert_int_equal(end_status, E_EOF);
    assert_int_equal(received, TOTAL - TOTAL % UNIT);
    assert_int_equal(uv_loop_close(&loop), 0);
}

static void on_data_pause(struct stream *stream)
{
    stream_pause(stream, true);
}

/* A DNS connection pauses like this while its client reads the responses slowly. */
static void input_consumed_between_reads_does_not_grow_the_buffer(void **state)
{
    static const struct stream_type type = {
        .read_size = 4096, .data = on_data_pause, .closed = on_closed};
    static const char burst[64 * 1024];
    uv_loop_t loop;
    int ends[2];
    (void)state;
    assert_int_equal(uv_loop_init(&loop), 0);
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends), 0);
    assert_int_equal(write(ends[0], burst, sizeof burst), sizeof burst);
    stream_init(&receiver, &loop, NULL, &type);
    assert_int_equal(stream_open(&receiver, ends[1]), 0);
    for (size_t consumed = 0; consumed < sizeof burst - 1;) {
        (void)uv_run(&loop, UV_RUN_ONCE);
        assert_in_range(receiver.in.cap, 1, 2 * type.read_size);
        consumed += stream_input(&receiver).len - 1;
        stream_consume(&receiver, stream_input(&receiver).len - 1);
        stream_pause(&receiver, false);
    }
    stream_close(&receiver);
    assert_int_equal(uv_run(&loop, UV_RUN_DEFAULT), 0);
    assert_int_equal(uv_loop_close(&loop), 0);
    assert_int_equal(close(ends[0]), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(delayed_writes_arrive_in_order_after_a_pause),
        cmocka_unit_test(input_consumed_between_reads_does_not_grow_the_buffer)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
