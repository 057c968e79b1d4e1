/* The files of the state at a start. */
#include <dirent.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "registry/disk/checkpoint.h"
#include "registry/disk/storage_private.h"
#include "registry/storage/tables_reset.h"

enum { FIRST_NUMBER = 1, DISK_LOW_BYTES = 16 * 1024 * 1024 };

/* The number in "data-<n>.mdb", or in the name of its lock file; false for any other name. */
static bool data_number(const char *name, uint64_t *number)
{
    int end = 0;
    return sscanf(name, "data-%20" SCNu64 ".mdb%n", number, &end) == 1 && end > 0 &&
           (name[end] == '\0' || strcmp(name + end, "-lock") == 0);
}

/* Is this what a run that was cut short was still writing, or a state that was replaced? */
static bool is_leftover(const char *name, uint64_t number)
{
    uint64_t n;
    return strncmp(name, INCOMING_PREFIX, sizeof INCOMING_PREFIX - 1) == 0 ||
           strcmp(name, "checkpoint.tmp") == 0 || (data_number(name, &n) && n != number);
}

/* It only takes room, so what cannot be removed is tried again at the next start. */
static int remove_leftovers(const char *dir, uint64_t number, struct errmsg *e)
{
    DIR *d = opendir(dir);
    if (d == NULL) {
        return file_fail(e, "list", dir);
    }
    struct dirent *de;
    while ((de = readdir(d)) != NULL) {
        if (is_leftover(de->d_name, number)) {
            (void)unlinkat(dirfd(d), de->d_name, 0);
        }
    }
    (void)closedir(d);
    return 0;
}

int data_check_no_leftovers(const char *dir, uint64_t number, struct errmsg *e)
{
    DIR *d = opendir(dir);
    if (d == NULL) {
        return file_fail(e, "list", dir);
    }
    int rc = 0;
    for (const struct dirent *de; rc == 0 && (de = readdir(d)) != NULL;) {
        if (is_leftover(de->d_name, number) && strstr(de->d_name, ".mdb") != NULL) {
            rc = err_set(e, E_BUSY, "\"%s/%s\" has not been removed yet", dir, de->d_name);
        }
    }
    (void)closedir(d); /* only read */
    return rc;
}

uint64_t data_next(struct reg *r)
{
    pthread_mutex_lock(&r->storage->durable_lock);
    uint64_t number = ++r->storage->last_number;
    pthread_mutex_unlock(&r->storage->durable_lock);
    data_forget(r->dir, number); /* an earlier run may have left it */
    return number;
}

void data_forget(const char *dir, uint64_t number)
{
    char path[FILE_PATH_SIZE];
    char lock[FILE_PATH_SIZE + 8];
    if (data_path(path, dir, number, NULL) == 0) {
        (void)snprintf(lock, sizeof lock, "%s-lock", path); /* it fits */
        (void)unlink(path);                                 /* both: the next start tries again */
        (void)unlink(lock);
    }
}

/* Empties the first data file for a new state if the disk is almost full. Returns true if it did.
 *
 * A client agent has no checkpoint after a crash, or if the disk was full at its stop. It could not
 * get the space of a deleted file back, for example while root uses the reserved blocks of ext4. */
static bool data_reuse_first_file(const char *dir)
{
    char path[FILE_PATH_SIZE];
    struct statvfs disk;
    return statvfs(dir, &disk) == 0 && (uint64_t)disk.f_bavail * disk.f_frsize < DISK_LOW_BYTES &&
           data_path(path, dir, FIRST_NUMBER, NULL) == 0 && tables_reset_file(path);
}

int data_prepare(const char *dir, struct checkpoint *c, struct errmsg *e)
{
    const int rc = checkpoint_load(dir, c, e);
    if (rc != 0 && rc != E_NOTFOUND) {
        return rc;
    }
    const bool is_reused = c->number == 0 && data_reuse_first_file(dir);
    return remove_leftovers(dir, is_reused ? FIRST_NUMBER : c->number, e);
}
