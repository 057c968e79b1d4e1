/* raft/: the guard and the library where logs begin behind a snapshot and configurations change
 * (S7, S10 to S13; the rest is in test_raft_guard.c). The disk and the network are the test's. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "raft/guard/guard.h"

enum { SELF = 1, ELECTION = 1000, SENDS_MAX = 32 };

/* What is stored when the server starts: up to three servers, role -1 for none. */
struct conf {
    int roles[4];
};
struct stored {
    raft_term term;
    struct conf conf; /* type RAFT_CHANGE when change is true */
    bool change;
};
static const struct conf three = {{RAFT_VOTER, RAFT_VOTER, RAFT_VOTER, -1}};
static const struct conf four = {{RAFT_VOTER, RAFT_VOTER, RAFT_VOTER, RAFT_VOTER}};
static const struct conf alone = {{RAFT_VOTER, RAFT_STANDBY, -1, -1}};
static const struct conf standby = {{RAFT_STANDBY, RAFT_VOTER, -1, -1}};

static struct {
    struct raft_io io;
    struct raft raft;
    struct raft_fsm fsm;
    struct guard guard;
    raft_io_tick_cb tick;
    raft_io_recv_cb recv;
    raft_time now;
    raft_term term;
    raft_id vote;
    raft_index snapshot; /* 0: none; its term is 1, its configuration that of entry 1 */
    struct conf snapshot_conf;
    struct stored log[8]; /* behind the snapshot; ended by term 0 */
    struct raft_message sent;
    unsigned n_sent;
    struct raft_io_send *sends[SENDS_MAX];
    struct raft_io_append *append;
    unsigned n_appended;
    raft_index truncated;
} t;

static int mem_init(struct raft_io *io, raft_id id, const char *address)
{
    (void)io;
    (void)id;
    (void)address;
    return 0;
}

static void mem_close(struct raft_io *io, raft_io_close_cb cb)
{
    cb(io);
}

static void build(const struct conf *from, struct raft_configuration *c)
{
    static const char *const addresses[] = {"a:1", "a:2", "a:3", "a:4"};
    raft_configuration_init(c);
    for (unsigned i = 0; i < 4; i++) {
        if (from->roles[i] >= 0) {
            assert_int_equal(raft_configuration_add(c, i + 1, addresses[i], from->roles[i]), 0);
        }
    }
}

static struct raft_buffer payload(const struct stored *e)
{
    struct raft_buffer buf = {NULL, 8};
    if (!e->change) {
        buf.base = raft_calloc(1, 8);
        return buf;
    }
    struct raft_configuration c;
    build(&e->conf, &c);
    assert_int_equal(raft_configuration_encode(&c, &buf), 0);
    raft_configuration_close(&c);
    return buf;
}

static int mem_load(struct raft_io *io,
                    raft_term *term,
                    raft_id *voted_for,
                    struct raft_snapshot **snapshot,
                    raft_index *start_index,
                    struct raft_entry *entries[],
                    size_t *n_entries)
{
    (void)io;
    *term = t.term;
    *voted_for = t.vote;
    *snapshot = NULL;
    if (t.snapshot > 0) {
        struct raft_snapshot *s = raft_calloc(1, sizeof *s);
        s->index = t.snapshot;
        s->term = 1;
        s->configuration_index = 1;
        build(&t.snapshot_conf, &s->configuration);
        s->bufs = raft_calloc(1, sizeof *s->bufs);
        s->bufs[0] = (struct raft_buffer){raft_calloc(1, 8), 8};
        s->n_bufs = 1;
        *snapshot = s;
    }
    *start_index = t.snapshot + 1;
    *entries = raft_calloc(8, sizeof **entries);
    for (*n_entries = 0; t.log[*n_entries].term != 0; (*n_entries)++) {
        const struct stored *from = &t.log[*n_entries];
        struct raft_entry *e = &(*entries)[*n_entries];
        e->term = from->term;
        e->type = from->change ? RAFT_CHANGE : RAFT_COMMAND;
        e->buf = payload(from);
    }
    return 0;
}

static int mem_start(struct raft_io *io, unsigned msecs, raft_io_tick_cb tick, raft_io_recv_cb recv)
{
    (void)io;
    (void)msecs;
    t.tick = tick;
    t.recv = recv;
    return 0;
}

