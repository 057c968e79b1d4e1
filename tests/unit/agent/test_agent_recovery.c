/* agent/recovery: what an operator writes into peers.json or behind -servers, and its effect. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>
#include <ftw.h>
#include <glob.h>
#include <unistd.h>

#include "agent/reconciler/raft_id.h"
#include "agent/recovery.h"
#include "base/buf.h"
#include "base/log/log.h"
#include "tests/support/raftlog.h"

/* The node ids that the Raft ids of the log stand for. */
static const char UUID_A[] = "00000000-0000-0000-0000-00000000000a";
static const char UUID_B[] = "00000000-0000-0000-0000-00000000000b";
enum { A = RAFTLOG_A, B = RAFTLOG_B };

static char dir[64];
static struct datadir data;
static const struct recover_server alone[] = {{A, "127.0.0.1:1", true}};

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
    (void)snprintf(dir, sizeof dir, "/tmp/test_agent_recovery.XXXXXX");
    if (mkdtemp(dir) == NULL) {
        return -1;
    }
    memset(&data, 0, sizeof data);
    (void)snprintf(data.path, sizeof data.path, "%s", dir);
    (void)snprintf(data.raft, sizeof data.raft, "%s", sub("raft"));
    return 0;
}

static int gone(void **state)
{
    (void)state;
    return nftw(dir, remove_one, 16, FTW_DEPTH | FTW_PHYS);
}

static void write_peers(const char *text)
{
    FILE *f = fopen(sub("raft/peers.json"), "w");
    assert_non_null(f);
    assert_true(fputs(text, f) >= 0);
    assert_int_equal(fclose(f), 0);
}

static size_t count_files(const char *pattern)
{
    glob_t g;
    size_t n = glob(sub(pattern), 0, NULL, &g) == 0 ? g.gl_pathc : 0;
    globfree(&g);
    return n;
}

static void peers_json_is_applied_once_and_put_away(void **state)
{
    (void)state;
    static const char *const rows[] = {
        "[{\"id\": \"00000000-0000-0000-0000-00000000000a\", \"address\": \"127.0.0.1:1\"}]",
        "[\"127.0.0.1:1\"]",
    };
    struct errmsg e = {""};
    struct recover_state s;
    raftlog_write(sub("raft"), A, 3, 2, 2);
    assert_int_equal(recovery_peers_json(&data, A, "127.0.0.1:1", &e), 0); /* there is none */
    for (size_t i = 0; i < 2; i++) {
        write_peers(rows[i]);
        if (recovery_peers_json(&data, A, "127.0.0.1:1", &e) != 0) {
            fail_msg("%s: %s", rows[i], e.text);
        }
        assert_int_equal(access(sub("raft/peers.json"), F_OK), -1);
        assert_true(count_files("raft/peers.json.applied-*") >= 1);
        assert_int_equal(recover_look(sub("raft"), A, &s, &e), 0);
        assert_int_equal(s.last_index, 5); /* the second file asks for what is so already */
        assert_true(recover_is_done(&s, alone, 1));
    }
}

static void peers_json_may_have_a_windows_encoding(void **state)
{
    (void)state;
    static const char json[] =
        "[{\"id\": \"00000000-0000-0000-0000-00000000000a\",\r\n"
        "  \"address\": \"127.0.0.1:1\", \"non_voter\": null}]\r\n";
    static const struct {
        const char *mark;
        bool zero_before, zero_after;
    } rows[] = {
        {"\xef\xbb\xbf", false, false}, {"\xff\xfe", false, true}, {"\xfe\xff", true, false}};
    const struct recover_state known = {.n_servers = 0};
    struct errmsg e = {""};
    struct recovery_set set;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct buf text = BUF_INIT;
        buf_add_str(&text, rows[i].mark);
        for (const char *p = json; *p != '\0'; p++) {
            buf_add(&text, "", rows[i].zero_before ? 1 : 0);
            buf_add_char(&text, *p);
            buf_add(&text, "", rows[i].zero_after ? 1 : 0);
        }
        if (recovery_parse_json(&set, text.p, text.len, &known, A, "127.0.0.1:1", &e) != 0) {
            fail_msg("row %zu: %s", i, e.text);
        }
        buf_fini(&text);
        assert_int_equal(set.n, 1);
        assert_string_equal(set.servers[0].address, "127.0.0.1:1");
        assert_true(set.servers[0].voter);
    }
    assert_int_equal(recovery_parse_json(&set, "[\n\0]", 4, &known, A, "127.0.0.1:1", &e), E_INVAL);
    assert_non_null(strstr(e.text, "line 2 contains a NUL byte"));
}

