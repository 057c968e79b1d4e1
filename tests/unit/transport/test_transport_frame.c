/* raft/: frames, introductions and status. What is encoded decodes to the same; what is cut short,
 * damaged or claims too much is refused. */
#include "base/hash.h"
#include "tests/unit/raft/raft_exact.h"

/* ---- frames ---- */

static void put_frame(struct buf *out, enum frame_type type, const char *payload)
{
    size_t at = frame_begin(out, type);
    buf_add_str(out, payload);
    frame_end(out, at);
    assert_true(buf_ok(out));
}

static void frames_follow_each_other(void **state)
{
    (void)state;
    struct buf b = BUF_INIT;
    put_frame(&b, FRAME_HELLO, "who");
    put_frame(&b, FRAME_END, "");
    put_frame(&b, FRAME_RAFT, "a message");
    static const struct {
        uint8_t type;
        const char *payload;
    } expected[] = {{FRAME_HELLO, "who"}, {FRAME_END, ""}, {FRAME_RAFT, "a message"}};
    struct slice in = buf_slice(&b);
    for (size_t i = 0; i < 3; i++) {
        uint8_t type;
        struct slice payload;
        size_t used;
        assert_int_equal(frame_decode(in, FRAME_MAX, &type, &payload, &used), 0);
        assert_int_equal(type, expected[i].type);
        assert_true(slice_is(payload, expected[i].payload));
        assert_int_equal(used, FRAME_HEADER + payload.len);
        in = slice_of(in.p + used, in.len - used);
    }
    assert_int_equal(in.len, 0);
    buf_fini(&b);
}

static void a_part_of_a_frame_says_how_much_is_needed(void **state)
{
    (void)state;
    struct buf b = BUF_INIT;
    put_frame(&b, FRAME_STATUS, "payload");
    for (size_t n = 0; n < b.len; n++) {
        uint8_t type;
        struct slice payload;
        size_t used;
        char *p = exact(slice_of(b.p, n));
        assert_int_equal(frame_decode(slice_of(p, n), FRAME_MAX, &type, &payload, &used), E_AGAIN);
        assert_int_equal(used, n < FRAME_HEADER ? FRAME_HEADER : b.len);
        free(p);
    }
    buf_fini(&b);
}

/* Enough follows the frame, so that a longer length is not just "more input is needed". */
static void a_frame_with_one_bit_changed_is_refused(void **state)
{
    (void)state;
    enum { MAX = 4096 };
    struct buf b = BUF_INIT;
    put_frame(&b, FRAME_CALL, "some bytes of payload");
    size_t length = b.len;
    char *room = buf_reserve(&b, FRAME_HEADER + MAX);
    memset(room, 0, FRAME_HEADER + MAX);
    b.len += FRAME_HEADER + MAX;
    for (size_t bit = 0; bit < length * 8; bit++) {
        uint8_t type;
        struct slice payload;
        size_t used;
        b.p[bit / 8] = (char)(b.p[bit / 8] ^ (1 << (bit % 8)));
        int rc = frame_decode(buf_slice(&b), MAX, &type, &payload, &used);
        assert_int_equal(rc, bit / 8 == 4 ? E_UNSUPPORTED : E_PROTO);
        b.p[bit / 8] = (char)(b.p[bit / 8] ^ (1 << (bit % 8)));
    }
    buf_fini(&b);
}

/* A right CRC does not help a header that says what this version does not know. */
static void a_frame_with_its_reserved_field_set_is_refused(void **state)
{
    (void)state;
    enum { RESERVED_AT = 6, CRC_AT = 12 };
    for (int value = 0; value < 2; value++) {
        struct buf b = BUF_INIT;
        put_frame(&b, FRAME_CALL, "payload");
        b.p[RESERVED_AT] = (char)value;
        memset(b.p + CRC_AT, 0, 4);
        uint32_t crc = crc32c(0, b.p, b.len);
        for (int i = 0; i < 4; i++) {
            b.p[CRC_AT + i] = (char)((crc >> (8 * i)) & 0xff);
        }
        uint8_t type;
        struct slice payload;
        size_t used;
        int rc = frame_decode(buf_slice(&b), FRAME_MAX, &type, &payload, &used);
        assert_int_equal(rc, value == 0 ? 0 : E_PROTO);
        buf_fini(&b);
    }
}

