/* The self-test runs the store's own functions on a scratch file. Each step covers one LMDB
 * internal, and code that relies on a further internal needs a step here:
 *
 *     key size            keys of 511 bytes fit (keys.c)
 *     page format         tables_audit_lmdb.c
 *     reader list         the text of mdb_reader_list() (tables_holes_lmdb.c)
 *     free list           table 0 and its records (tables_disk_lmdb.c)
 *     hole punching       the content of free pages is never needed (tables_holes_lmdb.c)
 *     table records       their page counts, and swapping them (tables_aside_lmdb.c)
 *     meta pages          saving one and writing it back restores that transaction, as long as a
 *                         reader has kept its pages from reuse (tables_disk_lmdb.c) */
#include "registry/storage/selftest.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/log/log.h"
#include "base/process/isolate.h"
#include "registry/storage/files.h"
#include "registry/storage/tables_lmdb.h"

/* Releases of 0.9 only fix bugs. LMDB's development branches call themselves 0.9.70 and higher, and
 * have other formats. deploy/check-libraries and deploy/debian/control have the same limits. */
enum { PATCH_MIN = 24, PATCH_MAX = 69 };
enum { SCRATCH_MAP = 16 << 20, SCRATCH_SPACE = 4 << 20, SCRATCH_READERS = 8 };
enum { KEY_SIZE = 511, ROWS = 24, VALUE_SHORT = 900, VALUE_LONG = 40000, ASIDE = 1 };

struct scratch {
    char path[FILE_PATH_SIZE];
    char lock_path[FILE_PATH_SIZE];
    struct tables *tables;
    struct tx *pinned; /* a reader at @root, as for a checkpoint */
    struct tables_root root;
};

/* The rows need branch, leaf and overflow pages. Their values consist of @fill. */
static void scratch_row(unsigned i, char fill, struct slice *key, struct slice *value)
{
    static char key_bytes[KEY_SIZE];
    static char value_bytes[VALUE_LONG];
    key_bytes[0] = (char)i;
    *key = slice_of(key_bytes, sizeof key_bytes);
    *value = slice_of(value_bytes, i == 0 ? VALUE_LONG : VALUE_SHORT);
    memset(value_bytes, fill, value->len);
}

static void scratch_write(struct scratch *s, char fill, bool aside)
{
    struct tx *tx = tx_write_begin(s->tables);
    if (aside) {
        tx_aside_open(tx, T_KV, ASIDE);
        tx_aside(tx, true);
    }
    for (unsigned i = 0; i < ROWS; i++) {
        struct slice key;
        struct slice value;
        scratch_row(i, fill, &key, &value);
        tx_put(tx, T_KV, key, value);
    }
    tx_write_commit(tx);
}

static bool scratch_rows_are(struct tx *tx, char fill)
{
    for (unsigned i = 0; i < ROWS; i++) {
        struct slice key;
        struct slice expected;
        struct slice found;
        scratch_row(i, fill, &key, &expected);
        if (!tx_get(tx, T_KV, key, &found) || !slice_eq(found, expected)) {
            return false;
        }
    }
    return true;
}

/* Returns a reader at the newest transaction. */
static struct tx *scratch_read(struct scratch *s)
{
    struct tx *tx = tx_read_new(s->tables);
    tables_must(tx != NULL ? 0 : MDB_READERS_FULL, "read (self-test)");
    tx_read_begin(tx);
    return tx;
}

static bool scratch_is_intact(struct scratch *s, char fill)
{
    struct tx *tx = scratch_read(s);
    const bool intact = scratch_rows_are(tx, fill) && tables_audit(s->tables) == 0;
    tx_read_free(tx);
    return intact;
}

static bool step_key_size(struct scratch *s)
{
    return mdb_env_get_maxkeysize(s->tables->env) >= KEY_SIZE;
}

static bool step_page_format(struct scratch *s)
{
    scratch_write(s, 'a', false);
    scratch_write(s, 'b', false);
    scratch_write(s, 'c', false);
    return scratch_is_intact(s, 'c');
}

/* The list has a reader at the checkpoint, a newer one and an idle one. */
static bool step_reader_list(struct scratch *s)
{
    s->pinned = scratch_read(s);
    if (tables_root(s->pinned, &s->root) != 0) {
        return false;
    }
    scratch_write(s, 'd', false);
    struct tx *newer = scratch_read(s);
    struct tx *idle = scratch_read(s);
    tx_read_end(idle);
    uint64_t oldest = 0;
    const bool known = tables_oldest_reader(s->tables, &oldest);
    tx_read_free(idle);
    tx_read_free(newer);
    return known && oldest == s->root.txn;
}

static void on_scratch_page(void *count, uint64_t page)
{
    (void)page;
    ++*(uint64_t *)count;
}

/* Returns the size in bytes of one of LMDB's own tables. */
static uint64_t scratch_tree_size(struct tx *tx, MDB_dbi dbi)
{
    MDB_stat st;
    tables_must(mdb_stat(tx->txn, dbi, &st), "read (self-test)");
    return (st.ms_branch_pages + st.ms_leaf_pages + st.ms_overflow_pages) * st.ms_psize;
}

/* Free pages and pages in use add up to the file. The last transaction, which replaced every row,
 * lists the old rows' pages under its own number. */
