/* raft/: Raft messages between servers. What is encoded decodes to the same; what is cut short or
 * claims too much is refused, and nothing is left allocated for it. */
#include "tests/unit/raft/raft_exact.h"

static int decode_message(struct slice s, struct raft_message *m)
{
    char *p = exact(s);
    int rc = wire_message_decode(slice_of(p, s.len), m);
    free(p);
    return rc;
}

static void encode(struct buf *out, const struct raft_message *m)
{
    wire_message_encode(out, m);
    assert_true(buf_ok(out));
}

/* Encode, decode to @got, and check that each part of the bytes, and more of them, is refused. */
static void round_trip(const struct raft_message *m, struct raft_message *got)
{
    struct buf b = BUF_INIT;
    encode(&b, m);
    for (size_t n = 0; n < b.len; n++) {
        assert_int_equal(decode_message(slice_of(b.p, n), got), E_PROTO);
    }
    buf_put_u8(&b, 0);
    assert_int_equal(decode_message(buf_slice(&b), got), E_PROTO);
    got->server_id = 77;
    got->server_address = "left alone";
    assert_int_equal(decode_message(slice_of(b.p, b.len - 1), got), 0);
    assert_int_equal(got->type, m->type);
    assert_int_equal(got->server_id, 77);
    assert_string_equal(got->server_address, "left alone");
    buf_fini(&b);
}

static void votes_come_back(void **state)
{
    (void)state;
    for (int flags = 0; flags < 4; flags++) {
        struct raft_message m = {.type = RAFT_IO_REQUEST_VOTE};
        m.request_vote.term = UINT64_MAX;
        m.request_vote.candidate_id = 2;
        m.request_vote.last_log_index = 3;
        m.request_vote.last_log_term = 4;
        m.request_vote.disrupt_leader = (flags & 1) != 0;
        m.request_vote.pre_vote = (flags & 2) != 0;
        struct raft_message got;
        round_trip(&m, &got);
        assert_true(got.request_vote.term == UINT64_MAX);
        assert_int_equal(got.request_vote.candidate_id, 2);
        assert_int_equal(got.request_vote.last_log_index, 3);
        assert_int_equal(got.request_vote.last_log_term, 4);
        assert_int_equal(got.request_vote.disrupt_leader, flags & 1);
        assert_int_equal(got.request_vote.pre_vote, (flags & 2) != 0);
        wire_message_free(&got);
    }
}

static void results_of_votes_come_back(void **state)
{
    (void)state;
#ifdef RAFT_VERSION_NUMBER
    static const bool kinds[] = {false, true};
#else
    static const raft_tribool kinds[] = {raft_tribool_unknown, raft_tribool_true,
                                         raft_tribool_false};
#endif
    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        for (int granted = 0; granted < 2; granted++) {
            struct raft_message m = {.type = RAFT_IO_REQUEST_VOTE_RESULT};
            m.request_vote_result.term = 5;
            m.request_vote_result.vote_granted = granted == 1;
            m.request_vote_result.pre_vote = kinds[i];
            struct raft_message got;
            round_trip(&m, &got);
            assert_int_equal(got.request_vote_result.term, 5);
            assert_int_equal(got.request_vote_result.vote_granted, granted);
            assert_int_equal(got.request_vote_result.pre_vote, kinds[i]);
        }
    }
}

static void results_of_entries_and_timeouts_come_back(void **state)
{
    (void)state;
    struct raft_message got;
    struct raft_message m = {.type = RAFT_IO_APPEND_ENTRIES_RESULT};
    m.append_entries_result.term = 6;
    m.append_entries_result.rejected = 7;
    m.append_entries_result.last_log_index = 8;
    round_trip(&m, &got);
    assert_int_equal(got.append_entries_result.term, 6);
    assert_int_equal(got.append_entries_result.rejected, 7);
    assert_int_equal(got.append_entries_result.last_log_index, 8);
    m = (struct raft_message){.type = RAFT_IO_TIMEOUT_NOW};
    m.timeout_now.term = 9;
    m.timeout_now.last_log_index = 10;
    m.timeout_now.last_log_term = 11;
    round_trip(&m, &got);
    assert_int_equal(got.timeout_now.term, 9);
    assert_int_equal(got.timeout_now.last_log_index, 10);
    assert_int_equal(got.timeout_now.last_log_term, 11);
}