static void a_frame_longer_than_allowed_is_refused_by_its_header(void **state)
{
    (void)state;
    uint8_t type;
    struct slice payload;
    size_t used;
    struct buf b = BUF_INIT;
    put_frame(&b, FRAME_HELLO, "1234");
    assert_int_equal(frame_decode(buf_slice(&b), 4, &type, &payload, &used), 0);
    assert_int_equal(frame_decode(slice_of(b.p, FRAME_HEADER), 3, &type, &payload, &used), E_PROTO);
    memset(b.p + 8, 0xff, 4);
    assert_int_equal(frame_decode(buf_slice(&b), FRAME_MAX, &type, &payload, &used), E_PROTO);
    buf_fini(&b);
}

static void a_payload_up_to_the_limit_is_sent_and_no_longer_one(void **state)
{
    (void)state;
    for (size_t more = 0; more < 2; more++) {
        struct buf b = BUF_INIT;
        size_t at = frame_begin(&b, FRAME_DATA);
        size_t n = FRAME_MAX + more;
        memset(buf_reserve(&b, n), 'x', n);
        b.len += n;
        frame_end(&b, at);
        assert_int_equal(buf_ok(&b), more == 0);
        if (more == 0) {
            uint8_t type;
            struct slice payload;
            size_t used;
            assert_int_equal(frame_decode(buf_slice(&b), FRAME_MAX, &type, &payload, &used), 0);
            assert_int_equal(payload.len, FRAME_MAX);
        }
        buf_fini(&b);
    }
}

static void a_buffer_that_failed_stays_so(void **state)
{
    (void)state;
    struct buf b = {.max = 8};
    size_t at = frame_begin(&b, FRAME_HELLO);
    frame_end(&b, at);
    assert_false(buf_ok(&b));
    buf_fini(&b);
}

/* ---- introductions and status ---- */

static int decode_hello(struct slice s, struct wire_hello *h)
{
    char *p = exact(s);
    int rc = wire_hello_decode(slice_of(p, s.len), h);
    free(p);
    return rc;
}

static int decode_status(struct slice s, struct wire_status *st)
{
    char *p = exact(s);
    int rc = wire_status_decode(slice_of(p, s.len), st);
    free(p);
    return rc;
}

static struct wire_hello some_hello(void)
{
    struct wire_hello h;
    memset(&h, 0, sizeof h);
    h.purpose = WIRE_STREAM;
    h.raft_id = UINT64_MAX;
    for (size_t i = 0; i < sizeof h.cluster; i++) {
        h.cluster[i] = (uint8_t)(255 - i);
    }
    strcpy(h.node_id, "9f6c4ad2-7c3e-4f08-9d8a-6e1f5b3c2a10");
    memset(h.name, 'n', sizeof h.name - 1); /* as long as may be */
    strcpy(h.datacenter, "dc1");
    strcpy(h.host, "2001:db8::1");
    h.port = 8300;
    h.serf_port = 8301;
    h.http_port = 65535;
    strcpy(h.version, "1.21.3");
    h.expect = 3;
    h.non_voter = true;
    h.rules = FEATURE_VERSION;
    strcpy(h.release, "9.8.7");
    h.sole = true;
    h.stream_index = 1234567890123;
    strcpy(h.shared, "domain=consul.\n");
    h.copy_id = 0xfedcba9876543210;
    h.copy_at = 1u << 31;
    return h;
}

/* memcmp() of whole structs would compare padding. */
static void assert_hello_equal(const struct wire_hello *a, const struct wire_hello *b)
{
    assert_int_equal(a->purpose, b->purpose);
    assert_true(a->raft_id == b->raft_id);
    assert_memory_equal(a->cluster, b->cluster, sizeof a->cluster);
    assert_string_equal(a->node_id, b->node_id);
    assert_string_equal(a->name, b->name);
    assert_string_equal(a->release, b->release);
    assert_string_equal(a->datacenter, b->datacenter);
    assert_string_equal(a->host, b->host);
    assert_int_equal(a->port, b->port);
    assert_int_equal(a->serf_port, b->serf_port);
    assert_int_equal(a->http_port, b->http_port);
    assert_string_equal(a->version, b->version);
    assert_int_equal(a->expect, b->expect);
    assert_int_equal(a->non_voter, b->non_voter);
    assert_true(a->copy_id == b->copy_id && a->copy_at == b->copy_at);
    assert_int_equal(a->rules, b->rules);
    assert_int_equal(a->sole, b->sole);
    assert_true(a->stream_index == b->stream_index);
    assert_string_equal(a->shared, b->shared);
}

