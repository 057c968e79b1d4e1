/* The exchange takes four renames. The log leaves first and arrives last, because every release
 * refuses a state without its log. An earlier release thus cannot continue on the original after
 * the commit, which would make the copy outdated. */
#include "registry/convert/directory.h"

#include <errno.h>
#include <fcntl.h>
#include <fts.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <uv.h>

int conversion_directory_init(struct conversion_directory *dir, const char *data, struct errmsg *e)
{
    dir->data = data;
    int rc = file_join(dir->original, data, CONVERSION_FOLDER, e);
    rc = rc == 0 ? file_join(dir->raft, dir->original, "new-raft", e) : rc;
    return rc == 0 ? file_join(dir->state, dir->original, "new-state", e) : rc;
}

/* Copies one file or creates one directory. Returns 0, or -1 and sets errno. */
static int directory_copy_entry(const FTSENT *entry, const char *to)
{
    uv_fs_t request;
    int rc = 0;
    if (entry->fts_info == FTS_D) {
        rc = mkdir(to, 0700) == 0 ? 0 : -errno;
    } else if (entry->fts_info == FTS_F) {
        rc = uv_fs_copyfile(NULL, &request, entry->fts_path, to, UV_FS_COPYFILE_FICLONE, NULL);
        uv_fs_req_cleanup(&request);
    } else if (entry->fts_info != FTS_DP) {
        rc = entry->fts_errno != 0 ? -entry->fts_errno : -EINVAL;
    }
    errno = -rc;
    return rc == 0 ? 0 : -1;
}

/* A link or a mount point would leave the original where no purge and no recovery finds it. */
static int directory_check_movable(const char *data, const char *path, struct errmsg *e)
{
    struct stat parent;
    struct stat child;
    if (stat(data, &parent) != 0 || lstat(path, &child) != 0) {
        return file_fail(e, "read", path);
    }
    return S_ISDIR(child.st_mode) && child.st_dev == parent.st_dev
               ? 0
               : err_set(e, E_INVAL,
                         "\"%s\" is a link or a mount point. Make it a plain directory for the "
                         "conversion, and move it back afterwards",
                         path);
}

static int directory_copy_tree(const char *data, const char *name, const char *to, struct errmsg *e)
{
    char from[FILE_PATH_SIZE];
    int rc = file_join(from, data, name, e);
    rc = rc == 0 ? directory_check_movable(data, from, e) : rc;
    FTS *tree = rc == 0 ? fts_open((char *[]){from, NULL}, FTS_LOGICAL, NULL) : NULL;
    if (tree == NULL) {
        return rc != 0 ? rc : file_fail(e, "list", from);
    }
    for (const FTSENT *entry; rc == 0 && (entry = fts_read(tree)) != NULL;) {
        char target[FILE_PATH_SIZE];
        if (entry->fts_level == FTS_ROOTLEVEL) {
            (void)snprintf(target, sizeof target, "%s", to); /* both have the same size */
        } else {
            rc = file_join(target, to, entry->fts_path + strlen(from) + 1, e);
        }
        if (rc == 0 && directory_copy_entry(entry, target) != 0) {
            rc = file_fail(e, "copy", entry->fts_path);
        }
    }
    (void)fts_close(tree); /* only read */
    return rc;
}

int conversion_directory_copy(const struct conversion_directory *dir, struct errmsg *e)
{
    if (mkdir(dir->original, 0700) != 0) {
        return errno != EEXIST
                   ? file_fail(e, "create", dir->original)
                   : err_set(e, E_EXISTS,
                             "\"%s\" has the files from before an earlier conversion. Move it out "
                             "of the data directory, or delete it",
                             dir->original);
    }
    const int rc = directory_copy_tree(dir->data, "raft", dir->raft, e);
    return rc == 0 ? directory_copy_tree(dir->data, "state", dir->state, e) : rc;
}