static int mem_set_term(struct raft_io *io, raft_term term)
{
    (void)io;
    t.term = term;
    t.vote = 0;
    return 0;
}

static int mem_set_vote(struct raft_io *io, raft_id id)
{
    (void)io;
    t.vote = id;
    return 0;
}

static int mem_send(struct raft_io *io,
                    struct raft_io_send *req,
                    const struct raft_message *m,
                    raft_io_send_cb cb)
{
    (void)io;
    assert_true(t.n_sent < SENDS_MAX);
    req->cb = cb;
    t.sends[t.n_sent++] = req;
    t.sent = *m;
    return 0;
}

static int mem_append(struct raft_io *io,
                      struct raft_io_append *req,
                      const struct raft_entry entries[],
                      unsigned n,
                      raft_io_append_cb cb)
{
    (void)io;
    (void)entries;
    assert_null(t.append);
    req->cb = cb;
    t.append = req;
    t.n_appended = n;
    return 0;
}

static int mem_truncate(struct raft_io *io, raft_index index)
{
    (void)io;
    t.truncated = index;
    return 0;
}

static raft_time mem_time(struct raft_io *io)
{
    (void)io;
    return t.now;
}

static int mem_random(struct raft_io *io, int min, int max)
{
    (void)io;
    (void)max;
    return min;
}

static int fsm_apply(struct raft_fsm *fsm, const struct raft_buffer *buf, void **result)
{
    (void)fsm;
    (void)buf;
    *result = NULL;
    return 0;
}

static int fsm_restore(struct raft_fsm *fsm, struct raft_buffer *buf)
{
    (void)fsm;
    raft_free(buf->base);
    return 0;
}

static void on_stepped(void *arg)
{
    (void)arg;
}

/* What is on its way is written and sent. */
static void settle(void)
{
    if (t.append != NULL) {
        struct raft_io_append *req = t.append;
        t.append = NULL;
        req->cb(req, 0);
    }
    for (unsigned i = 0; i < t.n_sent; i++) {
        t.sends[i]->cb(t.sends[i], 0);
    }
    t.n_sent = 0;
}

static void tick(unsigned ms)
{
    t.now += ms;
    t.tick(&t.io);
    settle();
}

static void receive(struct raft_message m, raft_id from)
{
    m.server_id = from;
    m.server_address = "a:2";
    t.n_appended = 0;
    t.recv(&t.io, &m);
    settle();
}

static void prepare(raft_term term)
{
    memset(&t, 0, sizeof t);
    t.term = term;
    t.now = 1000;
}

static void begin(void)
{
    t.io = (struct raft_io){.version = 1,
                            .init = mem_init,
                            .close = mem_close,
                            .load = mem_load,
                            .start = mem_start,
                            .set_term = mem_set_term,
                            .set_vote = mem_set_vote,
                            .send = mem_send,
                            .append = mem_append,
                            .truncate = mem_truncate,
                            .time = mem_time,
                            .random = mem_random};
    t.fsm = (struct raft_fsm){.version = 1, .apply = fsm_apply, .restore = fsm_restore};
    guard_init(&t.guard, &t.raft, &t.io, on_stepped, NULL);
    assert_int_equal(raft_init(&t.raft, &t.guard.io, &t.fsm, SELF, "a:1"), 0);
    raft_set_election_timeout(&t.raft, ELECTION);
    raft_set_pre_vote(&t.raft, true);
    assert_int_equal(raft_start(&t.raft), 0);
    guard_step(&t.guard);
}

static void end(void)
{
    settle();
    guard_close(&t.guard);
    raft_close(&t.raft, NULL);
}

/* @n entries of @entry_term behind @prev. */
static struct raft_message entries(raft_term term,
                                   raft_index prev,
                                   raft_term prev_term,
                                   raft_term entry_term,
                                   unsigned n)
{
    struct raft_message m = {
        .type = RAFT_IO_APPEND_ENTRIES,
        .append_entries = {.term = term, .prev_log_index = prev, .prev_log_term = prev_term}};
    struct raft_entry *e = raft_calloc(n, sizeof *e);
    char *batch = raft_calloc(n, 8);
    for (unsigned i = 0; i < n; i++) {
        e[i] = (struct raft_entry){entry_term, RAFT_COMMAND, {batch + 8 * i, 8}, batch};
    }
    m.append_entries.entries = e;
    m.append_entries.n_entries = n;
    return m;
}

