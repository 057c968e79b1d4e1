/* raft/: what a server does with connections that do not keep to the protocol: it ends them, holds
 * little memory for them, and goes on serving the others. */
#include "base/log/log_watch.h"
#include "tests/unit/raft/net/raft_peers.h"

static void expect_eof(const char *what)
{
    if (!run_until(raw_got_eof, FOREVER_MS)) {
        fail_msg("%s: the connection stays open", what);
    }
    raw_end(&raws[0]);
}

static void put_header(struct buf *b, uint8_t version, uint8_t type, uint32_t length)
{
    buf_add(b, "", 0);
    size_t at = frame_begin(b, (enum frame_type)type);
    frame_end(b, at);
    b->p[at + 4] = (char)version;
    memcpy(b->p + at + 8, &length, sizeof length); /* servers and tests are little endian */
}

static void what_is_no_introduction_ends_the_connection(void **state)
{
    (void)state;
    start(1, 0);
    struct buf hello = BUF_INIT;
    struct wire_hello h = hello_of(2);
    h.purpose = WIRE_PEER;
    h.port = 1;
    size_t at = frame_begin(&hello, FRAME_HELLO);
    wire_hello_encode(&hello, &h);
    frame_end(&hello, at);
    struct buf oversized = BUF_INIT;
    put_header(&oversized, FRAME_VERSION, FRAME_HELLO, FRAME_FIRST_MAX + 1);
    struct buf large = BUF_INIT; /* a valid frame, and too large to be the first */
    at = frame_begin(&large, FRAME_HELLO);
    for (unsigned i = 0; i <= FRAME_FIRST_MAX; i++) {
        buf_put_u8(&large, 0);
    }
    frame_end(&large, at);
    struct buf status = BUF_INIT;
    at = frame_begin(&status, FRAME_STATUS);
    frame_end(&status, at);
    struct buf broken = BUF_INIT;
    buf_add_slice(&broken, buf_slice(&hello));
    broken.p[broken.len - 1] ^= 1;
    const struct {
        const char *name;
        struct slice bytes;
    } rows[] = {
        {"garbage", SLICE_LIT("GET / HTTP/1.1\r\nHost: a\r\n\r\n")},
        {"zeros", SLICE_LIT("\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0")},
        {"a header that promises too much", buf_slice(&oversized)},
        {"a first frame that is too large", buf_slice(&large)},
        {"another frame first", buf_slice(&status)},
        {"a bit that is wrong", buf_slice(&broken)},
        {"nothing at all", slice_of(NULL, 0)},
        {"a part of a header", slice_of(hello.p, 7)},
        {"a part of a HELLO", slice_of(hello.p, hello.len - 1)},
    };
    for (unsigned i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        raw_begin(&raws[0], raw_dial(1));
        raw_bytes(&raws[0], rows[i].bytes);
        expect_eof(rows[i].name);
        assert_null(peers_at(nodes[1].p, 0));
    }
    buf_fini(&hello);
    buf_fini(&oversized);
    buf_fini(&large);
    buf_fini(&status);
    buf_fini(&broken);
}

/* ---- a HELLO that is well formed ---- */

static void no_id(struct wire_hello *h)
{
    h->raft_id = 0;
}

static void no_purpose(struct wire_hello *h)
{
    h->purpose = 0;
}

static void no_host(struct wire_hello *h)
{
    h->host[0] = '\0';
}

static void no_port(struct wire_hello *h)
{
    h->port = 0;
}

static void introductions_that_make_no_sense_end_the_connection(void **state)
{
    (void)state;
    static const struct {
        const char *name;
        void (*spoil)(struct wire_hello *h);
    } rows[] = {
        {"no id", no_id}, {"no purpose", no_purpose}, {"no host", no_host}, {"no port", no_port}};
    start(1, 0);
    for (unsigned i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        raw_begin(&raws[0], raw_dial(1));
        struct wire_hello h = hello_of(2);
        h.purpose = WIRE_PEER;
        h.port = 1;
        rows[i].spoil(&h);
        raw_hello(&raws[0], FRAME_HELLO, &h);
        expect_eof(rows[i].name);
        assert_null(peers_at(nodes[1].p, 0));
    }
}

