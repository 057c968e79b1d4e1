/* raft/: what servers send each other: Raft messages, calls and answers, a socket for a stream;
 * what is told when it does not arrive; and closing at any moment. */
#include "tests/unit/raft/net/raft_peers.h"

enum { BIG = 4 * 1024 * 1024 };

/* ---- Raft messages ---- */

static struct {
    unsigned ok;
    unsigned failed;
} sent;

static void on_sent(void *arg, int status)
{
    (void)arg;
    assert_true(status == 0 || status == RAFT_NOCONNECTION);
    sent.ok += status == 0;
    sent.failed += status != 0;
}

static void send_message(uint64_t from, uint64_t to, struct raft_message *m)
{
    struct repl_transport *t = peers_transport(nodes[from].p);
    const unsigned before = sent.ok + sent.failed;
    m->server_id = to;
    t->send(t, m, on_sent, NULL);
    assert_int_equal(sent.ok + sent.failed, before); /* never inside the call */
}

static unsigned expected;

static bool messages_came(void)
{
    return nodes[2].messages == expected && sent.ok == expected;
}

static bool all_told(void)
{
    return sent.ok + sent.failed == expected;
}

static void message_and_back(struct raft_message *m, const char *name)
{
    expected++;
    send_message(1, 2, m);
    if (!run_until(messages_came, FOREVER_MS)) {
        fail_msg("%s did not arrive", name);
    }
    assert_int_equal(nodes[2].last_type, m->type);
    assert_int_equal(nodes[2].last.server_id, 1);
    assert_string_equal(nodes[2].last_address, address_of(1));
}

static void begin_two(void)
{
    memset(&sent, 0, sizeof sent);
    expected = 0;
    start(1, 0);
    start(2, 1);
    WAIT_FOR(first_two_met);
}

static void raft_messages_of_all_types_arrive(void **state)
{
    (void)state;
    begin_two();
    struct raft_entry e = {
        .term = 5, .type = RAFT_COMMAND, .buf = {.base = calloc(1, BIG), .len = BIG}};
    struct raft_message rows[] = {
        {.type = RAFT_IO_REQUEST_VOTE, .request_vote = {.term = 5, .candidate_id = 1}},
        {.type = RAFT_IO_REQUEST_VOTE_RESULT, .request_vote_result = {.term = 5}},
        {.type = RAFT_IO_APPEND_ENTRIES,
         .append_entries = {.term = 5, .prev_log_index = 9, .entries = &e, .n_entries = 1}},
        {.type = RAFT_IO_APPEND_ENTRIES_RESULT, .append_entries_result = {.term = 5}},
        {.type = RAFT_IO_INSTALL_SNAPSHOT, .install_snapshot = {.term = 5, .last_index = 3}},
        {.type = RAFT_IO_TIMEOUT_NOW, .timeout_now = {.term = 5}},
    };
    struct raft_configuration *conf = &rows[4].install_snapshot.conf;
    raft_configuration_init(conf);
    assert_int_equal(raft_configuration_add(conf, 1, "127.0.0.1:1", RAFT_VOTER), 0);
    rows[4].install_snapshot.data = (struct raft_buffer){.base = e.buf.base, .len = 16};
    for (unsigned i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        char name[16];
        (void)snprintf(name, sizeof name, "type %u", rows[i].type);
        message_and_back(&rows[i], name);
        if (rows[i].type == RAFT_IO_APPEND_ENTRIES) {
            assert_int_equal(nodes[2].last_bytes, BIG);
        }
    }
    raft_configuration_close(conf);
    free(e.buf.base);
}

static void messages_without_a_connection_fail_a_turn_later(void **state)
{
    (void)state;
    begin_two();
    struct raft_message m = {.type = RAFT_IO_TIMEOUT_NOW, .timeout_now = {.term = 1}};
    expected = 2;
    send_message(1, 0, &m);
    send_message(1, 99, &m);
    WAIT_FOR(all_told);
    assert_int_equal(sent.failed, 2);
    expected = 3;
    send_message(1, 2, &m);
    node_close(&nodes[1]); /* what is queued is told before the end */
    WAIT_FOR(all_told);
}

/* ---- a server that takes nothing ---- */

static int listen_raw(uint16_t *port)
{
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    struct sockaddr_in a = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t n = sizeof a;
    assert_int_equal(bind(fd, (struct sockaddr *)&a, n), 0);
    assert_int_equal(listen(fd, 8), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)&a, &n), 0);
    *port = ntohs(a.sin_port);
    return fd;
}