static bool step_free_list(struct scratch *s)
{
    uint64_t all = 0;
    uint64_t newest = 0;
    struct tx *tx = scratch_read(s);
    tx_freed(tx, 0, tx_number(tx), on_scratch_page, &all);
    tx_freed(tx, tx_number(tx), tx_number(tx), on_scratch_page, &newest);
    const uint64_t used = tx_size(tx) + scratch_tree_size(tx, 0) + scratch_tree_size(tx, 1);
    tx_read_free(tx);
    return (2 + all) * s->root.page_size + used == tables_extent(s->tables) &&
           newest * s->root.page_size >= VALUE_LONG + (ROWS - 1) * VALUE_SHORT;
}

/* The server also works on a file system that cannot punch holes, so an error is no failure. */
static bool step_hole_punching(struct scratch *s)
{
    uint64_t next = 0;
    uint64_t given = 0;
    (void)tables_give_back(s->tables, s->root.txn, 1, UINT64_MAX, &next, &given);
    scratch_write(s, 'e', false);
    return scratch_rows_are(s->pinned, 'c') && scratch_is_intact(s, 'e');
}

static bool step_table_records(struct scratch *s)
{
    scratch_write(s, 'f', true);
    struct tx *tx = scratch_read(s);
    const bool sized = tx_aside_size(tx) == scratch_tree_size(tx, s->tables->aside[T_KV]);
    tx_read_free(tx);
    tx = tx_write_begin(s->tables);
    tx_aside_swap(tx, T_KV);
    tx_write_commit(tx);
    return sized && scratch_is_intact(s, 'f');
}

static void scratch_close(struct scratch *s)
{
    tx_read_free(s->pinned);
    tables_unref(s->tables);
    s->pinned = NULL;
    s->tables = NULL;
}

static bool step_meta_pages(struct scratch *s)
{
    scratch_close(s);
    const int fd = open(s->path, O_RDWR | O_CLOEXEC);
    if (fd < 0) {
        return false;
    }
    const int sys = tables_go_back(fd, &s->root);
    if (close(fd) != 0 || sys != 0 ||
        tables_open(&s->tables, s->path, TABLES_MAP_FILE, SCRATCH_READERS, true, NULL) != 0) {
        return false;
    }
    return tables_extent(s->tables) == s->root.pages * s->root.page_size &&
           scratch_is_intact(s, 'c');
}

static int selftest_steps(void *arg, struct errmsg *e)
{
    static const struct {
        const char *name;
        bool (*passes)(struct scratch *s);
    } steps[] = {
        {"key size", step_key_size},           {"page format", step_page_format},
        {"reader list", step_reader_list},     {"free list", step_free_list},
        {"hole punching", step_hole_punching}, {"table records", step_table_records},
        {"meta pages", step_meta_pages},
    };
    struct scratch *s = arg;
    int rc = tables_open(&s->tables, s->path, SCRATCH_MAP, SCRATCH_READERS, false, e);
    for (size_t i = 0; rc == 0 && i < sizeof steps / sizeof steps[0]; i++) {
        if (!steps[i].passes(s)) {
            rc = err_set(e, E_CORRUPT, "step \"%s\"", steps[i].name);
        }
    }
    scratch_close(s);
    return rc;
}

/* A file that cannot be removed makes the self-test fail, or is removed at the next start. */
static void scratch_remove(const struct scratch *s)
{
    (void)unlink(s->path);
    (void)unlink(s->lock_path);
}

/* Quotas do not show in statvfs(), so this also tries to allocate the space. */
static bool scratch_fits(const char *dir, const struct scratch *s)
{
    struct statvfs disk;
    if (statvfs(dir, &disk) == 0 && disk.f_blocks > 0 &&
        (uint64_t)disk.f_bavail * disk.f_frsize < SCRATCH_SPACE) {
        return false;
    }
    const int fd = open(s->path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    const bool full =
        (fd < 0 || fallocate(fd, 0, 0, SCRATCH_SPACE) != 0) && err_from_errno(errno) == E_NOSPACE;
    if (fd >= 0) {
        (void)close(fd); /* It has no content. */
    }
    scratch_remove(s);
    return !full;
}

int selftest_lmdb(const char *dir, struct errmsg *e)
{
    int major = 0;
    int minor = 0;
    int patch = 0;
    (void)mdb_version(&major, &minor, &patch); /* It returns the same version as text. */
    if (major != 0 || minor != 9 || patch < PATCH_MIN || patch > PATCH_MAX) {
        return err_set(e, E_UNSUPPORTED,
                       "LMDB %d.%d.%d is not supported: install a version from 0.9.%d to 0.9.%d",
                       major, minor, patch, PATCH_MIN, PATCH_MAX);
    }
    struct scratch s = {.tables = NULL};
    if (file_join(s.path, dir, "selftest.mdb", e) != 0 ||
        file_join(s.lock_path, dir, "selftest.mdb-lock", e) != 0) {
        return E_TOOBIG;
    }
    scratch_remove(&s);
    if (!scratch_fits(dir, &s)) {
        log_warn("registry", "Skipping the LMDB self-test because the disk is full: path=%s", dir);
        return 0;
    }
    const struct isolated task = {.run = selftest_steps,
                                  .arg = &s,
                                  .area = "registry",
                                  .waiting = "Still running the LMDB self-test"};
    struct errmsg why = {""};
    const int rc = isolate_run(&task, &why);
    scratch_remove(&s);
    if (rc == E_CORRUPT) {
        return err_set(e, E_UNSUPPORTED,
                       "LMDB %d.%d.%d failed the self-test in \"%s\" (%s): use the distribution's "
                       "LMDB package, and check the disk and the file system",
                       major, minor, patch, dir, why.text);
    }
    return rc == 0 ? 0 : err_set(e, rc, "cannot run the LMDB self-test: %s", why.text);
}