static void snapshots_come_back(void **state)
{
    (void)state;
    static const size_t lengths[] = {0, 1, 24};
    for (size_t i = 0; i < 3; i++) {
        char token[24];
        memset(token, 't', sizeof token);
        struct raft_message m = {.type = RAFT_IO_INSTALL_SNAPSHOT};
        struct raft_install_snapshot *s = &m.install_snapshot;
        s->term = 1;
        s->last_index = 2;
        s->last_term = 3;
        s->conf_index = 4;
        s->conf = some_configuration(3);
        s->data = (struct raft_buffer){token, lengths[i]};
        struct raft_message got;
        round_trip(&m, &got);
        const struct raft_install_snapshot *g = &got.install_snapshot;
        assert_int_equal(g->term, 1);
        assert_int_equal(g->last_index, 2);
        assert_int_equal(g->last_term, 3);
        assert_int_equal(g->conf_index, 4);
        assert_configuration_equal(&g->conf, &s->conf);
        assert_int_equal(g->data.len, lengths[i]);
        assert_non_null(g->data.base);
        assert_memory_equal(g->data.base, token, lengths[i]);
        wire_message_free(&got);
        raft_configuration_close(&s->conf);
    }
}

static struct raft_message append_entries(struct raft_entry *entries, unsigned n)
{
    struct raft_message m = {.type = RAFT_IO_APPEND_ENTRIES};
    m.append_entries.term = 12;
    m.append_entries.prev_log_index = 13;
    m.append_entries.prev_log_term = 14;
    m.append_entries.leader_commit = 15;
    m.append_entries.entries = entries;
    m.append_entries.n_entries = n;
    return m;
}

static void assert_entries_equal(const struct raft_message *got, const struct raft_message *m)
{
    const struct raft_append_entries *a = &got->append_entries;
    const struct raft_append_entries *b = &m->append_entries;
    assert_int_equal(a->term, b->term);
    assert_int_equal(a->prev_log_index, b->prev_log_index);
    assert_int_equal(a->prev_log_term, b->prev_log_term);
    assert_int_equal(a->leader_commit, b->leader_commit);
    assert_int_equal(a->n_entries, b->n_entries);
    for (unsigned i = 0; i < a->n_entries; i++) {
        const struct raft_entry *e = &a->entries[i];
        assert_int_equal(e->term, b->entries[i].term);
        assert_int_equal(e->type, b->entries[i].type);
        assert_int_equal(e->buf.len, b->entries[i].buf.len);
        assert_non_null(e->batch);
        assert_ptr_equal(e->batch, a->entries[0].batch);
        assert_non_null(e->buf.base);
        assert_int_equal((uintptr_t)e->buf.base % 8, 0);
        if (e->type != RAFT_CHANGE && e->buf.len > 0) {
            assert_memory_equal(e->buf.base, b->entries[i].buf.base, e->buf.len);
        }
    }
}

static void a_heartbeat_has_no_entries(void **state)
{
    (void)state;
    struct raft_message m = append_entries(NULL, 0);
    struct raft_message got;
    round_trip(&m, &got);
    assert_entries_equal(&got, &m);
    assert_null(got.append_entries.entries);
    wire_message_free(&got);
}

static void entries_of_all_types_and_lengths_come_back(void **state)
{
    (void)state;
    char bytes[64];
    for (size_t i = 0; i < sizeof bytes; i++) {
        bytes[i] = (char)(i * 7);
    }
    struct raft_configuration c = some_configuration(5);
    struct raft_buffer change;
    assert_int_equal(raft_configuration_encode(&c, &change), 0);
    struct raft_entry entries[] = {
        {1, RAFT_COMMAND, {bytes, 64}, NULL}, {1, RAFT_COMMAND, {bytes, 13}, NULL},
        {2, RAFT_BARRIER, {bytes, 8}, NULL},  {2, RAFT_COMMAND, {NULL, 0}, NULL},
        {3, RAFT_CHANGE, change, NULL},       {3, RAFT_COMMAND, {bytes, 1}, NULL},
        {4, RAFT_BARRIER, {bytes, 0}, NULL},
    };
    struct raft_message m = append_entries(entries, sizeof entries / sizeof entries[0]);
    struct raft_message got;
    round_trip(&m, &got);
    assert_entries_equal(&got, &m);
    struct raft_configuration found;
    const struct raft_buffer *as = &got.append_entries.entries[4].buf;
    assert_int_equal(decode_library(slice_of(as->base, as->len), &found), 0);
    assert_configuration_equal(&found, &c);
    raft_configuration_close(&found);
    wire_message_free(&got);
    assert_null(got.append_entries.entries);
    raft_free(change.base);
    raft_configuration_close(&c);
}