static bool dialed(void)
{
    raws[1].fd = accept4(raws[0].fd, NULL, NULL, SOCK_NONBLOCK);
    return raws[1].fd >= 0;
}

static bool second_connected(void)
{
    return seen(1, 2) != NULL && seen(1, 2)->connected;
}

/* raws[1]: the connection of node 1 to a server 2, which it takes for a good one. */
static void welcome_by_hand(void)
{
    uint16_t port;
    raw_begin(&raws[0], listen_raw(&port));
    raw_begin(&raws[1], -1);
    char address[WIRE_ADDRESS];
    (void)snprintf(address, sizeof address, "127.0.0.1:%u", port);
    peers_know(nodes[1].p, 2, address);
    WAIT_FOR(dialed);
    struct wire_hello h = hello_of(2);
    h.port = port;
    raw_hello(&raws[1], FRAME_WELCOME, &h);
    WAIT_FOR(second_connected);
}

static void drop_by_hand(void)
{
    raw_end(&raws[0]);
    raw_end(&raws[1]);
}

static bool second_gone(void)
{
    return !seen(1, 2)->connected;
}

static void a_queue_that_is_full_refuses_and_a_stall_ends_the_connection(void **state)
{
    (void)state;
    memset(&sent, 0, sizeof sent);
    start(1, 0);
    welcome_by_hand();
    struct raft_entry e = {.term = 1, .type = RAFT_COMMAND, .buf = {calloc(1, BIG), BIG}};
    struct raft_message m = {.type = RAFT_IO_APPEND_ENTRIES,
                             .append_entries = {.entries = &e, .n_entries = 1}};
    /* The kernel takes some; then PEERS_QUEUE_MAX are taken at most. */
    expected = 2 * PEERS_QUEUE_MAX / BIG;
    const struct conn *c = row_find(nodes[1].p, 2)->out;
    for (unsigned i = 0; i < expected; i++) {
        send_message(1, 2, &m);
        assert_true(c->link.queued - c->link.stream.written <= PEERS_QUEUE_MAX);
    }
    WAIT_FOR(second_gone); /* nothing was taken for stall_ms */
    WAIT_FOR(all_told);
    assert_true(sent.failed >= expected - PEERS_QUEUE_MAX / BIG);
    free(e.buf.base);
    drop_by_hand();
}

/* L6: small messages wait for nobody. */
static void connections_send_at_once(void **state)
{
    (void)state;
    start(1, 0);
    welcome_by_hand();
    const struct row *row = row_find(nodes[1].p, 2);
    const struct conn *const both[] = {row->out, row->in};
    for (unsigned i = 0; i < 2; i++) {
        int on = 0;
        int fd = -1;
        socklen_t len = sizeof on;
        if (both[i] == NULL) {
            continue;
        }
        assert_int_equal(uv_fileno((const uv_handle_t *)&both[i]->link.stream.tcp, &fd), 0);
        assert_int_equal(getsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, &len), 0);
        assert_int_not_equal(on, 0);
    }
    assert_non_null(row->out);
    drop_by_hand();
}

/* ---- calls ---- */

static struct {
    unsigned times;
    int status;
    char body[512];
    unsigned of_status[32]; /* how many ended with each */
} answer;

static void on_answer(void *arg, int status, struct slice body)
{
    (void)arg;
    answer.times++;
    answer.status = status;
    answer.of_status[-status % 32]++;
    (void)snprintf(answer.body, sizeof answer.body, "%.*s", (int)(body.len < 500 ? body.len : 500),
                   body.p == NULL ? "" : body.p);
}

static bool answered(void)
{
    return answer.times == expected;
}

static void call(uint64_t to, const char *body, unsigned timeout_ms)
{
    const unsigned before = answer.times;
    peers_call(nodes[1].p, to, 5, slice_str(body), timeout_ms, on_answer, NULL);
    assert_int_equal(answer.times, before); /* never inside the call */
}

static void call_and_wait(uint64_t to, const char *body, unsigned timeout_ms)
{
    memset(&answer, 0, sizeof answer);
    expected = 1;
    call(to, body, timeout_ms);
    WAIT_FOR(answered);
}

static void a_call_is_answered_with_status_and_body(void **state)
{
    (void)state;
    begin_two();
    call_and_wait(2, "hello", FOREVER_MS);
    assert_int_equal(answer.status, -5);
    assert_string_equal(answer.body, "1/5/hello");
    assert_int_equal(nodes[2].calls, 1);
    call_and_wait(2, "", FOREVER_MS);
    assert_string_equal(answer.body, "1/5/");
}

static bool second_was_called(void)
{
    return nodes[2].calls > 0;
}

static bool second_closed(void)
{
    return nodes[2].closed;
}

