/* registry/: power cuts. Whatever the disk has kept, the state opens as of a checkpoint, and with
 * the log nothing is missing.
 *
 *     test_registry_cuts [SEED [CUTS]] */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>

#include <cmocka.h>

#include "base/hash.h"
#include "registry/batch.h"
#include "registry/disk/checkpoint.h"
#include "registry/disk/disk.h"
#include "registry/gc/budget.h"
#include "registry/machine/machine.h"
#include "registry/snapshot/snapshot.h"
#include "tests/support/store.h"
#include "tests/unit/registry/storage/cut_disk.h"

enum { ENTRIES_MAX = 4096, KEYS = 400, VALUE_MAX = 9000, CUTS = 150, CUTS_MAX = 100000 };

static uint64_t Seed = 20261223;
static unsigned Cuts = CUTS;

/* Which entries there are; the first ones go with each checkpoint. */
struct span {
    uint64_t first;
    uint64_t last;
};

/* The log: all entries of a life, from 1, and a hash of the state behind each. */
static struct {
    struct buf entry[ENTRIES_MAX];
    uint64_t hash[ENTRIES_MAX];
    struct span is;
} Log;

static struct rng Rng;
static char Dir[64]; /* with the stores of this test below it */
static struct reg *Reg;
static unsigned Made;              /* images */
static unsigned Seen;              /* of these, and removed */
static struct span Then[CUTS_MAX]; /* the log at each */

/* ---- the state and its log ---- */

static uint64_t hash_of(struct reg *r)
{
    uint64_t h = HASH64_INIT;
    struct tx *tx = reg_read_tx_new(r);
    assert_non_null(tx);
    tx_read_begin(tx);
    for (int t = 0; t < TABLE_COUNT; t++) {
        struct slice key;
        struct slice value;
        void *c = tx_cursor(tx, (enum table)t);
        for (bool more = tx_seek(c, slice_of(NULL, 0), &key, &value); more;
             more = tx_next(c, &key, &value)) {
            h = hash64(hash64(h, key), value);
        }
        tx_cursor_free(c);
    }
    tx_read_free(tx);
    return h;
}

static void apply(struct reg *r, uint64_t index)
{
    unsigned n;
    reg_apply(r, index, 1, buf_slice(&Log.entry[index]), NULL, 0, &n);
}

static void write_entry(void)
{
    static char value[VALUE_MAX];
    struct buf *entry = &Log.entry[++Log.is.last];
    unsigned n = 1 + (unsigned)rng_below(&Rng, 12);
    assert_true(Log.is.last < ENTRIES_MAX);
    reg_batch_begin(entry, 0);
    for (unsigned i = 0; i < n; i++) {
        char key[32];
        bool large = rng_below(&Rng, 30) == 0;
        (void)snprintf(key, sizeof key, "%u/key", (unsigned)rng_below(&Rng, KEYS));
        memset(value, 'a' + (int)rng_below(&Rng, 26), sizeof value);
        reg_command_kv(
            entry, &(struct reg_kv_op){
                       .verb = rng_below(&Rng, 4) == 0 ? REG_KV_DELETE : REG_KV_SET,
                       .key = slice_str(key),
                       .value = slice_of(value, (size_t)rng_below(&Rng, large ? VALUE_MAX : 300))});
    }
    reg_batch_end(entry, n);
    assert_true(buf_ok(entry));
    apply(Reg, Log.is.last);
    if (rng_below(&Rng, 3) != 0) {
        reg_commit(Reg);
        Log.hash[Log.is.last] = hash_of(Reg);
    }
}

static struct reg *open_at(const char *dir)
{
    struct reg *r;
    struct errmsg e = {""};
    const struct reg_options o = {.dir = dir, .map_size = (uint64_t)1 << 28, .readers_max = 8};
    int rc = reg_open(&r, &o, &e);
    if (rc != 0) {
        fail_msg("%s does not open: %s: %s", dir, err_name(rc), e.text);
    }
    return r;
}

/* Apply what @r lacks of @log, which must have it, and compare. Where the writer was in the middle
 * of a transaction its other entries are applied, too. */
static void catch_up(struct reg *r, const char *dir, struct span log)
{
    uint64_t index;
    uint64_t term;
    reg_applied(r, &index, &term);
    if (index + 1 < log.first || index > log.last) {
        fail_msg("%s holds entry %u, the log %u to %u", dir, (unsigned)index, (unsigned)log.first,
                 (unsigned)log.last);
    }
    while (Log.hash[log.last] == 0) {
        log.last++;
    }
    while (index < log.last) {
        apply(r, ++index);
    }
    reg_commit(r);
    if (hash_of(r) != Log.hash[log.last]) {
        fail_msg("%s: another state at entry %u", dir, (unsigned)log.last);
    }
}