static struct raft_message ask_vote(raft_term term, raft_index last, raft_term last_term, bool pre)
{
    return (struct raft_message){.type = RAFT_IO_REQUEST_VOTE,
                                 .request_vote = {.term = term,
                                                  .candidate_id = 2,
                                                  .last_log_index = last,
                                                  .last_log_term = last_term,
                                                  .pre_vote = pre}};
}

/* ---- the defects ---- */

static void s2_a_snapshot_that_is_there_already_is_acknowledged(void **state)
{
    (void)state;
    prepare(2);
    t.snapshot = 5;
    t.snapshot_conf = three;
    begin();
    struct raft_message m = {
        .type = RAFT_IO_INSTALL_SNAPSHOT,
        .install_snapshot = {.term = 2, .last_index = 4, .last_term = 1, .conf_index = 1}};
    build(&three, &m.install_snapshot.conf);
    m.install_snapshot.data = (struct raft_buffer){raft_calloc(1, 8), 8};
    receive(m, 2);
    assert_int_equal(t.sent.type, RAFT_IO_APPEND_ENTRIES_RESULT);
    assert_int_equal(t.sent.server_id, 2);
    assert_int_equal(t.sent.append_entries_result.rejected, 0);
    assert_int_equal(t.sent.append_entries_result.last_log_index, 4);
    end();
}

static void s7_a_truncated_configuration_gives_way_to_the_one_before(void **state)
{
    (void)state;
    prepare(2);
    t.snapshot = 5;
    t.snapshot_conf = three;
    t.log[0] = (struct stored){.term = 1};
    t.log[1] = (struct stored){.term = 1, .conf = four, .change = true};
    begin();
    assert_int_equal(t.raft.configuration.n, 4);
    assert_int_equal(t.raft.configuration_uncommitted_index, 7); /* it may be taken back */
    assert_false(guard_may_snapshot(&t.guard));
    receive(entries(2, 6, 1, 2, 1), 2);
    assert_int_equal(t.truncated, 7);
    assert_int_equal(t.n_appended, 1);
    assert_int_equal(t.raft.configuration.n, 3);
    assert_int_equal(RAFT_CONFIGURATION_INDEX(&t.raft), 1);
    assert_int_equal(t.raft.configuration_uncommitted_index, 0);
    assert_int_equal(raft_state(&t.raft), RAFT_FOLLOWER);
    end();
}

static void s7_a_configuration_that_stays_is_still_not_committed(void **state)
{
    (void)state;
    prepare(2);
    t.snapshot = 5;
    t.snapshot_conf = three;
    t.log[0] = (struct stored){.term = 1, .conf = four, .change = true};
    t.log[1] = (struct stored){.term = 1};
    begin();
    receive(entries(2, 6, 1, 2, 1), 2); /* replaces only what is behind it */
    assert_int_equal(t.truncated, 7);
    assert_int_equal(t.raft.configuration.n, 4);
    assert_int_equal(t.raft.configuration_uncommitted_index, 6);
    struct raft_message m = entries(2, 7, 2, 2, 1);
    m.append_entries.leader_commit = 6;
    receive(m, 2);
    assert_int_equal(RAFT_CONFIGURATION_INDEX(&t.raft), 6);
    assert_int_equal(t.raft.configuration_uncommitted_index, 0);
    assert_true(guard_may_snapshot(&t.guard));
    end();
}

static void s10_a_sole_voter_starts_in_a_new_term(void **state)
{
    (void)state;
    prepare(4);
    t.log[0] = (struct stored){.term = 1, .conf = alone, .change = true};
    begin();
    assert_int_equal(raft_state(&t.raft), RAFT_LEADER);
    assert_int_equal(t.raft.current_term, 5);
    assert_int_equal(t.term, 5);
    assert_int_equal(t.vote, SELF);
    end();
}