static void a_call_that_cannot_be_delivered_says_so(void **state)
{
    (void)state;
    begin_two();
    call_and_wait(99, "nobody has this id", FOREVER_MS);
    assert_int_equal(answer.status, E_CONN);
    node_close(&nodes[2]);
    WAIT_FOR(second_closed);
    WAIT_FOR(second_gone);
    call_and_wait(2, "it is dead", FOREVER_MS);
    assert_int_equal(answer.status, E_CONN);
}

static void a_call_whose_connection_breaks_has_an_unknown_outcome(void **state)
{
    (void)state;
    begin_two();
    nodes[2].hold = true;
    memset(&answer, 0, sizeof answer);
    expected = 1;
    call(2, "x", FOREVER_MS);
    WAIT_FOR(second_was_called);
    node_close(&nodes[2]);
    WAIT_FOR(answered);
    assert_int_equal(answer.status, E_UNKNOWN);
}

/* Behind bytes that the system never took, a call cannot have arrived. */
static void a_call_that_never_left_was_surely_not_delivered(void **state)
{
    (void)state;
    memset(&sent, 0, sizeof sent);
    start(1, 0);
    welcome_by_hand();
    struct raft_entry e = {.term = 1, .type = RAFT_COMMAND, .buf = {calloc(1, BIG), BIG}};
    struct raft_message m = {.type = RAFT_IO_APPEND_ENTRIES,
                             .append_entries = {.entries = &e, .n_entries = 1}};
    const struct conn *c = row_find(nodes[1].p, 2)->out;
    while (!c->link.stream.writing || c->link.stream.out.len == 0) {
        send_message(1, 2, &m);
    }
    memset(&answer, 0, sizeof answer);
    expected = 1;
    call(2, "x", FOREVER_MS);
    drop_by_hand();
    WAIT_FOR(answered);
    assert_int_equal(answer.status, E_CONN);
    free(e.buf.base);
}

static void a_late_answer_is_dropped(void **state)
{
    (void)state;
    begin_two();
    nodes[2].hold = true;
    call_and_wait(2, "slow", 1);
    assert_int_equal(answer.status, E_UNKNOWN);
    WAIT_FOR(second_was_called);
    peers_answer(nodes[2].held[--nodes[2].n_held], 0, SLICE_LIT("too late"));
    nodes[2].hold = false;
    memset(&answer, 0, sizeof answer);
    expected = 1;
    call(2, "next", FOREVER_MS);
    WAIT_FOR(answered);
    assert_string_equal(answer.body, "1/5/next");
}

static void an_answer_that_is_too_large_becomes_an_error(void **state)
{
    (void)state;
    begin_two();
    nodes[2].hold = true;
    memset(&answer, 0, sizeof answer);
    expected = 1;
    call(2, "x", FOREVER_MS);
    WAIT_FOR(second_was_called);
    char *big = calloc(1, FRAME_MAX);
    peers_answer(nodes[2].held[--nodes[2].n_held], 0, slice_of(big, FRAME_MAX));
    free(big);
    WAIT_FOR(answered);
    assert_int_equal(answer.status, E_TOOBIG);
}

static bool second_holds_two(void)
{
    return nodes[2].n_held == 2;
}

/* The call was served, so nothing better can be said than that its outcome is unknown. */
static void an_answer_that_finds_the_queue_full_becomes_an_error(void **state)
{
    (void)state;
    enum { HALF = PEERS_QUEUE_MAX / 2 };
    begin_two();
    nodes[2].hold = true;
    memset(&answer, 0, sizeof answer);
    expected = 2;
    call(2, "x", FOREVER_MS);
    call(2, "y", FOREVER_MS);
    WAIT_FOR(second_holds_two);
    char *big = calloc(1, HALF);
    while (nodes[2].n_held > 0) {
        peers_answer(nodes[2].held[--nodes[2].n_held], 0, slice_of(big, HALF));
    }
    free(big);
    WAIT_FOR(answered);
    assert_int_equal(answer.of_status[0], 1);
    assert_int_equal(answer.of_status[-E_UNKNOWN], 1);
    assert_true(connected(1, 2)); /* other calls do not suffer */
}

static bool second_holds_all(void)
{
    return nodes[2].n_held == PEERS_CALLS_MAX;
}

