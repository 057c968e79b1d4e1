/* File operations whose result survives a power failure.
 *
 * A new name is durable only after its directory is synced, so code that creates, renames or
 * replaces a file or directory that must persist uses these functions. They keep no state and may
 * be called from any thread. Except for durable_replace(), they return 0, or -1 and set errno. */
#ifndef BASE_DURABLE_H_
#define BASE_DURABLE_H_

#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>
#include <sys/uio.h>

#include "base/err.h"
#include "base/slice.h"

/* The system calls of durable_replace(). The Raft log supplies its own to inject faults. */
struct durable_calls {
    int (*open)(const char *path, int flags, mode_t mode);
    ssize_t (*pwritev)(int fd, const struct iovec *iov, int n, off_t at);
    int (*sync)(int fd);
    int (*close)(int fd);
    int (*rename)(const char *from, const char *to);
    int (*unlink)(const char *path);
    int (*sync_dir)(const char *path);
};

struct durable_file {
    const char *path;
    const char *suffix;                /* of the temporary file; NULL: ".tmp" */
    const struct stat *access;         /* mode and owner to copy; may be NULL */
    mode_t mode;                       /* of a file without @access, before the umask; 0: 0600 */
    bool must_stay_readable;           /* fail if users of @access could lose read access */
    const struct durable_calls *calls; /* NULL: the real system calls */
    bool renamed;                      /* result: the path names the new content */
};

/* Creates or replaces @file with @content: writes and syncs a temporary file, renames it, and syncs
 * the directory. After a crash the file has either its old or its new content.
 *
 * After an error the file is unchanged, unless file->renamed is set. In that case the directory
 * sync failed, and a crash may bring the old content back. */
int durable_replace(struct durable_file *file, struct slice content, struct errmsg *e);

/* The two steps of durable_replace(), for a caller that validates or streams the new content.
 *
 * durable_prepare() writes and syncs the temporary file, and removes it after an error.
 * durable_commit() renames the synced temporary file, sets file->renamed, and syncs the directory.
 * If the rename fails, it removes the temporary file. */
int durable_prepare(const struct durable_file *file, struct slice content);
int durable_commit(struct durable_file *file);

/* Syncs the directory @path. Succeeds on a file system that has no directory sync. */
int durable_sync_dir(const char *path);

/* Syncs the directory that contains @path. */
int durable_sync_parent(const char *path);

/* Syncs the file @path, which is open as @fd, and its directory. Does nothing for a pipe, a
 * terminal or a device. */
int durable_sync_file(int fd, const char *path);

/* Verifies that @path still names the file or directory that is open as @fd. Writes and syncs of a
 * deleted, moved or unmounted file succeed, but the next start would not find them. Sets errno to
 * ESTALE if @path names another file. */
int durable_verify_path(int fd, const char *path);

/* Creates the directory @path and syncs its parent. Succeeds if @path already exists. */
int durable_mkdir(const char *path, mode_t mode);

/* Calls sync_file_range(), and succeeds where that call is unsupported or forbidden. A failure
 * means that data was lost: the kernel reports a write error once, so a later fsync() succeeds. */
int durable_writeback(int fd, uint64_t at, uint64_t size, unsigned flags);

#endif
