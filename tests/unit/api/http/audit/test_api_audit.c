/* api/http/audit/audit.c and audit_file_posix.c: what the trail says, and that it goes on whatever
 * happens to its file. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include <dirent.h>
#include <fcntl.h>
#include <jansson.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "api/http/audit/audit.h"
#include "base/log/log.h"
#include "tests/support/api.h"

/* ---- the file ---- */

static struct world {
    char dir[64], path[80];
    struct audit_options o;
    struct audit_file file;
} w;

static int open_world(void **state)
{
    (void)state;
    log_set_level(LOG_LEVEL_ERROR + 1); /* the tests make errors */
    (void)signal(SIGXFSZ, SIG_IGN);
    (void)signal(SIGPIPE, SIG_IGN);
    (void)snprintf(w.dir, sizeof w.dir, "/tmp/audit-[test]-XXXXXX"); /* a name full of traps */
    assert_non_null(mkdtemp(w.dir));
    (void)snprintf(w.path, sizeof w.path, "%s/t", w.dir);
    w.o = (struct audit_options){.path = w.path, .mode = 0640, .retry_ms = 1};
    w.file = (struct audit_file){.o = &w.o, .fd = -1};
    return 0;
}

static int close_world(void **state)
{
    char command[128];
    (void)state;
    audit_file_close(&w.file);
    (void)snprintf(command, sizeof command, "rm -r '%s'", w.dir);
    return system(command);
}

/* What is in the file @name of the directory; "" when there is none. */
static const char *content(const char *name)
{
    static char text[4096];
    char path[512];
    (void)snprintf(path, sizeof path, "%s/%s", w.dir, name);
    FILE *f = fopen(path, "r");
    size_t n = f == NULL ? 0 : fread(text, 1, sizeof text - 1, f);
    text[n] = '\0';
    if (f != NULL) {
        (void)fclose(f);
    }
    return text;
}

/* The names in the directory, sorted. */
static const char *names(void)
{
    static char text[1024];
    struct dirent **list;
    int n = scandir(w.dir, &list, NULL, alphasort);
    assert_true(n >= 2);
    text[0] = '\0';
    for (int i = 0; i < n; i++) {
        if (list[i]->d_name[0] != '.') {
            strcat(strcat(text, text[0] == '\0' ? "" : " "), list[i]->d_name);
        }
        free(list[i]);
    }
    free(list);
    return text;
}

/* Write @text at @now_ns. Returns what is left of it; *@rc says why. */
static const char *write_at(const char *text, int64_t now_ns, int *rc)
{
    struct errmsg e;
    struct slice s = slice_str(text);
    *rc = audit_file_write(&w.file, &s, now_ns, &e);
    assert_true((*rc == 0) == (s.len == 0));
    return s.p;
}

static void write_all(const char *text, int64_t now_ns)
{
    int rc;
    (void)write_at(text, now_ns, &rc);
    assert_int_equal(rc, 0);
}

static void a_file_that_is_long_or_old_is_put_aside(void **state)
{
    (void)state;
    const int64_t t = INT64_C(1800000000000000000);
    w.o.rotate_bytes = 4;
    w.o.rotate_ns = 1000;
    w.o.files_max = 2;
    write_all("a\n", t);
    write_all("b\n", t + 1);
    assert_string_equal(names(), "t");
    write_all("c\n", t + 2); /* 4 bytes were there */
    assert_string_equal(names(), "t t.1800000000000000002");
    write_all("d\n", t + 1002); /* it was 1000 ns old */
    assert_string_equal(content("t"), "d\n");
    assert_string_equal(content("t.1800000000000000002"), "a\nb\n");
    /* The oldest goes; what somebody else has put there stays. */
    assert_int_equal(close(open(strcat(strcpy((char[128]){0}, w.path), ".1.gz"), O_CREAT, 0600)),
                     0);
    write_all("e\n", t + 3000);
    assert_string_equal(names(), "t t.1.gz t.1800000000000001002 t.1800000000000003000");
    /* After the clock is set back, the file that was just rotated is still the newest. */
    write_all("f\n", t - 9000);
    write_all("g\n", t - 8999);
    assert_string_equal(names(), "t t.1.gz t.1800000000000003000 t.1800000000000003001");
    assert_string_equal(content("t.1800000000000003001"), "e\nf\n");
}

