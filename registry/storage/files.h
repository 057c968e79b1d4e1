/* The store's directory: small files that are replaced as a whole, and what the system says when
 * that fails. */
#ifndef REGISTRY_FILES_H_
#define REGISTRY_FILES_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "base/slice.h"

enum { FILE_PATH_SIZE = 4096 };

/* What errno says of @doing something to @path, as code and message. */
int file_fail(struct errmsg *e, const char *doing, const char *path);
/* "<dir>/<name>". E_TOOBIG. */
int file_join(char out[FILE_PATH_SIZE], const char *dir, const char *name, struct errmsg *e);
bool file_exists(const char *path);
int file_sync_dir(const char *dir, struct errmsg *e);
/* Write to the disk what the file @path holds. */
int file_sync(const char *path, struct errmsg *e);

/* Give the file @from the name @to, too; where the file system has one name for a file only, copy
 * and sync it. There is nothing called @to. */
int file_link(const char *from, const char *to, struct errmsg *e);

/* Removes @path and everything below it, durably. Succeeds if it does not exist. */
int file_remove_tree(const char *path, struct errmsg *e);

/* Make @bytes the content of "<dir>/<name>", so that after a crash it is either that or what was
 * there before. After an error it is what was there before; where that is not sure the process
 * ends. */
int file_store(const char *dir, const char *name, struct slice bytes, struct errmsg *e);
/* Up to @max bytes of "<dir>/<name>" into @out; *@len: how many. E_NOTFOUND. */
int file_load(const char *dir,
              const char *name,
              char *out,
              size_t max,
              size_t *len,
              struct errmsg *e);

/* Which file it is: a copy, also one that keeps all times, is another one. */
struct file_id {
    uint64_t inode;
    /* The birth time. Without one, the inode's generation number, which also differs between files
     * that get the same inode. 0: the file system has neither. */
    int64_t born_ns;
};
int file_identify(const char *path, struct file_id *out, struct errmsg *e);
/* Returns true if @a and @b are known to be different files. */
bool file_id_differs(struct file_id a, struct file_id b);

/* Returns true if the content of @path was replaced in place, as cp does, after file_store() had
 * set its modification time to its birth time. Returns false without birth times. */
bool file_is_overwritten(const char *path);

#endif