static void quiet(void *arg)
{
    (void)arg;
}

static void who_is_refused_is_logged_once_whatever_it_calls_itself(void **state)
{
    (void)state;
    struct log_watch *watch;
    struct buf lines = BUF_INIT;
    unsigned n = 0;
    start(1, 0);
    assert_int_equal(log_watch_start(&watch, LOG_LEVEL_WARN, false, quiet, NULL), 0);
    for (uint16_t port = 1; port <= 8; port++) {
        raw_begin(&raws[0], raw_dial(1));
        struct wire_hello h = hello_of(2);
        h.purpose = WIRE_PEER;
        h.port = port;
        (void)snprintf(h.datacenter, sizeof h.datacenter, "dc%u", 1u + port);
        raw_hello(&raws[0], FRAME_HELLO, &h);
        WAIT_FOR(raw_got_frame);
        assert_int_equal(raws[0].type, FRAME_REFUSED);
        raw_end(&raws[0]);
    }
    log_watch_take(watch, &lines);
    log_watch_stop(watch);
    buf_add_char(&lines, '\0');
    for (const char *at = lines.p; (at = strstr(at, "Peer connection rejected")) != NULL; at++) {
        n++;
    }
    buf_fini(&lines);
    assert_int_equal(n, 1);
}

static void another_version_is_told_so(void **state)
{
    (void)state;
    start(1, 0);
    struct buf b = BUF_INIT;
    put_header(&b, FRAME_VERSION + 1, FRAME_HELLO, 0);
    raw_begin(&raws[0], raw_dial(1));
    raw_bytes(&raws[0], buf_slice(&b));
    buf_fini(&b);
    WAIT_FOR(raw_got_frame);
    assert_int_equal(raws[0].type, FRAME_REFUSED);
    assert_int_equal(raws[0].payload.p[0], WIRE_WRONG_VERSION);
    expect_eof("another version");
}

static void frames_out_of_place_end_a_welcomed_connection(void **state)
{
    (void)state;
    static const struct {
        const char *name;
        enum frame_type type;
        struct slice payload;
    } rows[] = {
        {"WELCOME", FRAME_WELCOME, {NULL, 0}},
        {"DATA", FRAME_DATA, {"x", 1}},
        {"END", FRAME_END, {NULL, 0}},
        {"an answer", FRAME_ANSWER, {"0123456789ab", 12}},
        {"an unknown type", (enum frame_type)99, {NULL, 0}},
        {"a HELLO that is none", FRAME_HELLO, {"x", 1}},
        {"a status that is none", FRAME_STATUS, {"x", 1}},
        {"a call without a kind", FRAME_CALL, {"01234567", 8}},
        {"a Raft message that is none", FRAME_RAFT, {"\x63", 1}},
        {"an empty Raft message", FRAME_RAFT, {NULL, 0}},
    };
    start(1, 0);
    for (unsigned i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        raw_enter(&raws[0], 10 + i);
        raw_frame(&raws[0], rows[i].type, rows[i].payload);
        expect_eof(rows[i].name);
        assert_int_equal(nodes[1].messages, 0);
        assert_int_equal(nodes[1].calls, 0);
    }
}

static void a_hello_again_cannot_change_who_it_is(void **state)
{
    (void)state;
    start(1, 0);
    raw_enter(&raws[0], 2);
    struct wire_hello h = hello_of(3);
    h.purpose = WIRE_PEER;
    h.port = 1;
    raw_hello(&raws[0], FRAME_HELLO, &h);
    expect_eof("another id");
    assert_null(seen(1, 3));
}

