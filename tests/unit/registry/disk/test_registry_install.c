/* registry/: a state that came from elsewhere takes the place of the one that is open. */
#include <fcntl.h>
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/err.h"
#include "registry/batch.h"
#include "registry/disk/disk.h"
#include "registry/machine/machine.h"
#include "registry/snapshot/snapshot.h"
#include "tests/support/store.h"

static struct test_store S;    /* takes over */
static struct test_store From; /* is ahead */

static int setup(void **state)
{
    (void)state;
    test_store_open(&S);
    test_store_open(&From);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    test_store_close(&S);
    test_store_close(&From);
    return 0;
}

static bool value_is(struct reg_reader *rd, const char *key, const char *value)
{
    struct reg_kv e;
    return reg_kv_find(rd, slice_str(key), &e) && slice_is(e.value, value);
}

static bool holds(struct reg_reader *rd, const char *key, const char *value)
{
    reg_read_begin(rd);
    bool is = value_is(rd, key, value);
    reg_read_end(rd);
    return is;
}

static char *receive(struct test_store *from, struct test_store *to)
{
    uint64_t index;
    uint64_t term;
    char *path = test_store_send(from, to);
    assert_int_equal(reg_incoming_check(path, &index, &term, NULL), 0);
    assert_int_equal(index, from->raft_index);
    return path;
}

static void install(struct test_store *from, struct test_store *to)
{
    struct errmsg e = {{0}};
    char *path = receive(from, to);
    if (reg_install(to->reg, path, &e) != 0) {
        fail_msg("%s", e.text);
    }
    assert_int_equal(access(path, F_OK), -1);
    free(path);
    uint64_t term;
    reg_applied(to->reg, &to->raft_index, &term);
    assert_int_equal(to->raft_index, from->raft_index);
}

struct told {
    struct reg_sub sub;
    unsigned n;
};

static void on_told(struct reg_sub *sub)
{
    container_of(sub, struct told, sub)->n++;
}

static void everything_is_replaced_and_announced(void **state)
{
    (void)state;
    test_put(&S, "only-here", "1");
    for (int i = 0; i < 5; i++) {
        test_put(&From, "both", i % 2 == 0 ? "even" : "odd");
    }
    struct told t = {.sub.touched = on_told};
    list_init(&t.sub.link);
    assert_int_equal(reg_watch_add(reg_reader_watch(S.rd), &t.sub, REG_W_KEY, slice_str("x")), 0);
    install(&From, &S);
    assert_int_equal(reg_published_index(S.reg), reg_published_index(From.reg));
    reg_reader_sync(S.rd);
    assert_int_equal(t.n, 1);
    assert_int_equal(reg_reader_seen(S.rd), reg_published_index(S.reg));
    assert_true(holds(S.rd, "both", "even"));
    assert_false(holds(S.rd, "only-here", "1"));
    reg_watch_remove(reg_reader_watch(S.rd), &t.sub);
    assert_int_equal(test_put(&S, "after", "2").index, reg_published_index(From.reg) + 1);
    assert_true(holds(S.rd, "after", "2"));
}

static void a_reader_inside_a_bracket_keeps_what_it_sees(void **state)
{
    (void)state;
    test_put(&S, "k", "old");
    test_put(&From, "k", "newer");
    test_put(&From, "k", "new");
    reg_read_begin(S.rd);
    struct reg_kv seen;
    assert_true(reg_kv_find(S.rd, slice_str("k"), &seen));
    install(&From, &S);
    test_put(&From, "k", "newest");
    install(&From, &S);
    assert_true(slice_is(seen.value, "old"));
    assert_true(value_is(S.rd, "k", "old"));
    reg_read_end(S.rd);
    assert_true(holds(S.rd, "k", "newest"));
}

