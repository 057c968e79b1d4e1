/* LMDB initializes only a file of size 0, and a truncation would release the blocks. The root pages
 * are therefore copied from a new database in memory. */
#include "registry/storage/tables_reset.h"

#include <fcntl.h>
#include <lmdb.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

/* Writes a new database to the empty file @fd. */
static bool reset_create_database(int fd)
{
    char path[64];
    MDB_env *env;
    (void)snprintf(path, sizeof path, "/proc/self/fd/%d", fd); /* it fits */
    if (mdb_env_create(&env) != 0) {
        return false;
    }
    const int rc = mdb_env_open(env, path, MDB_NOSUBDIR | MDB_NOLOCK | MDB_NOSYNC, 0600);
    mdb_env_close(env);
    return rc == 0;
}

static bool reset_copy(int from, const char *path)
{
    struct stat status;
    const int to = open(path, O_WRONLY | O_CLOEXEC);
    if (to < 0) {
        return false;
    }
    const bool copied = fstat(from, &status) == 0 &&
                        sendfile(to, from, &(off_t){0}, (size_t)status.st_size) == status.st_size;
    return close(to) == 0 && copied;
}

bool tables_reset_file(const char *path)
{
    const int empty = memfd_create("empty-state", MFD_CLOEXEC);
    if (empty < 0) {
        return false;
    }
    const bool is_reset = reset_create_database(empty) && reset_copy(empty, path);
    (void)close(empty); /* it is only in memory */
    return is_reset;
}