static void entries_without_bytes_still_have_a_batch(void **state)
{
    (void)state;
    struct raft_entry entries[2] = {{1, RAFT_COMMAND, {NULL, 0}, NULL},
                                    {1, RAFT_COMMAND, {NULL, 0}, NULL}};
    struct raft_message m = append_entries(entries, 2);
    struct raft_message got;
    round_trip(&m, &got);
    assert_entries_equal(&got, &m);
    wire_message_free(&got);
}

enum { ENTRIES_COUNT_AT = 1 + 4 * 8, ENTRY_TYPE_AT = ENTRIES_COUNT_AT + 4 + 8 };

static void set_u32(char *p, uint32_t v)
{
    for (int i = 0; i < 4; i++) {
        p[i] = (char)((v >> (8 * i)) & 0xff);
    }
}

static void as_many_entries_as_may_be_and_one_more(void **state)
{
    (void)state;
    static struct raft_entry entries[WIRE_ENTRIES_MAX + 1];
    char byte[8] = "1234567";
    for (unsigned i = 0; i <= WIRE_ENTRIES_MAX; i++) {
        entries[i] = (struct raft_entry){i + 1, RAFT_COMMAND, {byte, i % 9}, NULL};
    }
    struct raft_message m = append_entries(entries, WIRE_ENTRIES_MAX);
    struct raft_message got;
    struct buf b = BUF_INIT;
    encode(&b, &m);
    assert_int_equal(decode_message(buf_slice(&b), &got), 0);
    assert_entries_equal(&got, &m);
    wire_message_free(&got);
    m.append_entries.n_entries++;
    set_u32(b.p + ENTRIES_COUNT_AT, WIRE_ENTRIES_MAX + 1);
    buf_put_u64(&b, 1);
    buf_put_u8(&b, RAFT_COMMAND);
    buf_put_bytes(&b, slice_of(NULL, 0));
    assert_int_equal(decode_message(buf_slice(&b), &got), E_PROTO);
    buf_reset(&b);
    wire_message_encode(&b, &m);
    assert_false(buf_ok(&b));
    buf_fini(&b);
}

static void hostile_counts_and_lengths_of_entries_are_refused(void **state)
{
    (void)state;
    static char zeros[64];
    static const uint32_t counts[] = {0, 2, WIRE_ENTRIES_MAX + 1, INT32_MAX, UINT32_MAX};
    static const uint32_t lengths[] = {0, 7, 9, sizeof zeros, INT32_MAX, UINT32_MAX};
    struct raft_entry e = {1, RAFT_COMMAND, {zeros, 8}, NULL};
    struct raft_message m = append_entries(&e, 1);
    struct raft_message got;
    struct buf b = BUF_INIT;
    encode(&b, &m);
    for (size_t i = 0; i < sizeof counts / sizeof counts[0]; i++) {
        set_u32(b.p + ENTRIES_COUNT_AT, counts[i]);
        assert_int_equal(decode_message(buf_slice(&b), &got), E_PROTO);
    }
    set_u32(b.p + ENTRIES_COUNT_AT, 1);
    for (size_t i = 0; i < sizeof lengths / sizeof lengths[0]; i++) {
        set_u32(b.p + ENTRY_TYPE_AT + 1, lengths[i]);
        assert_int_equal(decode_message(buf_slice(&b), &got), E_PROTO);
    }
    buf_fini(&b);
}

