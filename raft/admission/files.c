/* `lineage` has the encoded lineage and its CRC-32C. `diverged` has one line of text. `original`
 * has its own inode number and birth time, which no copy of it has. */
#include "raft/admission/files.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/log/log.h"
#include "raft/log/file.h"
#include "registry/storage/files.h"

static const char LINEAGE_NAME[] = "lineage";
static const char DIVERGED_NAME[] = "diverged";
static const char ORIGINAL_NAME[] = "original";

void lineage_file_load(const char *dir, struct lineage *lineage)
{
    struct errmsg e = {"the file is damaged"};
    char *bytes = NULL;
    size_t size = 0;
    const int rc =
        file_slurp(&file_ops_posix, dir, LINEAGE_NAME, 2 * sizeof *lineage, &bytes, &size, &e);
    struct rd in = rd_of(slice_of(bytes, size));
    const bool is_valid = rc == 0 && lineage_decode(&in, lineage) &&
                          rd_u32(&in) == crc32c(0, bytes, size - sizeof(uint32_t)) && rd_done(&in);
    free(bytes);
    if (!is_valid) {
        lineage_end_at(lineage, 0, 0);
    }
    if (!is_valid && rc != E_NOTFOUND) {
        log_warn("raft",
                 "Cannot read the earlier terms of the log, so they are not compared with other "
                 "servers: path=%s/%s error=\"%s\"",
                 dir, LINEAGE_NAME, e.text);
    }
}

/* Writes @content, and frees it. */
static bool files_store(const char *dir, const char *name, struct buf *content)
{
    struct errmsg e = {"out of memory"};
    const bool is_stored = buf_ok(content) && file_replace(&file_ops_posix, dir, name, content->p,
                                                           content->len, &e) == 0;
    buf_fini(content);
    if (!is_stored) {
        log_warn("raft", "Cannot write a file: path=%s/%s error=\"%s\"", dir, name, e.text);
    }
    return is_stored;
}

bool lineage_file_store(const char *dir, const struct lineage *lineage)
{
    struct buf content = BUF_INIT;
    lineage_encode(&content, lineage);
    buf_put_u32(&content, buf_ok(&content) ? crc32c(0, content.p, content.len) : 0);
    return files_store(dir, LINEAGE_NAME, &content);
}

void diverged_file_store(const char *dir, const char *cause)
{
    struct buf content = BUF_INIT;
    buf_printf(&content, "%s\n", cause);
    (void)files_store(dir, DIVERGED_NAME, &content); /* the next start compares again */
}

static const char *files_path(const char *dir, const char *name, char path[PATH_MAX])
{
    return snprintf(path, PATH_MAX, "%s/%s", dir, name) < PATH_MAX ? path : "";
}

int diverged_file_check(const char *dir, struct errmsg *e)
{
    char path[PATH_MAX];
    if (access(files_path(dir, DIVERGED_NAME, path), F_OK) != 0) {
        return 0;
    }
    return err_set(
        e, E_CORRUPT,
        "this server's data has diverged from the cluster, and may be the newer data. To rejoin, "
        "back up the data directory, empty it and start again. To keep this data instead, stop, "
        "back up and empty the other servers, and run `rollcall operator recover`. The cause is in "
        "%s",
        path);
}

void diverged_file_remove(const char *dir)
{
    char path[PATH_MAX];
    (void)unlink(files_path(dir, DIVERGED_NAME, path)); /* if it remains, the next start names it */
}

bool original_file_shows_copy(const char *dir)
{
    char path[PATH_MAX];
    struct file_id actual;
    struct file_id stored;
    size_t size = 0;
    if (file_identify(files_path(dir, ORIGINAL_NAME, path), &actual, NULL) != 0) {
        return false;
    }
    return file_load(dir, ORIGINAL_NAME, (char *)&stored, sizeof stored, &size, NULL) != 0 ||
           size != sizeof stored || file_id_differs(stored, actual);
}

/* The rename is not synced. After a crash, the earlier file can only make the server wait again. */
void original_file_store(const char *dir, bool is_copy)
{
    char path[PATH_MAX];
    char temporary[PATH_MAX];
    struct file_id id = {0};
    const int fd = open(files_path(dir, "original.tmp", temporary),
                        O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    const bool is_stored = fd >= 0 && (is_copy || file_identify(temporary, &id, NULL) == 0) &&
                           write(fd, &id, sizeof id) == (ssize_t)sizeof id && fsync(fd) == 0 &&
                           rename(temporary, files_path(dir, ORIGINAL_NAME, path)) == 0;
    if (!is_stored) {
        log_warn("raft", "Cannot write a file: path=%s/%s error=\"%s\"", dir, ORIGINAL_NAME,
                 strerror(errno));
    }
    if (fd >= 0) {
        (void)close(fd); /* fsync() has reported any error */
    }
}