static void a_file_that_was_moved_away_or_removed_is_made_anew(void **state)
{
    char moved[128];
    struct stat st;
    (void)state;
    write_all("a\n", 1);
    (void)snprintf(moved, sizeof moved, "%s.1", w.path);
    assert_int_equal(rename(w.path, moved), 0);
    write_all("b\n", 2);
    assert_string_equal(content("t"), "b\n");
    assert_string_equal(content("t.1"), "a\n");
    assert_int_equal(stat(w.path, &st), 0);
    assert_int_equal(st.st_mode & 0777, 0640);
    assert_int_equal(truncate(w.path, 0), 0); /* logrotate's copytruncate */
    write_all("c\n", 3);
    assert_string_equal(content("t"), "c\n");
    assert_int_equal(unlink(w.path) + unlink(moved) + rmdir(w.dir), 0);
    write_all("d\n", 4);
    assert_string_equal(content("t"), "d\n");
}

static void limit_files(rlim_t size)
{
    struct rlimit l;
    assert_int_equal(getrlimit(RLIMIT_FSIZE, &l), 0);
    l.rlim_cur = size;
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &l), 0);
}

static void a_full_disk_leaves_whole_lines_and_loses_none(void **state)
{
    int rc;
    (void)state;
    write_all("one\n", 1);
    limit_files(10); /* as full as a disk can be */
    const char *rest = write_at("two\nthree\nfour\n", 2, &rc);
    assert_int_not_equal(rc, 0);
    assert_string_equal(rest, "three\nfour\n");
    assert_string_equal(content("t"), "one\ntwo\n");
    limit_files(RLIM_INFINITY);
    write_all(rest, 3);
    assert_string_equal(content("t"), "one\ntwo\nthree\nfour\n");
}

static void a_pipe_whose_reader_is_slow_holds_nobody_up(void **state)
{
    (void)state;
    enum { LONG = 256 * 1024 };
    static char text[LONG + 1];
    static char got[LONG + 1];
    struct errmsg e;
    size_t n = 0;
    memset(text, 'x', LONG - 1);
    text[LONG - 1] = '\n';
    assert_int_equal(mkfifo(w.path, 0600), 0);
    assert_int_not_equal(audit_file_open(&w.file, 0, &e), 0); /* nobody reads: no waiting */
    int reader = open(w.path, O_RDONLY | O_NONBLOCK);
    struct slice s = slice_str(text);
    while (audit_file_write(&w.file, &s, 0, &e) != 0) {
        ssize_t some = read(reader, got + n, LONG - n);
        assert_true(some > 0);
        n += (size_t)some;
    }
    while (n < LONG) {
        ssize_t some = read(reader, got + n, LONG - n);
        assert_true(some > 0);
        n += (size_t)some;
    }
    assert_string_equal(got, text);
    assert_int_equal(close(reader), 0);
}

static void what_a_link_leads_to_is_never_renamed(void **state)
{
    char real[128];
    (void)state;
    (void)snprintf(real, sizeof real, "%s/real", w.dir);
    assert_int_equal(close(open(real, O_CREAT, 0600)), 0);
    assert_int_equal(symlink(real, w.path), 0);
    w.o.rotate_bytes = 1;
    write_all("a\n", 1);
    write_all("b\n", 2);
    assert_string_equal(names(), "real t");
    assert_string_equal(content("real"), "a\nb\n");
}

/* ---- the lines ---- */

static struct asked {
    struct test_api api;
    struct test_client client;
} q;

static void open_server(void)
{
    struct errmsg e;
    memset(&q, 0, sizeof q);
    test_api_init(&q.api);
    q.api.open[0] = true;
    assert_int_equal(audit_open(&q.api.server.audit, &w.o, &e), 0);
    test_api_start(&q.api);
    test_client_open(&q.api, &q.client);
}

/* Afterwards the trail is complete. */
static void close_server(void)
{
    test_client_close(&q.client, false);
    test_api_stop(&q.api);
    audit_close(q.api.server.audit);
}

static void ask(const char *headers, const char *line)
{
    q.client.headers = headers;
    (void)test_client_ask(&q.api, &q.client, line);
}

