/* raft/: configurations in our encoding and in the library's. What is sound comes back; everything
 * else is refused and leaves nothing allocated. */
#include "tests/unit/raft/raft_exact.h"

static int decode_configuration(struct slice s, struct raft_configuration *c)
{
    char *p = exact(s);
    struct rd rd = rd_of(slice_of(p, s.len));
    int rc = wire_configuration_decode(&rd, c);
    rc = rc == 0 && !rd_done(&rd) ? 1 : rc;
    free(p);
    return rc;
}

static void a_configuration_comes_back_and_every_part_of_it_is_refused(void **state)
{
    (void)state;
    static const unsigned counts[] = {0, 1, 3, WIRE_SERVERS_MAX};
    for (size_t i = 0; i < 4; i++) {
        struct raft_configuration c = some_configuration(counts[i]);
        struct raft_configuration got;
        struct buf b = BUF_INIT;
        wire_configuration_encode(&b, &c);
        assert_int_equal(decode_configuration(buf_slice(&b), &got), 0);
        assert_configuration_equal(&got, &c);
        raft_configuration_close(&got);
        for (size_t n = 0; n < b.len; n++) {
            assert_int_equal(decode_configuration(slice_of(b.p, n), &got), E_PROTO);
            assert_int_equal(got.n, 0);
        }
        buf_fini(&b);
        raft_configuration_close(&c);
    }
}

static void too_many_servers_or_too_long_an_address_are_not_encoded(void **state)
{
    (void)state;
    struct raft_configuration c = some_configuration(WIRE_SERVERS_MAX + 1);
    struct buf b = BUF_INIT;
    wire_configuration_encode(&b, &c);
    assert_false(buf_ok(&b));
    raft_configuration_close(&c);
    c = some_configuration(1);
    for (size_t length = WIRE_ADDRESS - 1; length <= WIRE_ADDRESS; length++) {
        char address[WIRE_ADDRESS + 1] = "";
        memset(address, 'a', length);
        assert_int_equal(raft_configuration_add(&c, length, address, RAFT_VOTER), 0);
        buf_reset(&b);
        wire_configuration_encode(&b, &c);
        assert_int_equal(buf_ok(&b), length < WIRE_ADDRESS);
    }
    raft_configuration_close(&c);
    buf_fini(&b);
}

struct server_row {
    uint64_t id;
    uint8_t role;
    const char *address;
};

static const struct {
    const char *name;
    struct server_row a, b;
    int rc;
} pairs[] = {
    {"sound", {1, RAFT_VOTER, "a:1"}, {2, RAFT_SPARE, "a:2"}, 0},
    {"id twice", {1, RAFT_VOTER, "a:1"}, {1, RAFT_VOTER, "a:2"}, E_PROTO},
    {"address twice", {1, 1, "a:1"}, {2, 1, "a:1"}, E_PROTO},
    {"no address twice", {1, 1, ""}, {2, 1, ""}, E_PROTO},
    {"id of 0", {1, RAFT_VOTER, "a:1"}, {0, RAFT_VOTER, "a:2"}, E_PROTO},
    {"role of 3", {1, RAFT_VOTER, "a:1"}, {2, 3, "a:2"}, E_PROTO},
    {"role of 255", {1, 255, "a:1"}, {2, 1, "a:2"}, E_PROTO},
};

static void unsound_servers_are_refused_in_both_encodings(void **state)
{
    (void)state;
    for (size_t i = 0; i < sizeof pairs / sizeof pairs[0]; i++) {
        struct buf ours = BUF_INIT;
        struct buf library = BUF_INIT;
        buf_put_u32(&ours, 2);
        buf_put_u8(&library, 1);
        buf_put_u64(&library, 2);
        for (int k = 0; k < 2; k++) {
            const struct server_row *s = k == 0 ? &pairs[i].a : &pairs[i].b;
            buf_put_u64(&ours, s->id);
            buf_put_u8(&ours, s->role);
            buf_put_bytes(&ours, slice_str(s->address));
            buf_put_u64(&library, s->id);
            buf_add(&library, s->address, strlen(s->address) + 1);
            buf_put_u8(&library, s->role);
        }
        struct raft_configuration c;
        if (decode_configuration(buf_slice(&ours), &c) != pairs[i].rc) {
            fail_msg("%s", pairs[i].name);
        }
        raft_configuration_close(&c);
        if (decode_library(buf_slice(&library), &c) != pairs[i].rc) {
            fail_msg("%s, the library's encoding", pairs[i].name);
        }
        raft_configuration_close(&c);
        buf_fini(&ours);
        buf_fini(&library);
    }
}