/* ---- cuts ---- */

static void remove_all(const char *dir)
{
    char cmd[128];
    (void)snprintf(cmd, sizeof cmd, "rm -rf %s", dir);
    assert_int_equal(system(cmd), 0);
}

static void image_path(char out[96], unsigned n)
{
    (void)snprintf(out, 96, "%s/cut-%u", Dir, n);
}

static void commit_all(void)
{
    reg_commit(Reg);
    Log.hash[Log.is.last] = hash_of(Reg);
}

static bool Moving; /* the state moves to another file, and is written meanwhile */

/* A store inside of a call cannot be asked: so images made there are looked at later. */
static void maybe_cut(void)
{
    char path[96];
    if (Moving && rng_below(&Rng, 2) == 0) {
        write_entry();
        commit_all();
    }
    if (Made < Cuts && rng_below(&Rng, 8) == 0) {
        image_path(path, Made);
        Then[Made++] = Log.is;
        cuts_image(path, &Rng);
    }
}

/* An image is a copy, which the store looks through. Make it forget that for some. */
static void maybe_own(const char *dir)
{
    struct checkpoint c;
    if (rng_below(&Rng, 2) == 0 && checkpoint_load(dir, &c, NULL) == 0) {
        uint32_t tables = c.tables;
        assert_int_equal(checkpoint_name_file(&c, dir, c.number, NULL), 0);
        c.tables = tables;
        assert_int_equal(checkpoint_store(dir, &c, NULL), 0);
    }
}

/* What the stores in them do is not watched: it would make images without end of one moment. */
static void look_at_images(void)
{
    cuts_pause(true);
    for (; Seen < Made; Seen++) {
        char path[96];
        image_path(path, Seen);
        maybe_own(path);
        struct reg *r = open_at(path);
        catch_up(r, path, Then[Seen]);
        reg_close(r, false);
        remove_all(path);
    }
    cuts_pause(false);
}

static void checkpoint(void)
{
    uint64_t index;
    uint64_t term;
    struct errmsg e = {""};
    if (reg_checkpoint(Reg, &index, &term, &e) != 0) {
        fail_msg("no checkpoint: %s", e.text);
    }
    assert_int_equal(index, Log.is.last);
    Log.is.first = index + 1; /* the log goes */
}

/* The state that another server sends: here the same one. */
static void replace(void)
{
    uint64_t index;
    int n;
    struct errmsg e = {""};
    struct reg_copy *copy;
    static char block[65536];
    char *path = reg_incoming_path(Reg);
    assert_int_equal(reg_copy_begin(Reg, &copy, &index, &e), 0);
    int out = open(path, O_WRONLY | O_CREAT | O_TRUNC, 0600);
    while ((n = reg_copy_read(copy, block, sizeof block)) > 0) {
        assert_int_equal(write(out, block, (size_t)n), n);
    }
    assert_int_equal(n, 0);
    reg_copy_end(copy);
    (void)fsync(out);
    (void)close(out);
    if (reg_install(Reg, path, &e) != 0) {
        fail_msg("not installed: %s", e.text);
    }
    free(path);
}

static void move(void)
{
    struct errmsg e = {""};
    while (reg_tidy(Reg, 1000000)) {
    }
    Moving = true;
    int rc = compact(Reg, &e);
    Moving = false;
    if (rc != 0) {
        fail_msg("not compacted: %s", e.text);
    }
    commit_all();
}

static uint64_t Holes; /* bytes */

static void give_back(void)
{
    uint64_t given;
    int rc = give_holes(Reg, 1 + rng_below(&Rng, 3), &given);
    assert_true(rc == 0 || rc == E_BUSY); /* there may be no checkpoint yet */
    Holes += given;
}

enum ending { ORDERLY, KILLED, POWER_CUT };

/* Go on, with what a cut has left in that case, watching all that happens from the opening on.
 * After a kill nothing is lost, and nothing got to the disk either. */
static void restart(const char *dir, enum ending how)
{
    char image[96];
    reg_close(Reg, how == ORDERLY);
    look_at_images();
    if (how == POWER_CUT) {
        (void)snprintf(image, sizeof image, "%s/next", Dir);
        cuts_image(image, &Rng);
        cuts_end();
        remove_all(dir);
        assert_int_equal(rename(image, dir), 0);
        cuts_watch(dir, maybe_cut);
    }
    Reg = open_at(dir);
    catch_up(Reg, dir, Log.is);
}