static void unknown_types_are_neither_decoded_nor_encoded(void **state)
{
    (void)state;
    char bytes[8] = "";
    struct raft_entry e = {1, RAFT_COMMAND, {bytes, 8}, NULL};
    struct raft_message m = append_entries(&e, 1);
    struct raft_message got;
    struct buf b = BUF_INIT;
    encode(&b, &m);
    for (int type = 0; type < 256; type++) {
        b.p[ENTRY_TYPE_AT] = (char)type;
        bool known = type == RAFT_COMMAND || type == RAFT_BARRIER;
        assert_int_equal(decode_message(buf_slice(&b), &got), known ? 0 : E_PROTO);
        if (known) {
            wire_message_free(&got);
        }
    }
    e.type = RAFT_CHANGE + 1;
    wire_message_encode(&b, &m);
    assert_false(buf_ok(&b));
    buf_reset(&b);
    m.type = 256 + RAFT_IO_TIMEOUT_NOW;
    wire_message_encode(&b, &m);
    assert_false(buf_ok(&b));
    buf_reset(&b);
    for (int type = RAFT_IO_TIMEOUT_NOW + 1; type < 256; type++) {
        buf_reset(&b);
        buf_put_u8(&b, (uint8_t)type);
        assert_int_equal(decode_message(buf_slice(&b), &got), E_PROTO);
    }
    buf_fini(&b);
}

static void a_change_that_cannot_be_read_is_not_sent(void **state)
{
    (void)state;
    char garbage[16] = "not of the libr";
    char none[16] = {1}; /* no servers */
    char *const rows[] = {garbage, none};
    for (size_t i = 0; i < 2; i++) {
        struct raft_entry e = {1, RAFT_CHANGE, {rows[i], 16}, NULL};
        struct raft_message m = append_entries(&e, 1);
        struct buf b = BUF_INIT;
        wire_message_encode(&b, &m);
        assert_false(buf_ok(&b));
        buf_fini(&b);
    }
}

/* A change with the configuration @body. */
static void put_change_by_hand(struct buf *b, struct slice body)
{
    struct raft_message m = append_entries(NULL, 0);
    encode(b, &m);
    set_u32(b->p + ENTRIES_COUNT_AT, 1);
    buf_put_u64(b, 1);
    buf_put_u8(b, RAFT_CHANGE);
    buf_put_bytes(b, body);
}

static void unsound_configurations_in_entries_are_refused(void **state)
{
    (void)state;
    struct raft_configuration c = some_configuration(2);
    struct buf body = BUF_INIT;
    wire_configuration_encode(&body, &c);
    raft_configuration_close(&c);
    buf_put_u8(&body, 0); /* one too many */
    const struct {
        struct slice body;
        int rc;
    } rows[] = {
        {slice_of(body.p, body.len - 1), 0},
        {buf_slice(&body), E_PROTO},
        {slice_of(body.p, body.len - 2), E_PROTO},
        {slice_of("\0\0\0\0", 4), E_PROTO}, /* no servers */
        {slice_of(NULL, 0), E_PROTO},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct buf b = BUF_INIT;
        struct raft_message got;
        put_change_by_hand(&b, rows[i].body);
        assert_int_equal(decode_message(buf_slice(&b), &got), rows[i].rc);
        if (rows[i].rc == 0) {
            wire_message_free(&got);
        }
        buf_fini(&b);
    }
    buf_fini(&body);
}

static void a_snapshot_without_servers_is_refused(void **state)
{
    (void)state;
    struct raft_message m = {.type = RAFT_IO_INSTALL_SNAPSHOT};
    struct raft_message got;
    struct buf b = BUF_INIT;
    wire_message_encode(&b, &m);
    assert_false(buf_ok(&b));
    buf_reset(&b);
    buf_put_u8(&b, RAFT_IO_INSTALL_SNAPSHOT);
    for (int i = 0; i < 4; i++) {
        buf_put_u64(&b, 1);
    }
    buf_put_u32(&b, 0);
    buf_put_bytes(&b, SLICE_LIT("token"));
    assert_int_equal(decode_message(buf_slice(&b), &got), E_PROTO);
    buf_fini(&b);
}

