/* The file "checkpoint", little endian:
 *
 *     "RLCSTATE" | u32 crc of the rest | u32 version | u64 raft index | u64 raft term |
 *     u64 number, u64 inode, u64 birth of the data file | u32 tables | u32 page size |
 *     u64 transaction | u64 pages | root page
 *
 * registry/feature.h describes the version. */
#include "registry/disk/checkpoint.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/codec.h"
#include "base/hash.h"
#include "registry/feature.h"

enum { MAGIC = 8, HEAD = MAGIC + 4, FILE_MAX = 1024 };

static const char NAME[] = "checkpoint";
static const char magic[] = "RLCSTATE";

int data_path(char out[FILE_PATH_SIZE], const char *dir, uint64_t number, struct errmsg *e)
{
    char name[64];
    (void)snprintf(name, sizeof name, "data-%" PRIu64 ".mdb", number); /* a number fits */
    return file_join(out, dir, name, e);
}

/* ---- the file ---- */

int checkpoint_name_file(struct checkpoint *c, const char *dir, uint64_t number, struct errmsg *e)
{
    char path[FILE_PATH_SIZE];
    c->number = number;
    c->tables = TABLE_COUNT;
    int rc = data_path(path, dir, number, e);
    return rc == 0 ? file_identify(path, &c->id, e) : rc;
}

bool checkpoint_is_overwritten(const char *dir)
{
    char path[FILE_PATH_SIZE];
    return file_join(path, dir, NAME, NULL) == 0 && file_is_overwritten(path);
}

bool checkpoint_is_own(const char *dir, const struct checkpoint *c)
{
    char path[FILE_PATH_SIZE];
    struct file_id id;
    return data_path(path, dir, c->number, NULL) == 0 && file_identify(path, &id, NULL) == 0 &&
           id.inode == c->id.inode && id.born_ns == c->id.born_ns && id.born_ns != 0 &&
           !checkpoint_is_overwritten(dir);
}

FIELDS(checkpoint,
       U64(raft_index),
       U64(raft_term),
       U64(number),
       U64(id.inode),
       I64(id.born_ns),
       U32(tables),
       U32(root.page_size),
       U64(root.txn),
       U64(root.pages));

int checkpoint_store(const char *dir, const struct checkpoint *c, struct errmsg *e)
{
    struct buf body = BUF_INIT;
    struct buf all = BUF_INIT;
    buf_put_u32(&body, feature_file_version(c->required_version));
    checkpoint_pack(&body, c);
    buf_add(&body, c->root.head, sizeof c->root.head);
    buf_add(&all, magic, MAGIC);
    buf_put_u32(&all, buf_ok(&body) ? crc32c(0, body.p, body.len) : 0);
    buf_add_slice(&all, buf_slice(&body));
    int rc = buf_ok(&body) && buf_ok(&all) ? file_store(dir, NAME, buf_slice(&all), e)
                                           : err_set(e, E_NOMEM, "out of memory");
    buf_fini(&body);
    buf_fini(&all);
    return rc;
}

static int checkpoint_decode(struct slice in, struct checkpoint *c)
{
    struct rd r = rd_of(in);
    struct slice kind = rd_raw(&r, MAGIC);
    uint32_t crc = rd_u32(&r);
    if (!rd_ok(&r) || memcmp(kind.p, magic, MAGIC) != 0 ||
        crc != crc32c(0, in.p + HEAD, in.len - HEAD)) {
        return E_CORRUPT;
    }
    const uint32_t version = rd_u32(&r);
    c->required_version = (uint8_t)version;
    if (!feature_reads_file(version)) {
        return E_UNSUPPORTED;
    }
    checkpoint_unpack(&r, c);
    struct slice head = rd_raw(&r, sizeof c->root.head);
    if (!rd_done(&r) || c->number == 0 || c->root.page_size < sizeof c->root.head) {
        return E_CORRUPT;
    }
    memcpy(c->root.head, head.p, head.len);
    return 0;
}

int checkpoint_load(const char *dir, struct checkpoint *c, struct errmsg *e)
{
    char bytes[FILE_MAX];
    size_t n = 0;
    memset(c, 0, sizeof *c);
    int rc = file_load(dir, NAME, bytes, sizeof bytes, &n, e);
    if (rc != 0) {
        return rc;
    }
    rc = checkpoint_decode(slice_of(bytes, n), c);
    if (rc == E_UNSUPPORTED) {
        return err_set(e, rc,
                       "the state in \"%s\" was written by a newer version of Rollcall: it needs "
                       "feature version %u, and this program has %u. Install the newer release",
                       dir, c->required_version, FEATURE_VERSION);
    }
    return rc == 0 ? 0 : err_set(e, rc, "\"%s/%s\" is corrupt. " DATA_CURE, dir, NAME);
}

int checkpoint_inspect(const char *path,
                       struct state *s,
                       struct tables_root *root,
                       struct errmsg *e)
{
    struct tables *t;
    struct stat st;
    if (stat(path, &st) == 0 && st.st_size == 0) { /* to LMDB that is a file yet to be made */
        return err_set(e, E_CORRUPT, "\"%s\" is empty", path);
    }
    int rc = tables_open(&t, path, TABLES_MAP_FILE, 4, true, e);
    if (rc != 0) {
        return rc;
    }
    struct tx *tx = tx_read_new(t);
    rc = tx == NULL ? err_set(e, E_NOMEM, "out of memory") : 0;
    if (rc == 0) {
        struct slice v;
        tx_read_begin(tx);
        rc = tx_get(tx, T_META, state_key, &v) ? state_decode(v, s) : E_CORRUPT;
        rc = rc == 0 && root != NULL ? tables_root(tx, root) : rc;
        tx_read_end(tx);
        tx_read_free(tx);
        if (rc != 0) {
            err_set(e, rc, "\"%s\" contains no state", path);
        }
    }
    tables_unref(t);
    return rc;
}

int checkpoint_remove(const char *dir, struct errmsg *e)
{
    char path[FILE_PATH_SIZE];
    const int rc = file_join(path, dir, NAME, e);
    if (rc != 0) {
        return rc;
    }
    return unlink(path) == 0 ? file_sync_dir(dir, e) : file_fail(e, "remove", path);
}