static void what_a_header_promises_takes_no_memory(void **state)
{
    (void)state;
    start(1, 0);
    raw_enter(&raws[0], 2);
    /* A header may promise FRAME_MAX; the buffer follows what comes. */
    struct buf b = BUF_INIT;
    put_header(&b, FRAME_VERSION, FRAME_CALL, FRAME_MAX);
    for (unsigned i = 0; i < 1000; i++) {
        buf_put_u8(&b, 0);
    }
    raw_bytes(&raws[0], buf_slice(&b));
    const struct conn *c = row_find(nodes[1].p, 2)->in;
    while (c->link.stream.in.len < b.len) {
        (void)uv_run(&loop, UV_RUN_ONCE);
    }
    assert_true(c->link.stream.in.cap <= 1024 * 1024);
    buf_fini(&b);
    raw_end(&raws[0]);
}

static bool rows_of_first_full(void)
{
    return nodes[1].p->n_rows == PEERS_MAX;
}

static bool fourth_met(void)
{
    return connected(1, 4);
}

/* One server tells of more servers than there may be, none of which exists. */
static void rumours_fill_the_table_and_no_more(void **state)
{
    (void)state;
    start(1, 0);
    start(2, 1);
    WAIT_FOR(first_two_met);
    raw_enter(&raws[0], 3);
    uint16_t port = test_port();
    for (unsigned round = 0; round < 2; round++) {
        struct wire_status s = {.n_known = WIRE_KNOWN_MAX};
        for (unsigned i = 0; i < WIRE_KNOWN_MAX; i++) {
            s.known[i].raft_id = 1000 + 100 * round + i;
            (void)snprintf(s.known[i].address, sizeof s.known[i].address, "127.0.%u.%u:%u",
                           round + 1, i + 1, port);
        }
        raw_status(&raws[0], &s);
    }
    WAIT_FOR(rows_of_first_full);
    assert_true(sees(1, 2, PEER_ALIVE));
    assert_null(seen(2, 1000)); /* what nobody has met is not told on */
    start(4, 1);                /* there is room for somebody who is real */
    WAIT_FOR(fourth_met);
    raw_end(&raws[0]);
}

static bool all_accepted(void)
{
    return nodes[1].p->n_incoming >= PEERS_INCOMING_MAX;
}

static void a_crowd_without_names_makes_room_for_who_has_one(void **state)
{
    (void)state;
    struct peers_options o = options_of(1);
    o.stall_ms = 10 * FOREVER_MS; /* they may stay silent */
    node_start(&o);
    int fds[PEERS_INCOMING_MAX - 1];
    raw_begin(&raws[0], raw_dial(1));
    (void)uv_run(&loop, UV_RUN_NOWAIT);
    for (unsigned i = 0; i < PEERS_INCOMING_MAX - 1; i++) {
        fds[i] = raw_dial(1);
        (void)uv_run(&loop, UV_RUN_NOWAIT); /* the backlog is short */
    }
    WAIT_FOR(all_accepted);
    start(2, 1);
    WAIT_FOR(first_two_met);
    WAIT_FOR(raw_got_frame); /* the first was told, and had to go */
    assert_int_equal(raws[0].type, FRAME_REFUSED);
    assert_int_equal(raws[0].payload.p[0], WIRE_BUSY);
    expect_eof("one too many");
    for (unsigned i = 0; i < PEERS_INCOMING_MAX - 1; i++) {
        close(fds[i]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(what_is_no_introduction_ends_the_connection, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(introductions_that_make_no_sense_end_the_connection, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(who_is_refused_is_logged_once_whatever_it_calls_itself,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(another_version_is_told_so, setup, teardown),
        cmocka_unit_test_setup_teardown(frames_out_of_place_end_a_welcomed_connection, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_hello_again_cannot_change_who_it_is, setup, teardown),
        cmocka_unit_test_setup_teardown(what_a_header_promises_takes_no_memory, setup, teardown),
        cmocka_unit_test_setup_teardown(rumours_fill_the_table_and_no_more, setup, teardown),
        cmocka_unit_test_setup_teardown(a_crowd_without_names_makes_room_for_who_has_one, setup,
                                        teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