static void a_hello_comes_back_and_every_part_of_it_is_refused(void **state)
{
    (void)state;
    struct wire_hello h = some_hello();
    struct wire_hello got;
    struct buf b = BUF_INIT;
    wire_hello_encode(&b, &h);
    assert_true(buf_ok(&b));
    assert_true(b.len <= FRAME_FIRST_MAX);
    assert_int_equal(decode_hello(buf_slice(&b), &got), 0);
    assert_hello_equal(&got, &h);
    /* A message that ends after the identity and before the version is below the floor. */
    const size_t with_version = b.len - strlen(h.release) - 4;
    const size_t with_identity =
        with_version - 1 - 2 * sizeof(uint64_t) - strlen(h.shared) - 4 - KEYRING_NONCE;
    for (size_t n = 0; n < b.len; n++) {
        const bool is_below_floor = n >= with_identity && n < with_version;
        assert_int_equal(decode_hello(slice_of(b.p, n), &got), is_below_floor ? 0 : E_PROTO);
        assert_true(!is_below_floor || got.rules == 0);
    }
    buf_add_str(&b, "what a later version says more");
    assert_int_equal(decode_hello(buf_slice(&b), &got), 0);
    assert_hello_equal(&got, &h);
    b.p[0] = WIRE_STREAM + 1;
    assert_int_equal(decode_hello(buf_slice(&b), &got), E_PROTO);
    buf_fini(&b);
}

static void a_hello_announces_every_cluster_feature_version(void **state)
{
    (void)state;
    for (unsigned rules = 0; rules <= UINT8_MAX; rules++) {
        const struct wire_hello h = {.purpose = WIRE_PEER, .raft_id = 1, .rules = (uint8_t)rules};
        struct wire_hello got;
        struct buf b = BUF_INIT;
        wire_hello_encode(&b, &h);
        assert_int_equal(decode_hello(buf_slice(&b), &got), 0);
        assert_hello_equal(&got, &h);
        buf_fini(&b);
    }
}

static void the_largest_hello_opens_a_connection(void **state)
{
    (void)state;
    struct wire_hello h = some_hello();
    memset(h.node_id, 'u', sizeof h.node_id - 1);
    memset(h.datacenter, 'd', sizeof h.datacenter - 1);
    memset(h.host, 'h', sizeof h.host - 1);
    memset(h.version, 'v', sizeof h.version - 1);
    memset(h.release, 'r', sizeof h.release - 1);
    memset(h.shared, 's', sizeof h.shared - 1);
    struct wire_hello got;
    struct buf b = BUF_INIT;
    wire_hello_encode(&b, &h);
    assert_true(b.len <= FRAME_FIRST_MAX);
    assert_int_equal(decode_hello(buf_slice(&b), &got), 0);
    assert_hello_equal(&got, &h);
    buf_fini(&b);
}

/* The first text, the node's id, stands behind 1 + 8 + 16 bytes. */
static void a_text_that_is_too_long_or_holds_a_nul_is_refused(void **state)
{
    (void)state;
    enum { TEXT_AT = 1 + 8 + WIRE_CLUSTER_ID };
    static const struct {
        size_t length;
        char last;
        int rc;
    } rows[] = {
        {0, 0, 0}, {WIRE_UUID - 1, 'x', 0}, {WIRE_UUID, 'x', E_PROTO}, {WIRE_UUID - 1, 0, E_PROTO}};
    struct wire_hello h = some_hello();
    struct buf good = BUF_INIT;
    wire_hello_encode(&good, &h);
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct buf b = BUF_INIT;
        buf_add(&b, good.p, TEXT_AT);
        char text[WIRE_UUID];
        memset(text, 'x', sizeof text);
        if (rows[i].length > 0) {
            text[rows[i].length - 1] = rows[i].last;
        }
        buf_put_bytes(&b, slice_of(text, rows[i].length));
        size_t rest = TEXT_AT + 4 + strlen(h.node_id);
        buf_add(&b, good.p + rest, good.len - rest);
        struct wire_hello got;
        assert_int_equal(decode_hello(buf_slice(&b), &got), rows[i].rc);
        buf_fini(&b);
    }
    buf_fini(&good);
}

static struct wire_status some_status(unsigned n_known)
{
    struct wire_status s;
    memset(&s, 0, sizeof s);
    s.term = 7;
    s.last_index = 1000;
    s.commit_index = 999;
    s.applied_index = 998;
    s.leader = 3;
    s.pristine = true;
    s.forming = 0x8000000000000001u;
    s.n_known = n_known;
    for (unsigned i = 0; i < n_known; i++) {
        s.known[i].raft_id = i + 1;
        (void)snprintf(s.known[i].address, WIRE_ADDRESS, "10.0.0.%u:8300", i);
    }
    return s;
}