/* Root may convert the directory of a server that runs as another user. */
static int directory_set_owner(const struct conversion_directory *dir, struct errmsg *e)
{
    char root[FILE_PATH_SIZE];
    struct stat owner;
    if (geteuid() != 0) {
        return 0;
    }
    memcpy(root, dir->original, sizeof root);
    FTS *tree = stat(dir->data, &owner) == 0
                    ? fts_open((char *[]){root, NULL}, FTS_PHYSICAL | FTS_NOCHDIR, NULL)
                    : NULL;
    if (tree == NULL) {
        return file_fail(e, "list", root);
    }
    int rc = 0;
    for (const FTSENT *entry; rc == 0 && (entry = fts_read(tree)) != NULL;) {
        if (entry->fts_statp->st_uid != owner.st_uid &&
            lchown(entry->fts_path, owner.st_uid, owner.st_gid) != 0) {
            rc = file_fail(e, "change the owner of", entry->fts_path);
        }
    }
    (void)fts_close(tree); /* only read */
    return rc;
}

static int directory_rename(const struct conversion_directory *dir,
                            const char *from,
                            const char *to,
                            struct errmsg *e)
{
    if (rename(from, to) != 0) {
        return err_set(e, err_from_errno(errno), "cannot rename \"%s\" to \"%s\": %s", from, to,
                       strerror(errno));
    }
    const int rc = file_sync_dir(dir->original, e);
    return rc == 0 ? file_sync_dir(dir->data, e) : rc;
}

static bool directory_has_original(const struct conversion_directory *dir, const char *name)
{
    char path[FILE_PATH_SIZE];
    return file_join(path, dir->original, name, NULL) == 0 && file_exists(path);
}

/* Moves the original @name aside, unless that is done. */
static int directory_move_out(const struct conversion_directory *dir,
                              const char *name,
                              struct errmsg *e)
{
    char from[FILE_PATH_SIZE];
    char to[FILE_PATH_SIZE];
    int rc = file_join(from, dir->data, name, e);
    rc = rc == 0 ? file_join(to, dir->original, name, e) : rc;
    return rc != 0 || file_exists(to) ? rc : directory_rename(dir, from, to, e);
}

/* Gives @copy the name @name, unless that is done. It replaces the empty directory of a start. */
static int directory_move_in(const struct conversion_directory *dir,
                             const char *copy,
                             const char *name,
                             struct errmsg *e)
{
    char to[FILE_PATH_SIZE];
    const int rc = file_join(to, dir->data, name, e);
    return rc != 0 || !file_exists(copy) ? rc : directory_rename(dir, copy, to, e);
}

static int directory_exchange(const struct conversion_directory *dir, struct errmsg *e)
{
    int rc = directory_move_out(dir, "raft", e);
    rc = rc == 0 ? directory_move_out(dir, "state", e) : rc;
    rc = rc == 0 ? directory_move_in(dir, dir->state, "state", e) : rc;
    return rc == 0 ? directory_move_in(dir, dir->raft, "raft", e) : rc;
}

int conversion_directory_commit(const struct conversion_directory *dir, struct errmsg *e)
{
    int rc = directory_set_owner(dir, e);
    if (rc != 0) {
        return rc;
    }
    const int fd = open(dir->original, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    rc = fd >= 0 && syncfs(fd) == 0 ? 0 : file_fail(e, "sync", dir->original);
    if (fd >= 0) {
        (void)close(fd); /* only read */
    }
    return rc == 0 ? directory_exchange(dir, e) : rc;
}

int conversion_directory_recover(const struct conversion_directory *dir, struct errmsg *e)
{
    if (directory_has_original(dir, "raft")) {
        return file_exists(dir->raft) ? directory_exchange(dir, e) : 0;
    }
    int rc = file_remove_tree(dir->state, e);
    rc = rc == 0 ? file_remove_tree(dir->raft, e) : rc;
    (void)rmdir(dir->original); /* it is normally absent, and other files in it must stay */
    return rc;
}
