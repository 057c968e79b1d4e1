/* Verification of a data file that is not the one its checkpoint names, or whose identity the file
 * system cannot tell. If it was copied while a server wrote to it, any page may be stale. All rows
 * are compared with their checksums, and the page audit checks the free list, which has none.
 * The file is verified in place, so this needs no disk space.
 *
 * A damaged page can crash LMDB, so the work is done in a child process. */
#include "base/log/log.h"
#include "base/process/isolate.h"
#include "registry/disk/checkpoint.h"
#include "registry/storage/sums.h"

static int verify_sums(struct tables *t, struct errmsg *e)
{
    struct sums stored;
    struct sums found;
    struct tx *tx = tx_read_new(t);
    if (tx == NULL) {
        return err_set(e, E_NOMEM, "%s", err_text(E_NOMEM));
    }
    tx_read_begin(tx);
    bool whole = tx_sums(tx, &stored);
    if (whole) {
        tx_sum_rows(tx, &found);
        whole = sums_equal(&stored, &found);
    }
    tx_read_free(tx);
    return whole ? 0 : err_set(e, E_CORRUPT, "the rows do not match their checksums");
}

static int verify_file(void *path, struct errmsg *e)
{
    struct tables *t;
    int rc = tables_open(&t, path, TABLES_MAP_FILE, 4, true, e);
    if (rc != 0) {
        return rc;
    }
    rc = tables_check_pages(t, e); /* First: it finds most damage without the risk of a crash. */
    if (rc == 0) {
        rc = verify_sums(t, e);
    }
    tables_unref(t);
    return rc;
}

/* Stores the identity of the verified file, so that the next start recognizes it. */
static int verify_adopt(const char *dir, const char *path, struct checkpoint *c, struct errmsg *e)
{
    struct checkpoint next = *c;
    int rc = file_sync(path, e);
    if (rc != 0 || (rc = file_identify(path, &next.id, e)) != 0) {
        return rc;
    }
    if (next.id.inode == c->id.inode && next.id.born_ns == c->id.born_ns &&
        !checkpoint_is_overwritten(dir)) {
        return 0;
    }
    rc = checkpoint_store(dir, &next, e);
    if (rc == 0) {
        *c = next;
    }
    return rc;
}

int checkpoint_verify(const char *dir, struct checkpoint *c, struct errmsg *e)
{
    char path[FILE_PATH_SIZE];
    struct file_id id;
    int rc = data_path(path, dir, c->number, e);
    if (rc != 0 || (rc = file_identify(path, &id, e)) != 0) {
        return rc;
    }
    if (id.born_ns == 0) {
        log_info("registry",
                 "Verifying the state because this file system cannot distinguish a file from its "
                 "copy: path=%s",
                 path);
    } else {
        log_info("registry", "Verifying the state because the file was copied: path=%s", path);
    }
    const struct isolated task = {.run = verify_file,
                                  .arg = path,
                                  .area = "registry",
                                  .waiting = "Still verifying the state"};
    struct errmsg why = {""};
    rc = isolate_run(&task, &why);
    if (rc == E_NOMEM || rc == E_DENIED) { /* LMDB reports damage with many different codes. */
        return err_set(e, rc, "cannot verify the state in \"%s\": %s", dir, why.text);
    }
    if (rc != 0) {
        log_error("registry", "The state failed verification: error=\"%s\"", why.text);
        return err_set(e, E_CORRUPT,
                       "the state in \"%s\" is inconsistent because it was copied while an agent "
                       "was writing to it. Stop the agent and copy it again, or restore a snapshot",
                       dir);
    }
    return verify_adopt(dir, path, c, e);
}