static void unknown_bits_and_values_in_votes_are_refused(void **state)
{
    (void)state;
    struct raft_message got;
    struct buf b = BUF_INIT;
    struct raft_message m = {.type = RAFT_IO_REQUEST_VOTE};
    encode(&b, &m);
    b.p[b.len - 1] = 4;
    assert_int_equal(decode_message(buf_slice(&b), &got), E_PROTO);
    buf_reset(&b);
    m.type = RAFT_IO_REQUEST_VOTE_RESULT;
    encode(&b, &m);
    b.p[b.len - 1] = 3;
    assert_int_equal(decode_message(buf_slice(&b), &got), E_PROTO);
    b.p[b.len - 1] = 0;
    b.p[b.len - 2] = 2;
    assert_int_equal(decode_message(buf_slice(&b), &got), E_PROTO);
    buf_fini(&b);
}

/* ---- without memory ---- */

static struct {
    int left;  /* allocations that still succeed */
    int alive; /* not freed yet */
} heap;

static bool heap_take(void)
{
    if (heap.left == 0) {
        return false;
    }
    heap.left--;
    heap.alive++;
    return true;
}

static void *heap_malloc(void *data, size_t size)
{
    (void)data;
    return heap_take() ? malloc(size) : NULL;
}

static void heap_free(void *data, void *p)
{
    (void)data;
    heap.alive -= p != NULL ? 1 : 0;
    free(p);
}

static void *heap_calloc(void *data, size_t n, size_t size)
{
    (void)data;
    return heap_take() ? calloc(n, size) : NULL;
}

/* One that grows is still one. */
static void *heap_realloc(void *data, void *p, size_t size)
{
    (void)data;
    if (!heap_take()) {
        return NULL;
    }
    heap.alive -= p != NULL ? 1 : 0;
    return realloc(p, size);
}

/* Decode @in with the n-th allocation failing, for every n until none fails. */
static void fail_each_allocation(struct slice in)
{
    struct raft_heap failing = {
        .malloc = heap_malloc, .free = heap_free, .calloc = heap_calloc, .realloc = heap_realloc};
    int rc = E_NOMEM;
    int n;
    raft_heap_set(&failing);
    for (n = 0; rc == E_NOMEM; n++) {
        struct raft_message got;
        heap.left = n;
        heap.alive = 0;
        rc = decode_message(in, &got);
        if (rc == 0) {
            wire_message_free(&got);
        }
        assert_int_equal(heap.alive, 0);
    }
    raft_heap_set_default();
    assert_int_equal(rc, 0);
    assert_true(n > 2);
}

static void without_memory_nothing_is_left_over(void **state)
{
    (void)state;
    struct raft_configuration c = some_configuration(2);
    struct buf b = BUF_INIT;
    struct buf body = BUF_INIT;
    wire_configuration_encode(&body, &c);
    put_change_by_hand(&b, buf_slice(&body));
    fail_each_allocation(buf_slice(&b));
    struct raft_message m = {.type = RAFT_IO_INSTALL_SNAPSHOT};
    m.install_snapshot.conf = c;
    buf_reset(&b);
    encode(&b, &m);
    fail_each_allocation(buf_slice(&b));
    raft_configuration_close(&c);
    buf_fini(&body);
    buf_fini(&b);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(votes_come_back),
        cmocka_unit_test(results_of_votes_come_back),
        cmocka_unit_test(results_of_entries_and_timeouts_come_back),
        cmocka_unit_test(snapshots_come_back),
        cmocka_unit_test(a_heartbeat_has_no_entries),
        cmocka_unit_test(entries_of_all_types_and_lengths_come_back),
        cmocka_unit_test(entries_without_bytes_still_have_a_batch),
        cmocka_unit_test(as_many_entries_as_may_be_and_one_more),
        cmocka_unit_test(hostile_counts_and_lengths_of_entries_are_refused),
        cmocka_unit_test(unknown_types_are_neither_decoded_nor_encoded),
        cmocka_unit_test(a_change_that_cannot_be_read_is_not_sent),
        cmocka_unit_test(unsound_configurations_in_entries_are_refused),
        cmocka_unit_test(a_snapshot_without_servers_is_refused),
        cmocka_unit_test(unknown_bits_and_values_in_votes_are_refused),
        cmocka_unit_test(without_memory_nothing_is_left_over),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
