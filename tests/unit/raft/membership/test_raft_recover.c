/* raft/recover: a survivor's log gets a new configuration, and the server goes on with all that the
 * log holds. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>
#include <ftw.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/log/log.h"
#include "raft/log/compat.h"
#include "raft/log/logstore.h"
#include "raft/membership/recover.h"
#include "raft/repl.h"
#include "registry/machine/machine.h"
#include "registry/query/query.h"
#include "tests/support/raftlog.h"

enum { A = RAFTLOG_A, B = RAFTLOG_B };

static char dir[64];

static const char *sub(const char *name)
{
    static char path[256];
    (void)snprintf(path, sizeof path, "%s/%s", dir, name);
    return path;
}

static int remove_one(const char *path, const struct stat *st, int flag, struct FTW *ftw)
{
    (void)st;
    (void)flag;
    (void)ftw;
    return remove(path);
}

static int fresh(void **state)
{
    (void)state;
    log_set_level(LOG_LEVEL_ERROR);
    (void)snprintf(dir, sizeof dir, "/tmp/test_raft_recover.XXXXXX");
    return mkdtemp(dir) == NULL ? -1 : 0;
}

static int gone(void **state)
{
    (void)state;
    return nftw(dir, remove_one, 16, FTW_DEPTH | FTW_PHYS);
}

static const struct recover_server alone[] = {{A, "127.0.0.1:1", true}};

static void apply(const char *where,
                  uint64_t id,
                  const struct recover_server *servers,
                  unsigned n,
                  struct recover_state *now)
{
    struct errmsg e = {""};
    if (recover_apply(where, id, servers, n, now, &e) != 0) {
        fail_msg("%s", e.text);
    }
}

/* ---- looking ---- */

static void what_a_log_holds_is_told(void **state)
{
    (void)state;
    struct errmsg e;
    struct recover_state s;
    raftlog_write(sub("raft"), A, 5, 3, 7);
    assert_int_equal(recover_look(sub("raft"), A, &s, &e), 0);
    assert_int_equal(s.last_index, 6);
    assert_int_equal(s.last_term, 3);
    assert_int_equal(s.term, 7);
    assert_int_equal(s.snapshot_index, 0);
    assert_int_equal(s.configuration_index, 1);
    assert_int_equal(s.n_servers, 3);
    assert_int_equal(s.servers[1].id, B);
    assert_string_equal(s.servers[1].address, "127.0.0.1:2");
    assert_true(s.servers[1].voter);
    assert_false(s.servers[2].voter);
    assert_int_equal(recover_look(sub("raft"), B, &s, &e), E_UNSUPPORTED);
}

static void an_empty_directory_has_nothing_to_recover(void **state)
{
    (void)state;
    struct errmsg e;
    struct recover_state s;
    (void)mkdir(sub("raft"), 0700);
    assert_int_equal(recover_look(sub("raft"), A, &s, &e), E_NOTFOUND);
    assert_int_equal(recover_apply(sub("raft"), A, alone, 1, &s, &e), E_NOTFOUND);
}

/* The snapshot counts where the log was cut, and its servers where no later entry names others. */
static void a_snapshot_tells_what_the_log_no_longer_holds(void **state)
{
    (void)state;
    struct errmsg e = {""};
    struct logstore *log;
    struct logstore_state ls;
    struct recover_state s;
    char token[SNAPSHOT_TOKEN];
    raftlog_write(sub("raft"), A, 5, 3, 7);
    snapshot_token_encode(token, &(struct snapshot_token){90, 5});
    const struct snapshot_server servers[] = {{A, RAFT_VOTER, SLICE_LIT("127.0.0.1:9")}};
    const struct snapshot_meta m = {.index = 90,
                                    .term = 5,
                                    .configuration_index = 80,
                                    .servers = servers,
                                    .n_servers = 1,
                                    .token = slice_of(token, sizeof token)};
    const struct logstore_options o = {.dir = sub("raft"), .server_id = A, .ops = &file_ops_posix};
    assert_int_equal(logstore_open(&log, &o, raftlog_pass_over, NULL, &ls, &e), 0);
    assert_int_equal(logstore_snapshot(log, &m, true, &e), 0);
    logstore_close(log);
    assert_int_equal(recover_look(sub("raft"), A, &s, &e), 0);
    assert_int_equal(s.last_index, 90);
    assert_int_equal(s.last_term, 5);
    assert_int_equal(s.snapshot_index, 90);
    assert_int_equal(s.configuration_index, 80);
    assert_int_equal(s.n_servers, 1);
    assert_string_equal(s.servers[0].address, "127.0.0.1:9");
    apply(sub("raft"), A, alone, 1, &s);
    assert_int_equal(s.last_index, 91);
    assert_int_equal(s.last_term, (uint64_t)1 << 32 | 5);
    assert_int_equal(s.configuration_index, 91);
    assert_true(recover_is_done(&s, alone, 1));
}