static void a_copy_that_is_older_is_refused(void **state)
{
    (void)state;
    test_put(&From, "k", "1");
    char *path = receive(&From, &S);
    test_put(&S, "k", "2");
    test_put(&S, "k", "3");
    uint64_t before = reg_published_index(S.reg);
    struct errmsg e;
    assert_int_equal(reg_install(S.reg, path, &e), E_INVAL);
    assert_int_equal(reg_published_index(S.reg), before);
    assert_int_equal(access(path, F_OK), 0);
    assert_true(holds(S.rd, "k", "3"));
    free(path);
}

static void damaged_copies_are_refused(void **state)
{
    (void)state;
    for (int i = 0; i < 300; i++) {
        char key[32];
        (void)snprintf(key, sizeof key, "key/%d", i);
        test_put(&From, key, "some value that takes its room in the pages of the file");
    }
    static const struct {
        const char *name;
        off_t size; /* cut to this many bytes; -1: a page less than it has */
        off_t zero; /* overwrite this many bytes at the start */
    } cases[] = {
        {"empty", 0, 0},        {"a piece of a page", 100, 0}, {"one page", 4096, 0},
        {"two pages", 8192, 0}, {"no last page", -1, 0},       {"no magic number", -2, 8192},
        {"no roots", 12288, 0},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        char *path = receive(&From, &S);
        struct stat st;
        assert_int_equal(stat(path, &st), 0);
        off_t size = cases[i].size == -1   ? st.st_size - 4096
                     : cases[i].size == -2 ? st.st_size
                                           : cases[i].size;
        assert_int_equal(truncate(path, size), 0);
        int fd = open(path, O_WRONLY);
        static const char zeros[8192];
        assert_int_equal(pwrite(fd, zeros, (size_t)cases[i].zero, 0), cases[i].zero);
        (void)close(fd);
        uint64_t index;
        uint64_t term;
        struct errmsg e = {{0}};
        int rc = reg_incoming_check(path, &index, &term, &e);
        if (rc != E_CORRUPT || e.text[0] == '\0') {
            fail_msg("%s: %s", cases[i].name, err_name(rc));
        }
        assert_int_equal(reg_install(S.reg, path, &e), E_CORRUPT);
        (void)unlink(path);
        free(path);
    }
    uint64_t index;
    uint64_t term;
    assert_int_equal(reg_incoming_check("/nowhere/at.all", &index, &term, NULL), E_NOTFOUND);
}

static void a_restart_finds_what_was_installed(void **state)
{
    (void)state;
    test_put(&From, "k", "first");
    install(&From, &S);
    test_put(&S, "later", "1");
    uint64_t index = reg_published_index(S.reg);
    test_store_reopen(&S, true);
    assert_int_equal(reg_published_index(S.reg), index);
    assert_true(holds(S.rd, "k", "first"));
    assert_true(holds(S.rd, "later", "1"));
    test_put(&From, "later", "elsewhere");
    test_put(&From, "k", "second");
    install(&From, &S);
    test_put(&S, "lost", "unsynced");
    test_store_reopen(&S, false);
    assert_true(holds(S.rd, "k", "second"));
    assert_false(holds(S.rd, "lost", "unsynced")); /* the log brings it back */
}

static void restore(struct test_store *s, enum reg_command_type type, struct slice bytes)
{
    struct buf cmd = BUF_INIT;
    reg_command_restore(&cmd, type, &(struct reg_restore){.id = 1, .bytes = bytes});
    assert_int_equal(test_store_apply(s, &cmd, 0).status, 0);
    buf_fini(&cmd);
}

/* So that whoever waits for an index of before it is answered (api/http/read/read.c). */
static void a_restore_that_was_not_seen_is_known_afterwards(void **state)
{
    (void)state;
    struct buf header = BUF_INIT;
    state_header_encode(&header,
                        &(struct state_header){.index = 3, .n_tables = 1, .tables = {"kv"}});
    test_put(&From, "k", "gone");
    restore(&From, REG_CMD_RESTORE_BEGIN, buf_slice(&header));
    restore(&From, REG_CMD_RESTORE_END, slice_of(NULL, 0));
    test_put(&From, "k2", "there");
    install(&From, &S);
    reg_read_begin(From.rd);
    uint64_t index = reg_restored_index(From.rd);
    reg_read_end(From.rd);
    assert_true(index > 3);
    reg_read_begin(S.rd);
    assert_int_equal(reg_restored_index(S.rd), index);
    reg_read_end(S.rd);
    buf_fini(&header);
}