static void s10_a_sole_voter_by_a_later_entry_leads_in_a_new_term(void **state)
{
    (void)state;
    prepare(4);
    t.vote = 2;
    t.log[0] = (struct stored){.term = 1, .conf = three, .change = true};
    begin();
    struct raft_message m = entries(4, 1, 1, 4, 1);
    struct stored change = {.conf = alone, .change = true};
    m.append_entries.entries[0].type = RAFT_CHANGE;
    m.append_entries.entries[0].buf = payload(&change);
    raft_free(m.append_entries.entries[0].batch);
    m.append_entries.entries[0].batch = m.append_entries.entries[0].buf.base;
    receive(m, 2);
    assert_int_equal(t.raft.configuration.n, 2);
    assert_int_equal(raft_state(&t.raft), RAFT_FOLLOWER);
    tick(2 * ELECTION);
    assert_int_equal(raft_state(&t.raft), RAFT_LEADER);
    assert_int_equal(t.raft.current_term, 5); /* server 2 may lead term 4 */
    assert_int_equal(t.vote, SELF);
    end();
}

static void s11_what_a_snapshot_covers_is_not_appended_again(void **state)
{
    (void)state;
    prepare(1);
    t.snapshot = 5;
    t.snapshot_conf = three;
    begin();
    receive(entries(1, 2, 1, 1, 4), 2); /* 3 to 6 */
    assert_int_equal(t.n_appended, 1);
    assert_int_equal(raft_last_index(&t.raft), 6);
    assert_int_equal(t.sent.append_entries_result.rejected, 0);
    assert_int_equal(t.sent.append_entries_result.last_log_index, 6);
    struct raft_message m = entries(1, 0, 0, 1, 3); /* 1 to 3 */
    m.append_entries.leader_commit = 6;
    receive(m, 2);
    assert_int_equal(t.n_appended, 0);
    assert_int_equal(raft_last_index(&t.raft), 6);
    assert_int_equal(t.sent.append_entries_result.rejected, 0);
    assert_int_equal(t.raft.commit_index, 5); /* 6 was not compared by this message */
    end();
}

static void s12_a_standby_votes_once_its_leader_is_silent(void **state)
{
    (void)state;
    prepare(2);
    t.log[0] = (struct stored){.term = 1, .conf = standby, .change = true};
    begin();
    receive(entries(2, 1, 1, 2, 1), 2);
    receive(ask_vote(3, 2, 2, false), 2);
    assert_int_equal(t.sent.type, RAFT_IO_REQUEST_VOTE_RESULT);
    assert_false(t.sent.request_vote_result.vote_granted); /* it has a leader */
    tick(ELECTION);
    receive(ask_vote(3, 2, 2, false), 2);
    assert_true(t.sent.request_vote_result.vote_granted);
    assert_int_equal(t.vote, 2);
    assert_int_equal(t.raft.configuration.servers[0].role, RAFT_STANDBY);
    tick(3 * ELECTION);
    assert_int_equal(raft_state(&t.raft), RAFT_FOLLOWER); /* it does not ask for any */
    end();
}

static void s13_who_is_refused_for_its_term_is_told_the_newer_one(void **state)
{
    (void)state;
    prepare(9);
    t.log[0] = (struct stored){.term = 1, .conf = three, .change = true};
    begin();
    tick(2 * ELECTION); /* it asks, too */
    assert_int_equal(raft_state(&t.raft), RAFT_CANDIDATE);
    receive(ask_vote(6, 4, 3, true), 2);
    assert_int_equal(t.sent.type, RAFT_IO_REQUEST_VOTE_RESULT);
    assert_false(t.sent.request_vote_result.vote_granted);
    assert_int_equal(t.sent.request_vote_result.term, 9);
    end();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(s2_a_snapshot_that_is_there_already_is_acknowledged),
        cmocka_unit_test(s7_a_truncated_configuration_gives_way_to_the_one_before),
        cmocka_unit_test(s7_a_configuration_that_stays_is_still_not_committed),
        cmocka_unit_test(s10_a_sole_voter_starts_in_a_new_term),
        cmocka_unit_test(s10_a_sole_voter_by_a_later_entry_leads_in_a_new_term),
        cmocka_unit_test(s11_what_a_snapshot_covers_is_not_appended_again),
        cmocka_unit_test(s12_a_standby_votes_once_its_leader_is_silent),
        cmocka_unit_test(s13_who_is_refused_for_its_term_is_told_the_newer_one),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