/* ---- changing ---- */

static void the_new_term_is_above_log_and_vote(void **state)
{
    (void)state;
    static const struct {
        uint64_t last_term, term, wanted;
    } rows[] = {{3, 3, 0x100000003}, {3, 9, 0x100000003}, {1, 0x100000007, 0x200000001}};
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct recover_state s;
        char where[80];
        (void)snprintf(where, sizeof where, "%s/raft%zu", dir, i);
        raftlog_write(where, A, 2, rows[i].last_term, rows[i].term);
        apply(where, A, alone, 1, &s);
        assert_int_equal(s.last_term, rows[i].wanted);
        assert_int_equal(s.term, rows[i].wanted + RECOVER_TERM_GAP);
        assert_int_equal(s.last_index, 4);
        assert_true(recover_is_done(&s, alone, 1));
    }
}

static void an_incomplete_state_transfer_prevents_the_recovery(void **state)
{
    (void)state;
    struct errmsg e;
    struct recover_state s;
    raftlog_write(sub("raft"), A, 2, 3, 3);
    assert_int_equal(file_replace(&file_ops_posix, sub("raft"), "installing", "x", 1, &e), 0);
    assert_int_equal(recover_apply(sub("raft"), A, alone, 1, &s, &e), E_BUSY);
    assert_int_equal(recover_look(sub("raft"), A, &s, &e), 0);
    assert_int_equal(s.last_index, 3);
}

static void sets_that_cannot_work_change_nothing(void **state)
{
    (void)state;
    static const struct {
        const char *what;
        unsigned n;
        struct recover_server s[2];
    } rows[] = {
        {"nobody", 0, {{0, "", false}}},
        {"without us", 1, {{B, "127.0.0.1:2", true}}},
        {"nobody votes", 1, {{A, "127.0.0.1:1", false}}},
        {"one id twice", 2, {{A, "127.0.0.1:1", true}, {A, "127.0.0.1:2", true}}},
        {"one address twice", 2, {{A, "127.0.0.1:1", true}, {B, "127.0.0.1:1", true}}},
        {"no id", 2, {{A, "127.0.0.1:1", true}, {0, "127.0.0.1:2", true}}},
        {"no address", 2, {{A, "127.0.0.1:1", true}, {B, "", true}}},
    };
    struct errmsg e;
    struct recover_state s;
    raftlog_write(sub("raft"), A, 2, 3, 3);
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        if (recover_apply(sub("raft"), A, rows[i].s, rows[i].n, &s, &e) != E_INVAL) {
            fail_msg("%s was taken", rows[i].what);
        }
    }
    assert_int_equal(recover_look(sub("raft"), A, &s, &e), 0);
    assert_int_equal(s.last_index, 3);
    assert_int_equal(s.term, 3);
}

/* Two survivors, one after the other: who had more before must be ahead afterwards, and what they
 * wrote may be equal only behind equal logs. */
static void survivors_stay_in_the_order_of_their_logs(void **state)
{
    (void)state;
    static const struct recover_server both[] = {{A, "127.0.0.1:1", true},
                                                 {B, "127.0.0.1:2", true}};
    static const struct recover_server swapped[] = {{B, "127.0.0.1:2", true},
                                                    {A, "127.0.0.1:1", true}};
    static const struct {
        unsigned n_a;
        uint64_t last_a, term_a;
        unsigned n_b;
        uint64_t last_b, term_b;
        int order; /* of a against b */
    } rows[] = {
        {5, 3, 3, 5, 3, 9, 0},  /* equal logs; one has voted since */
        {5, 3, 3, 4, 3, 3, 1},  /* a prefix */
        {5, 2, 9, 5, 3, 3, -1}, /* the later term, at the same length */
        {9, 2, 2, 3, 3, 3, -1}, /* the later term, though shorter */
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct recover_state a;
        struct recover_state b;
        char where[80];
        (void)snprintf(where, sizeof where, "%s/a%zu", dir, i);
        raftlog_write(where, A, rows[i].n_a, rows[i].last_a, rows[i].term_a);
        apply(where, A, both, 2, &a);
        (void)snprintf(where, sizeof where, "%s/b%zu", dir, i);
        raftlog_write(where, B, rows[i].n_b, rows[i].last_b, rows[i].term_b);
        apply(where, B, swapped, 2, &b);
        int order = (a.last_term > b.last_term) - (a.last_term < b.last_term);
        order = order != 0 ? order : (a.last_index > b.last_index) - (a.last_index < b.last_index);
        if (order != rows[i].order) {
            fail_msg("row %zu: %d", i, order);
        }
        assert_true(a.last_term > rows[i].term_a && a.last_term > rows[i].term_b);
        assert_true(b.last_term > rows[i].term_a && b.last_term > rows[i].term_b);
        assert_true(recover_is_done(&a, swapped, 2));
    }
}