static void in_store(char out[256], const char *name)
{
    (void)snprintf(out, 256, "%s/%s", S.dir, name);
}

/* Each row is what a crash between two steps of install.c leaves. */
static void an_install_that_was_cut_short_changes_nothing(void **state)
{
    (void)state;
    test_put(&S, "k", "old");
    test_store_reopen(&S, true);
    for (int step = 0; step < 3; step++) {
        test_put(&From, "k", "new");
        char *path = receive(&From, &S);
        char data[256];
        char lock[256];
        in_store(data, "data-2.mdb");
        in_store(lock, "data-2.mdb-lock");
        if (step > 0) {
            assert_int_equal(link(path, data), 0);
        }
        if (step > 1) {
            (void)close(open(lock, O_WRONLY | O_CREAT, 0600));
        }
        test_store_reopen(&S, false);
        assert_true(holds(S.rd, "k", "old"));
        assert_int_equal(access(path, F_OK), -1);
        assert_int_equal(access(data, F_OK), -1);
        assert_int_equal(access(lock, F_OK), -1);
        free(path);
    }
    install(&From, &S);
    assert_true(holds(S.rd, "k", "new"));
}

static void what_was_being_received_is_removed_by_the_next_start(void **state)
{
    (void)state;
    char *a = reg_incoming_path(S.reg);
    char *b = reg_incoming_path(S.reg);
    assert_string_not_equal(a, b);
    assert_int_equal(strncmp(a, S.dir, strlen(S.dir)), 0);
    int fd = open(a, O_WRONLY | O_CREAT, 0600);
    assert_true(fd >= 0);
    (void)close(fd);
    test_store_reopen(&S, true);
    assert_int_equal(access(a, F_OK), -1);
    free(a);
    free(b);
}

static void an_empty_store_has_no_state_to_copy(void **state)
{
    (void)state;
    struct reg_copy *copy;
    uint64_t index;
    struct errmsg e;
    assert_int_equal(reg_copy_begin(S.reg, &copy, &index, &e), E_NOTFOUND);
}

static void a_checkpoint_that_cannot_be_written_changes_nothing(void **state)
{
    (void)state;
    test_put(&S, "k", "old");
    test_put(&From, "k", "new");
    test_put(&From, "k2", "new");
    char *path = receive(&From, &S);
    char tmp[256];
    in_store(tmp, "checkpoint.tmp");
    assert_int_equal(mkdir(tmp, 0700), 0); /* what stands in the way cannot be written to */
    struct errmsg e;
    assert_int_not_equal(reg_install(S.reg, path, &e), 0);
    assert_true(holds(S.rd, "k", "old"));
    assert_int_equal(rmdir(tmp), 0);
    assert_int_equal(reg_install(S.reg, path, &e), 0);
    assert_true(holds(S.rd, "k", "new"));
    free(path);
}

/* ---- everybody at once ---- */

static atomic_bool Stop;

/* Both keys are written by one entry, so every view has them alike, and they never go back. */
static void *read_all_the_time(void *arg)
{
    struct reg_reader *rd = arg;
    long last = 0;
    long reads = 0;
    while (!atomic_load(&Stop) || reads == 0) {
        struct reg_kv a;
        struct reg_kv b;
        reg_reader_sync(rd);
        reg_read_begin(rd);
        bool has = reg_kv_find(rd, slice_str("a"), &a);
        if (has != reg_kv_find(rd, slice_str("b"), &b) || (has && !slice_eq(a.value, b.value))) {
            abort();
        }
        char text[16] = "0";
        if (has) {
            (void)snprintf(text, sizeof text, "%.*s", (int)a.value.len, a.value.p);
        }
        reg_read_end(rd);
        long now = strtol(text, NULL, 10);
        if (now < last) {
            abort();
        }
        last = now;
        reads++;
    }
    return NULL;
}