static void servers_in_peers_json_are_found(void **state)
{
    (void)state;
    struct errmsg e = {""};
    struct recovery_set set;
    struct recover_state known;
    raftlog_write(sub("raft"), A, 1, 1, 1);
    assert_int_equal(recover_look(sub("raft"), A, &known, &e), 0);
    static const char objects[] =
        "[{\"id\": \"00000000-0000-0000-0000-00000000000A\", \"address\": \"127.0.0.1:9\","
        " \"non_voter\": false},"
        " {\"ID\": \"00000000-0000-0000-0000-00000000000b\", \"Address\": \"[::1]:2\","
        " \"non_voter\": true}]";
    assert_int_equal(recovery_parse_json(&set, objects, strlen(objects), &known, A, "x:1", &e), 0);
    assert_int_equal(set.n, 2);
    assert_int_equal(set.servers[0].id, A);
    assert_true(set.servers[0].voter);
    assert_int_equal(set.servers[1].id, B);
    assert_false(set.servers[1].voter);
    assert_string_equal(set.servers[1].address, "[::1]:2");
    static const char list[] = "[\"10.0.0.1:8300\", \"127.0.0.1:2\"]";
    assert_int_equal(recovery_parse_json(&set, list, strlen(list), &known, A, "10.0.0.1:8300", &e),
                     0);
    assert_int_equal(set.servers[0].id, A);
    assert_int_equal(set.servers[1].id, B);
}

static void a_peers_json_with_a_mistake_stops_the_start_and_stays(void **state)
{
    (void)state;
    static const char *const rows[] = {
        "",
        "{}",
        "[]",
        "[1]",
        "[{\"id\": \"x\", \"address\": \"127.0.0.1:1\"}]",
        "[{\"id\": \"00000000-0000-0000-0000-00000000000a\"}]",
        "[{\"id\": \"00000000-0000-0000-0000-00000000000a\", \"address\": \"127.0.0.1\"}]",
        ("[{\"id\": \"00000000-0000-0000-0000-00000000000a\", \"address\": \"127.0.0.1:1\","
         " \"non_voter\": 1}]"),
        "[\"10.9.9.9:8300\"]", /* unknown */
        "[\"127.0.0.1:2\"]",   /* without us */
    };
    struct recover_state s;
    struct errmsg e = {""};
    raftlog_write(sub("raft"), A, 3, 2, 2);
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        write_peers(rows[i]);
        if (recovery_peers_json(&data, A, "127.0.0.1:1", &e) != E_INVAL) {
            fail_msg("%s was taken", rows[i]);
        }
        assert_non_null(strstr(e.text, "peers.json: "));
        assert_int_equal(access(sub("raft/peers.json"), F_OK), 0);
    }
    assert_int_equal(recover_look(sub("raft"), A, &s, &e), 0);
    assert_int_equal(s.last_index, 4);
}

static void the_flag_names_ids_and_addresses(void **state)
{
    (void)state;
    struct errmsg e;
    struct recovery_set set;
    char text[256];
    (void)snprintf(text, sizeof text, "%s=10.0.0.1:8300,%s=[::1]:8300", UUID_A, UUID_B);
    assert_int_equal(recovery_parse_flag(&set, text, &e), 0);
    assert_int_equal(set.n, 2);
    assert_int_equal(set.servers[1].id, raft_id_of(slice_str(UUID_B)));
    assert_string_equal(set.servers[1].address, "[::1]:8300");
    static const char *const bad[] = {"", ",", "x", "x=1:2", "=10.0.0.1:8300"};
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        assert_int_equal(recovery_parse_flag(&set, bad[i], &e), E_INVAL);
    }
    (void)snprintf(text, sizeof text, "%s=10.0.0.1", UUID_A);
    assert_int_equal(recovery_parse_flag(&set, text, &e), E_INVAL);
}

#define T(name) cmocka_unit_test_setup_teardown(name, fresh, gone)

int main(void)
{
    const struct CMUnitTest tests[] = {
        T(peers_json_is_applied_once_and_put_away),
        T(peers_json_may_have_a_windows_encoding),
        T(servers_in_peers_json_are_found),
        T(a_peers_json_with_a_mistake_stops_the_start_and_stays),
        T(the_flag_names_ids_and_addresses),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