static void assert_status_equal(const struct wire_status *a, const struct wire_status *b)
{
    assert_int_equal(a->term, b->term);
    assert_int_equal(a->last_index, b->last_index);
    assert_int_equal(a->commit_index, b->commit_index);
    assert_int_equal(a->applied_index, b->applied_index);
    assert_int_equal(a->leader, b->leader);
    assert_int_equal(a->pristine, b->pristine);
    assert_int_equal(a->leaving, b->leaving);
    assert_int_equal(a->stopping, b->stopping);
    assert_int_equal(a->departs, b->departs);
    assert_int_equal(a->idle, b->idle);
    assert_true(a->forming == b->forming);
    assert_int_equal(a->n_known, b->n_known);
    for (unsigned i = 0; i < a->n_known; i++) {
        assert_int_equal(a->known[i].raft_id, b->known[i].raft_id);
        assert_string_equal(a->known[i].address, b->known[i].address);
    }
}

static void a_status_comes_back_and_every_part_of_it_is_refused(void **state)
{
    (void)state;
    static const unsigned counts[] = {0, 1, WIRE_KNOWN_MAX};
    for (size_t i = 0; i < 3; i++) {
        struct wire_status s = some_status(counts[i]);
        s.leaving = i == 1;
        s.pristine = !s.leaving;
        s.stopping = s.departs = i == 2;
        s.idle = i == 0;
        struct wire_status got;
        struct buf b = BUF_INIT;
        wire_status_encode(&b, &s);
        assert_int_equal(decode_status(buf_slice(&b), &got), 0);
        assert_status_equal(&got, &s);
        for (size_t n = 0; n < b.len; n++) {
            assert_int_equal(decode_status(slice_of(b.p, n), &got), E_PROTO);
        }
        buf_put_u64(&b, 1); /* of a later version */
        assert_int_equal(decode_status(buf_slice(&b), &got), 0);
        assert_status_equal(&got, &s);
        buf_fini(&b);
    }
}

static void a_status_has_the_erasure_progress(void **state)
{
    (void)state;
    struct wire_status sent = some_status(1);
    struct wire_status got;
    struct buf b = BUF_INIT;
    sent.erasure = (struct reg_erasure_status){4711, REG_ERASURE_NO_SPACE};
    wire_status_encode(&b, &sent);
    assert_int_equal(decode_status(buf_slice(&b), &got), 0);
    assert_int_equal(got.erasure.erased_index, 4711);
    assert_int_equal(got.erasure.state, REG_ERASURE_NO_SPACE);
    buf_fini(&b);
}

static void a_status_with_too_many_servers_is_refused(void **state)
{
    (void)state;
    struct wire_status s = some_status(WIRE_KNOWN_MAX);
    struct wire_status got;
    struct buf b = BUF_INIT;
    wire_status_encode(&b, &s);
    enum { COUNT_AT = 5 * 8 + 1 + 8 };
    for (size_t i = 0; i < 12; i++) {
        buf_put_u8(&b, 0); /* one more server, so that its being there is not the question */
    }
    assert_int_equal(b.p[COUNT_AT], WIRE_KNOWN_MAX);
    b.p[COUNT_AT]++;
    assert_int_equal(decode_status(buf_slice(&b), &got), E_PROTO);
    memset(b.p + COUNT_AT, 0xff, 4);
    assert_int_equal(decode_status(buf_slice(&b), &got), E_PROTO);
    buf_fini(&b);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(frames_follow_each_other),
        cmocka_unit_test(a_part_of_a_frame_says_how_much_is_needed),
        cmocka_unit_test(a_frame_with_one_bit_changed_is_refused),
        cmocka_unit_test(a_frame_with_its_reserved_field_set_is_refused),
        cmocka_unit_test(a_frame_longer_than_allowed_is_refused_by_its_header),
        cmocka_unit_test(a_payload_up_to_the_limit_is_sent_and_no_longer_one),
        cmocka_unit_test(a_buffer_that_failed_stays_so),
        cmocka_unit_test(a_hello_comes_back_and_every_part_of_it_is_refused),
        cmocka_unit_test(a_hello_announces_every_cluster_feature_version),
        cmocka_unit_test(the_largest_hello_opens_a_connection),
        cmocka_unit_test(a_text_that_is_too_long_or_holds_a_nul_is_refused),
        cmocka_unit_test(a_status_comes_back_and_every_part_of_it_is_refused),
        cmocka_unit_test(a_status_has_the_erasure_progress),
        cmocka_unit_test(a_status_with_too_many_servers_is_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