static void live(unsigned turns)
{
    char dir[96];
    memset(&Log, 0, sizeof Log);
    Log.is.first = 1;
    (void)snprintf(dir, sizeof dir, "%s/store", Dir);
    assert_int_equal(mkdir(dir, 0700), 0);
    cuts_watch(dir, maybe_cut);
    Reg = open_at(dir);
    Log.hash[0] = hash_of(Reg);
    for (unsigned i = 0; i < turns && Made < Cuts; i++) {
        for (uint64_t n = 1 + rng_below(&Rng, 20); n > 0; n--) {
            write_entry();
            if (rng_below(&Rng, 4) == 0) {
                assert_int_equal(reg_reclaim(Reg, NULL), 0);
            }
            if (rng_below(&Rng, 10) == 0) {
                commit_all();
                cuts_note();
                maybe_cut();
                give_back();
            }
        }
        commit_all();
        uint64_t what = rng_below(&Rng, 13);
        if (what < 7) {
            checkpoint();
        } else if (what == 7) {
            replace();
        } else if (what == 8) {
            move();
        } else if (what < 12) {
            restart(dir, (enum ending)(what - 9));
        }
        look_at_images();
    }
    reg_close(Reg, true);
    look_at_images();
    cuts_end();
    remove_all(dir);
    for (uint64_t i = 1; i <= Log.is.last; i++) {
        buf_fini(&Log.entry[i]);
    }
}

static void nothing_is_missing_after_a_power_cut(void **state)
{
    (void)state;
    rng_seed(&Rng, Seed);
    while (Made < Cuts) {
        live(100);
    }
    assert_true(Holes > 0);
}

/* ---- copies ---- */

/* Some pages of the copy's data file are lost, or rubbish. */
static void damage(const char *path)
{
    char page[PAGE];
    struct stat st;
    int fd = open(path, O_RDWR);
    assert_true(fd >= 0 && fstat(fd, &st) == 0);
    for (uint64_t n = 1 + rng_below(&Rng, 5); n > 0; n--) {
        uint64_t at = 2 + rng_below(&Rng, (uint64_t)st.st_size / PAGE - 2);
        bool lost = rng_below(&Rng, 2) == 0;
        for (size_t i = 0; i < sizeof page; i++) {
            page[i] = (char)(lost ? 0 : rng_below(&Rng, 256));
        }
        assert_int_equal(pwrite(fd, page, sizeof page, (off_t)(at * PAGE)), PAGE);
    }
    (void)close(fd);
}

static void a_copy_with_damaged_pages_is_whole_or_refused(void **state)
{
    (void)state;
    enum { COPIES = 40, ROWS = 300 };
    unsigned refused = 0;
    struct test_store s = {.raft_index = 0};
    char cmd[256];
    char copy[96];
    char data[128];
    rng_seed(&Rng, Seed);
    test_store_open(&s);
    for (int i = 0; i < ROWS; i++) {
        char key[16];
        (void)snprintf(key, sizeof key, "%d", i);
        (void)test_put(&s, key, "a value that takes its room in the pages of the file");
    }
    test_store_reopen(&s, true);
    uint64_t hash = hash_of(s.reg);
    (void)snprintf(copy, sizeof copy, "%s/copy", Dir);
    (void)snprintf(data, sizeof data, "%s/data-1.mdb", copy);
    (void)snprintf(cmd, sizeof cmd, "cp -r %s %s", s.dir, copy);
    for (int i = 0; i < COPIES; i++) {
        const struct reg_options o = {.dir = copy, .map_size = (uint64_t)1 << 28};
        struct errmsg e = {""};
        struct reg *r = NULL;
        assert_int_equal(system(cmd), 0);
        damage(data);
        if (reg_open(&r, &o, &e) == 0) { /* they were free */
            assert_int_equal(hash_of(r), hash);
            reg_close(r, false);
        } else {
            assert_non_null(strstr(e.text, "copy it again"));
            refused++;
        }
        remove_all(copy);
    }
    assert_true(refused > 0 && refused < COPIES);
    test_store_close(&s);
}

static int setup(void **state)
{
    (void)state;
    const char *tmp = getenv("TMPDIR");
    (void)snprintf(Dir, sizeof Dir, "%s/rollcall-cuts-XXXXXX",
                   tmp != NULL && strlen(tmp) < 30 ? tmp : "/tmp");
    return mkdtemp(Dir) == NULL;
}

static int teardown(void **state)
{
    (void)state;
    remove_all(Dir);
    return 0;
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_copy_with_damaged_pages_is_whole_or_refused, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(nothing_is_missing_after_a_power_cut, setup, teardown),
    };
    Seed = argc > 1 ? strtoull(argv[1], NULL, 10) : Seed;
    Cuts = argc > 2 ? (unsigned)strtoul(argv[2], NULL, 10) : Cuts;
    Cuts = Cuts < CUTS_MAX ? Cuts : CUTS_MAX;
    print_message("seed %llu, %u cuts\n", (unsigned long long)Seed, Cuts);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