static int swallow(void *arg, struct slice bytes)
{
    *(uint64_t *)arg += bytes.len;
    return 0;
}

/* A checkpoint and an archive, again and again. */
static void *copy_all_the_time(void *arg)
{
    struct reg *r = arg;
    uint64_t copies = 0;
    while (!atomic_load(&Stop) || copies == 0) {
        uint64_t index;
        uint64_t term;
        uint64_t bytes = 0;
        const struct archive_sink sink = {.write = swallow, .arg = &bytes};
        const struct reg_snapshot_by by = {"id", "127.0.0.1:8300", 0};
        struct errmsg e = {{0}};
        if (reg_checkpoint(r, &index, &term, &e) != 0 ||
            reg_snapshot_write(r, &sink, &by, &index, &e) != 0 || bytes == 0) {
            (void)fprintf(stderr, "a copy failed: %s\n", e.text);
            abort();
        }
        copies++;
    }
    return NULL;
}

static void put_pair(struct test_store *s, int n)
{
    struct buf entry = BUF_INIT;
    char value[16];
    struct reg_result results[2];
    unsigned got;
    (void)snprintf(value, sizeof value, "%d", n);
    reg_batch_begin(&entry, 0);
    for (int i = 0; i < 2; i++) {
        reg_command_kv(&entry, &(struct reg_kv_op){.verb = REG_KV_SET,
                                                   .key = slice_str(i == 0 ? "a" : "b"),
                                                   .value = slice_str(value)});
    }
    reg_batch_end(&entry, 2);
    reg_apply(s->reg, ++s->raft_index, 1, buf_slice(&entry), results, 2, &got);
    reg_commit(s->reg);
    assert_int_equal(got, 2);
    buf_fini(&entry);
}

static void readers_and_copies_go_on_while_states_are_installed(void **state)
{
    (void)state;
    enum { READERS = 3, INSTALLS = 25 };
    pthread_t threads[READERS + 1];
    struct reg_reader *readers[READERS];
    put_pair(&From, 0); /* a copy needs something to hold */
    install(&From, &S);
    atomic_store(&Stop, false);
    for (int i = 0; i < READERS; i++) {
        assert_int_equal(reg_reader_open(S.reg, NULL, NULL, &readers[i]), 0);
        assert_int_equal(pthread_create(&threads[i], NULL, read_all_the_time, readers[i]), 0);
    }
    assert_int_equal(pthread_create(&threads[READERS], NULL, copy_all_the_time, S.reg), 0);
    for (int i = 0; i < INSTALLS; i++) {
        put_pair(&From, 2 * i + 1);
        install(&From, &S);
        put_pair(&From, 2 * i + 2);
        put_pair(&S, 2 * i + 2);
    }
    atomic_store(&Stop, true);
    for (int i = 0; i <= READERS; i++) {
        assert_int_equal(pthread_join(threads[i], NULL), 0);
    }
    for (int i = 0; i < READERS; i++) {
        reg_reader_close(readers[i]);
    }
    char last[16];
    (void)snprintf(last, sizeof last, "%d", 2 * INSTALLS);
    assert_true(holds(S.rd, "a", last));
    test_store_reopen(&S, true);
    assert_true(holds(S.rd, "b", last));
}

#define T(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        T(everything_is_replaced_and_announced),
        T(a_reader_inside_a_bracket_keeps_what_it_sees),
        T(a_copy_that_is_older_is_refused),
        T(damaged_copies_are_refused),
        T(a_restart_finds_what_was_installed),
        T(a_restore_that_was_not_seen_is_known_afterwards),
        T(an_install_that_was_cut_short_changes_nothing),
        T(what_was_being_received_is_removed_by_the_next_start),
        T(an_empty_store_has_no_state_to_copy),
        T(a_checkpoint_that_cannot_be_written_changes_nothing),
        T(readers_and_copies_go_on_while_states_are_installed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