static void addresses_with_a_nul_or_too_long_are_refused(void **state)
{
    (void)state;
    char longest[WIRE_ADDRESS + 1];
    memset(longest, 'a', sizeof longest);
    const struct {
        struct slice address;
        int rc;
    } rows[] = {
        {slice_of("a\0b", 3), E_PROTO},
        {slice_of("a\0", 2), E_PROTO},
        {slice_of(longest, WIRE_ADDRESS - 1), 0},
        {slice_of(longest, WIRE_ADDRESS), E_PROTO},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct buf b = BUF_INIT;
        buf_put_u32(&b, 1);
        buf_put_u64(&b, 1);
        buf_put_u8(&b, RAFT_VOTER);
        buf_put_bytes(&b, rows[i].address);
        struct raft_configuration c;
        assert_int_equal(decode_configuration(buf_slice(&b), &c), rows[i].rc);
        raft_configuration_close(&c);
        buf_fini(&b);
    }
}

static void hostile_counts_of_servers_are_refused(void **state)
{
    (void)state;
    static const uint64_t counts[] = {2, WIRE_SERVERS_MAX + 1, UINT32_MAX, UINT64_MAX};
    for (size_t i = 0; i < sizeof counts / sizeof counts[0]; i++) {
        struct buf b = BUF_INIT;
        struct raft_configuration c;
        buf_put_u32(&b, (uint32_t)counts[i]);
        buf_put_u64(&b, 1);
        buf_put_u8(&b, 1);
        buf_put_bytes(&b, SLICE_LIT("a"));
        assert_int_equal(decode_configuration(buf_slice(&b), &c), E_PROTO);
        buf_reset(&b);
        buf_put_u8(&b, 1);
        buf_put_u64(&b, counts[i]);
        buf_put_u64(&b, 1);
        buf_add(&b, "a", 2);
        buf_put_u8(&b, 1);
        assert_int_equal(decode_library(buf_slice(&b), &c), E_PROTO);
        buf_fini(&b);
    }
}

/* Cutting less than the padding off leaves all of the content. */
static void what_the_library_encodes_is_read_and_every_part_of_it_refused(void **state)
{
    (void)state;
    for (unsigned n = 1; n <= WIRE_SERVERS_MAX; n += n < 8 ? 1 : 28) {
        struct raft_configuration c = some_configuration(n);
        struct raft_configuration got;
        struct raft_buffer buf;
        assert_int_equal(raft_configuration_encode(&c, &buf), 0);
        assert_int_equal(buf.len % 8, 0);
        assert_int_equal(decode_library(slice_of(buf.base, buf.len), &got), 0);
        assert_configuration_equal(&got, &c);
        raft_configuration_close(&got);
        size_t content = 1 + 8;
        for (unsigned i = 0; i < n; i++) {
            content += 8 + strlen(c.servers[i].address) + 1 + 1;
        }
        assert_true(buf.len - content < 8);
        for (size_t k = 0; k < content; k++) {
            assert_int_equal(decode_library(slice_of(buf.base, k), &got), E_PROTO);
        }
        struct buf more = BUF_INIT;
        buf_add(&more, buf.base, content);
        buf_put_u64(&more, 0); /* longer than padding can be */
        assert_int_equal(decode_library(buf_slice(&more), &got), E_PROTO);
        more.p[0] = 2; /* another format */
        assert_int_equal(decode_library(slice_of(more.p, content), &got), E_PROTO);
        buf_fini(&more);
        raft_free(buf.base);
        raft_configuration_close(&c);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_configuration_comes_back_and_every_part_of_it_is_refused),
        cmocka_unit_test(too_many_servers_or_too_long_an_address_are_not_encoded),
        cmocka_unit_test(unsound_servers_are_refused_in_both_encodings),
        cmocka_unit_test(addresses_with_a_nul_or_too_long_are_refused),
        cmocka_unit_test(hostile_counts_of_servers_are_refused),
        cmocka_unit_test(what_the_library_encodes_is_read_and_every_part_of_it_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