static void calls_beyond_the_bound_are_refused(void **state)
{
    (void)state;
    begin_two();
    nodes[2].hold = true;
    memset(&answer, 0, sizeof answer);
    for (unsigned i = 0; i < PEERS_CALLS_MAX + 3; i++) {
        call(2, "x", FOREVER_MS);
    }
    WAIT_FOR(second_holds_all);
    expected = 3;
    WAIT_FOR(answered);
    assert_int_equal(answer.of_status[-E_CONN], 3);
    while (nodes[2].n_held > 0) {
        peers_answer(nodes[2].held[--nodes[2].n_held], 0, slice_of(NULL, 0));
    }
    expected = PEERS_CALLS_MAX + 3;
    WAIT_FOR(answered);
    assert_int_equal(answer.of_status[0], PEERS_CALLS_MAX);
    nodes[2].hold = false;
    call_and_wait(2, "again", FOREVER_MS); /* it is read from again */
    assert_string_equal(answer.body, "1/5/again");
}

static bool first_holds_all(void)
{
    return nodes[1].n_held == PEERS_CALLS_MAX;
}

static unsigned raw_answers;

static bool raw_got_all_answers(void)
{
    while (raw_receive(&raws[0]) == 0) {
        raw_answers += raws[0].type == FRAME_ANSWER;
    }
    return raw_answers == expected;
}

/* A caller that does not keep to the bound is not read from meanwhile; nothing is lost. */
static void a_caller_that_asks_too_much_waits(void **state)
{
    (void)state;
    enum { MORE = 100 };
    start(1, 0);
    nodes[1].hold = true;
    raw_enter(&raws[0], 2);
    struct buf all = BUF_INIT;
    for (unsigned i = 0; i < PEERS_CALLS_MAX + MORE; i++) {
        size_t at = frame_begin(&all, FRAME_CALL);
        buf_put_u64(&all, i);
        buf_put_u8(&all, 1);
        frame_end(&all, at);
    }
    raw_bytes(&raws[0], buf_slice(&all));
    buf_fini(&all);
    WAIT_FOR(first_holds_all);
    for (unsigned i = 0; i < 50; i++) {
        (void)uv_run(&loop, UV_RUN_NOWAIT);
    }
    assert_int_equal(nodes[1].calls, PEERS_CALLS_MAX);
    nodes[1].hold = false;
    while (nodes[1].n_held > 0) {
        peers_answer(nodes[1].held[--nodes[1].n_held], 0, slice_of(NULL, 0));
    }
    raw_answers = 0;
    expected = PEERS_CALLS_MAX + MORE;
    WAIT_FOR(raw_got_all_answers);
    raw_end(&raws[0]);
}

static void closing_cancels_calls(void **state)
{
    (void)state;
    begin_two();
    nodes[2].hold = true;
    memset(&answer, 0, sizeof answer);
    expected = 2;
    call(2, "delivered", FOREVER_MS);
    WAIT_FOR(second_was_called);
    call(2, "on its way", FOREVER_MS);
    struct peers *p = nodes[1].p;
    node_close(&nodes[1]);
    assert_int_equal(answer.times, 0);
    expected = 3;
    peers_call(p, 2, 5, slice_of(NULL, 0), 1, on_answer, NULL);
    WAIT_FOR(answered);
    assert_int_equal(answer.of_status[-E_CANCELED], 3);
}

static void closing_inside_a_callback_is_allowed(void **state)
{
    (void)state;
    begin_two();
    nodes[2].close_at_call = true;
    call_and_wait(2, "close yourself", FOREVER_MS);
    assert_true(answer.status == E_UNKNOWN); /* its answer found no connection */
    WAIT_FOR(second_closed);
}

/* ---- streams ---- */

static bool first_has_stream(void)
{
    return nodes[1].stream_fd >= 0;
}

static void *read_all(void *arg)
{
    char *out = arg;
    size_t n = 0;
    ssize_t got;
    /* Blocking: 0 only at the end. */
    while (n < 63 && (got = read(nodes[1].stream_fd, out + n, 63 - n)) > 0) {
        n += (size_t)got;
    }
    out[n] = '\0';
    return NULL;
}