/* ---- afterwards ---- */

static bool has_key(struct reg *store, const char *key)
{
    struct reg_reader *rd;
    struct reg_kv kv;
    assert_int_equal(reg_reader_open(store, NULL, NULL, &rd), 0);
    reg_read_begin(rd);
    bool found = reg_kv_find(rd, slice_str(key), &kv);
    reg_read_end(rd);
    reg_reader_close(rd);
    return found;
}

static void on_done(struct reg_reply *reply)
{
    (void)reply;
}

static int propose(struct repl *repl, unsigned n)
{
    char key[32];
    struct queue replies;
    struct list got;
    struct reg_proposal p = {.reply = {.to = &replies, .done = on_done}, .cmd = BUF_INIT};
    (void)snprintf(key, sizeof key, "k/%u", n);
    reg_command_kv(
        &p.cmd,
        &(struct reg_kv_op){.verb = REG_KV_SET, .key = slice_str(key), .value = SLICE_LIT("new")});
    queue_init(&replies, 1, NULL, NULL);
    list_init(&got);
    assert_int_equal(repl_proposer(repl)->propose(repl_proposer(repl), &p), 0);
    (void)queue_wait(&replies, &got);
    assert_ptr_equal(list_pop(&got), &p.reply.link);
    queue_fini(&replies);
    buf_fini(&p.cmd);
    return p.status;
}

/* Start the real thing on what is there, write one key, stop. */
static void run_alone(unsigned n_keys)
{
    struct errmsg e = {""};
    struct reg *store;
    struct repl *repl;
    char key[32];
    char raft[80];
    struct repl_info info;
    (void)mkdir(sub("store"), 0700);
    (void)snprintf(raft, sizeof raft, "%s/raft", dir);
    const struct reg_options so = {.dir = sub("store"), .map_size = 1 << 28};
    assert_int_equal(reg_open(&store, &so, &e), 0);
    const struct repl_options o = {.dir = raft,
                                   .store = store,
                                   .id = A,
                                   .address = "127.0.0.1:1",
                                   .expect = 1,
                                   .alone = true,
                                   .sync = true};
    if (repl_start(&repl, &o, &e) != 0) {
        fail_msg("%s", e.text);
    }
    repl_info(repl, &info);
    assert_true(info.leader);
    assert_int_equal(info.peers, 1);
    for (unsigned i = 0; i < n_keys; i++) {
        (void)snprintf(key, sizeof key, "k/%u", i);
        if (!has_key(store, key)) {
            fail_msg("%s is lost", key);
        }
    }
    assert_int_equal(propose(repl, n_keys), 0);
    repl_stop(repl);
    reg_close(store, true);
}

static void a_recovered_server_leads_alone_with_all_that_its_log_holds(void **state)
{
    (void)state;
    struct recover_state s;
    raftlog_write(sub("raft"), A, 20, 3, 5); /* nobody told it that any of these is committed */
    apply(sub("raft"), A, alone, 1, &s);
    run_alone(20);
    run_alone(21); /* and again, with what was written since */
}

#define T(name) cmocka_unit_test_setup_teardown(name, fresh, gone)

int main(void)
{
    const struct CMUnitTest tests[] = {
        T(what_a_log_holds_is_told),
        T(an_empty_directory_has_nothing_to_recover),
        T(a_snapshot_tells_what_the_log_no_longer_holds),
        T(the_new_term_is_above_log_and_vote),
        T(an_incomplete_state_transfer_prevents_the_recovery),
        T(sets_that_cannot_work_change_nothing),
        T(survivors_stay_in_the_order_of_their_logs),
        T(a_recovered_server_leads_alone_with_all_that_its_log_holds),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