/* The object in the line @text, which moves on behind it. */
static json_t *take_line(const char **text)
{
    size_t n = strcspn(*text, "\n");
    json_error_t why;
    json_t *root = json_loadb(*text, n, 0, &why);
    if (root == NULL) {
        fail_msg("%s: %.*s", why.text, (int)n, *text);
    }
    *text += n + 1;
    return root;
}

static const char *member(const json_t *line, const char *key)
{
    const char *value = json_string_value(json_object_get(line, key));
    return value == NULL ? "" : value;
}

#define X64 "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx"

static const struct {
    const char *headers, *line;
    const char *path, *id; /* NULL: nothing is written */
} requests[] = {
    {"X-Request-Id: r-1\r\n", "PUT /v1/kv/a%20b?token=secret&flags=1", "/v1/kv/a b", "r-1"},
    {NULL, "GET /v1/status/leader", NULL, NULL},
    {NULL, "GET /v1/unknown", NULL, NULL},
    {"X-Request-Id: \xff\"}\t{\"seq\":9}\r\n", "GET /v1/kv/%22%7d%c3?recurse",
     "/v1/kv/\"}\xef\xbf\xbd", "\xef\xbf\xbd\"}\t{\"seq\":9}"},
    {NULL, "GET /v1/kv/%7f", "/v1/kv/\x7f", NULL},
    {"X-Request-Id: " X64 X64 "yz\r\n", "GET /v1/kv/a:%20status=200%20accessor=x",
     "/v1/kv/a: status=200 accessor=x", X64 X64},
};
enum { REQUESTS = sizeof requests / sizeof requests[0] };

static void check_lines(const char *text)
{
    json_int_t seq = 0;
    for (size_t i = 0; i < REQUESTS; i++) {
        if (requests[i].path != NULL) {
            json_t *line = take_line(&text);
            assert_string_equal(member(line, "path"), requests[i].path);
            assert_string_equal(member(line, "request_id"),
                                requests[i].id == NULL ? "" : requests[i].id);
            assert_string_equal(member(line, "address"), "127.0.0.1");
            assert_int_equal(json_integer_value(json_object_get(line, "seq")), ++seq);
            json_decref(line);
        }
    }
    assert_string_equal(text, "");
}

static void each_line_is_an_object_whatever_clients_send(void **state)
{
    (void)state;
    open_server();
    for (size_t i = 0; i < REQUESTS; i++) {
        ask(requests[i].headers, requests[i].line);
    }
    close_server();
    check_lines(content("t"));
    assert_null(strstr(content("t"), "secret"));
}

static char logged[16384];

static void on_line(enum log_level level, const char *area, struct slice text)
{
    char line[LOG_LINE_MAX];
    size_t n = strlen(logged);
    json_error_t why;
    if (strcmp(area, "audit") != 0) {
        return; /* what it says of changes */
    }
    /* As it would be with log_json: one sentence, and no member that a client made. */
    size_t len = log_format(line, level, area, text, true);
    json_t *root = json_loadb(line, len, 0, &why);
    assert_non_null(root);
    assert_int_equal(json_object_size(root), 4);
    (void)snprintf(logged + n, sizeof logged - n, "%s\n", member(root, "@message"));
    json_decref(root);
}

static void in_the_log_a_line_stays_one_sentence(void **state)
{
    (void)state;
    w.o.path = NULL;
    logged[0] = '\0';
    open_server();
    log_set_tap(on_line, LOG_LEVEL_INFO);
    for (size_t i = 0; i < REQUESTS; i++) {
        ask(requests[i].headers, requests[i].line);
    }
    close_server();
    log_set_tap(NULL, LOG_LEVEL_INFO);
    check_lines(logged);
}

/* A space is longer in the log than in a file. */
static void in_the_log_nobody_makes_a_line_too_long(void **state)
{
    (void)state;
    char line[3000] = "GET /v1/kv/";
    const char *text = logged;
    for (size_t n = strlen(line); n < sizeof line - 3; n += 3) {
        memcpy(line + n, "%20", 4);
    }
    w.o.path = NULL;
    logged[0] = '\0';
    open_server();
    log_set_tap(on_line, LOG_LEVEL_INFO);
    ask("X-Request-Id: " X64 X64 "\r\nTraceparent: " X64 X64 "\r\n", line);
    close_server();
    log_set_tap(NULL, LOG_LEVEL_INFO);
    json_t *told = take_line(&text);
    assert_string_equal(member(told, "traceparent"), X64 X64); /* its last member */
    json_decref(told);
}