static void a_stream_goes_over_to_a_thread(void **state)
{
    (void)state;
    start(1, 0);
    raw_begin(&raws[0], raw_dial(1));
    struct wire_hello h = hello_of(2);
    h.purpose = WIRE_STREAM;
    h.stream_index = 77;
    raw_hello(&raws[0], FRAME_HELLO, &h);
    WAIT_FOR(raw_got_frame);
    assert_int_equal(raws[0].type, FRAME_WELCOME);
    struct wire_hello w;
    assert_int_equal(wire_hello_decode(buf_slice(&raws[0].payload), &w), 0);
    assert_int_equal(w.raft_id, 1);
    WAIT_FOR(first_has_stream);
    assert_int_equal(nodes[1].stream_from.raft_id, 2);
    assert_int_equal(nodes[1].stream_from.stream_index, 77);
    assert_null(peers_at(nodes[1].p, 0)); /* asking for state does not introduce anybody */
    pthread_t thread;
    char text[64];
    assert_int_equal(pthread_create(&thread, NULL, read_all, text), 0);
    WAIT_FOR(first_has_stream); /* the loop is not in the way */
    raw_bytes(&raws[0], SLICE_LIT("over to "));
    raw_bytes(&raws[0], SLICE_LIT("you"));
    assert_int_equal(shutdown(raws[0].fd, SHUT_WR), 0);
    assert_int_equal(pthread_join(thread, NULL), 0);
    assert_string_equal(text, "over to you");
    assert_int_equal(write(nodes[1].stream_fd, "back", 4), 4);
    node_close(&nodes[1]); /* the stream stays up */
    char back[8] = "";
    assert_int_equal(recv(raws[0].fd, back, 4, MSG_WAITALL), 4);
    assert_string_equal(back, "back");
    raw_end(&raws[0]);
}

static void a_stream_to_another_cluster_is_refused(void **state)
{
    (void)state;
    struct peers_options o = options_of(1);
    o.self.cluster[3] = 1;
    node_start(&o);
    raw_begin(&raws[0], raw_dial(1));
    struct wire_hello h = hello_of(2);
    h.purpose = WIRE_STREAM;
    h.cluster[3] = 2;
    raw_hello(&raws[0], FRAME_HELLO, &h);
    WAIT_FOR(raw_got_frame);
    assert_int_equal(raws[0].type, FRAME_REFUSED);
    assert_int_equal(raws[0].payload.p[0], WIRE_OTHER_CLUSTER);
    WAIT_FOR(raw_got_eof);
    assert_int_equal(nodes[1].stream_fd, -1);
    raw_end(&raws[0]);
}

/* ---- the end at any moment ---- */

static void closing_is_possible_after_any_turn_of_the_loop(void **state)
{
    (void)state;
    for (unsigned turns = 0; turns < 40; turns++) {
        start(1, 0);
        start(2, 1);
        start(3, 2);
        memset(&answer, 0, sizeof answer);
        memset(&joined, 0, sizeof joined);
        peers_join(nodes[3].p, "localhost:1", on_joined, NULL);
        peers_join(nodes[3].p, address_of(1), on_joined, NULL);
        for (unsigned i = 0; i < turns; i++) {
            call(2, "x", 1000);
            (void)uv_run(&loop, UV_RUN_NOWAIT);
        }
        node_close(&nodes[3]);
        for (unsigned i = 0; i < turns % 5; i++) {
            (void)uv_run(&loop, UV_RUN_NOWAIT);
        }
        node_close(&nodes[1]);
        node_close(&nodes[2]);
        WAIT_FOR(all_closed);
        assert_int_equal(joined.times, 2);
        assert_int_equal(answer.times, turns);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(raft_messages_of_all_types_arrive, setup, teardown),
        cmocka_unit_test_setup_teardown(messages_without_a_connection_fail_a_turn_later, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(
            a_queue_that_is_full_refuses_and_a_stall_ends_the_connection, setup, teardown),
        cmocka_unit_test_setup_teardown(connections_send_at_once, setup, teardown),
        cmocka_unit_test_setup_teardown(a_call_is_answered_with_status_and_body, setup, teardown),
        cmocka_unit_test_setup_teardown(a_call_that_cannot_be_delivered_says_so, setup, teardown),
        cmocka_unit_test_setup_teardown(a_call_whose_connection_breaks_has_an_unknown_outcome,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(a_call_that_never_left_was_surely_not_delivered, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_late_answer_is_dropped, setup, teardown),
        cmocka_unit_test_setup_teardown(an_answer_that_is_too_large_becomes_an_error, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(an_answer_that_finds_the_queue_full_becomes_an_error, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(calls_beyond_the_bound_are_refused, setup, teardown),
        cmocka_unit_test_setup_teardown(a_caller_that_asks_too_much_waits, setup, teardown),
        cmocka_unit_test_setup_teardown(closing_cancels_calls, setup, teardown),
        cmocka_unit_test_setup_teardown(closing_inside_a_callback_is_allowed, setup, teardown),
        cmocka_unit_test_setup_teardown(a_stream_goes_over_to_a_thread, setup, teardown),
        cmocka_unit_test_setup_teardown(a_stream_to_another_cluster_is_refused, setup, teardown),
        cmocka_unit_test_setup_teardown(closing_is_possible_after_any_turn_of_the_loop, setup,
                                        teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