/* Nobody takes what is in the pipe: requests are answered all the same, what finds no room is lost,
 * and the numbers tell how much. */
static void nobody_waits_for_the_trail_and_gaps_show(void **state)
{
    (void)state;
    enum { ASKED = 6000 };
    static char text[6 * 1024 * 1024];
    const char *at = text;
    json_int_t last = 0;
    json_int_t lines = 0;
    size_t n = 0;
    assert_int_equal(mkfifo(w.path, 0600), 0);
    int reader = open(w.path, O_RDONLY | O_NONBLOCK);
    open_server();
    char line[1024] = "GET /v1/kv/";
    memset(line + strlen(line), 'x', 900);
    for (int i = 0; i < ASKED; i++) {
        ask(NULL, line);
    }
    assert_int_equal(fcntl(reader, F_SETFL, 0), 0);
    while (n < 4 * 1024 * 1024) { /* there is room again */
        ssize_t some = read(reader, text + n, sizeof text - 1 - n);
        assert_true(some > 0);
        n += (size_t)some;
    }
    ask(NULL, "GET /v1/kv/last");
    while (strstr(text + n - 500, "/last\"") == NULL || text[n - 1] != '\n') {
        ssize_t some = read(reader, text + n, sizeof text - 1 - n);
        assert_true(some > 0);
        n += (size_t)some;
    }
    for (; *at != '\0'; lines++) {
        json_t *one = take_line(&at);
        json_int_t seq = json_integer_value(json_object_get(one, "seq"));
        assert_true(seq > last);
        last = seq;
        json_decref(one);
    }
    assert_int_equal(last, ASKED + 1);
    assert_true(lines < last);
    close_server();
    assert_int_equal(close(reader), 0);
}

static atomic_bool failed;

static void on_failure(enum log_level level, const char *area, struct slice text)
{
    (void)level;
    if (strcmp(area, "audit") == 0 && slice_starts(text, SLICE_LIT("Cannot write"))) {
        atomic_store(&failed, true);
    }
}

/* As after a rotation behind which no new file could be made. */
static void a_trail_that_failed_comes_back_with_all_its_lines(void **state)
{
    (void)state;
    enum { ASKED_MAX = 100000 }; /* for a test that fails */
    static char text[ASKED_MAX];
    int asked = 0;
    open_server();
    log_set_tap(on_failure, LOG_LEVEL_ERROR);
    assert_int_equal(unlink(w.path) + mkdir(w.path, 0700), 0);
    while (!atomic_load(&failed) && asked < ASKED_MAX) {
        ask(NULL, "GET /v1/kv/a");
        asked++;
    }
    assert_true(atomic_load(&failed));
    assert_int_equal(rmdir(w.path), 0);
    close_server();
    log_set_tap(NULL, LOG_LEVEL_ERROR);
    FILE *f = fopen(w.path, "r");
    assert_non_null(f);
    for (int i = 1; i <= asked; i++) {
        const char *at = text;
        assert_non_null(fgets(text, sizeof text, f));
        json_t *line = take_line(&at);
        assert_int_equal(json_integer_value(json_object_get(line, "seq")), i);
        json_decref(line);
    }
    assert_null(fgets(text, sizeof text, f));
    assert_int_equal(fclose(f), 0);
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, open_world, close_world)
    const struct CMUnitTest tests[] = {
        TEST(a_file_that_is_long_or_old_is_put_aside),
        TEST(a_file_that_was_moved_away_or_removed_is_made_anew),
        TEST(a_full_disk_leaves_whole_lines_and_loses_none),
        TEST(a_pipe_whose_reader_is_slow_holds_nobody_up),
        TEST(what_a_link_leads_to_is_never_renamed),
        TEST(each_line_is_an_object_whatever_clients_send),
        TEST(in_the_log_a_line_stays_one_sentence),
        TEST(in_the_log_nobody_makes_a_line_too_long),
        TEST(nobody_waits_for_the_trail_and_gaps_show),
        TEST(a_trail_that_failed_comes_back_with_all_its_lines),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
