/* The copy on which a conversion works, and its exchange with the original.
 *
 *     <data>/before-conversion/new-raft, new-state    the copy, until it is in place
 *     <data>/before-conversion/raft, state            the original, afterwards
 *
 * Moving the original log aside commits the conversion. Before that, the original is unchanged.
 * After it, conversion_directory_recover() completes the exchange. The caller holds the lock of the
 * data directory. All functions return 0 or the error of the file system. */
#ifndef REGISTRY_CONVERT_DIRECTORY_H_
#define REGISTRY_CONVERT_DIRECTORY_H_

#include "registry/disk/disk.h"
#include "registry/storage/files.h"

struct conversion_directory {
    const char *data;
    char original[FILE_PATH_SIZE]; /* before-conversion */
    char raft[FILE_PATH_SIZE];     /* the copy */
    char state[FILE_PATH_SIZE];
};

/* Sets the paths for the borrowed data directory @data. */
int conversion_directory_init(struct conversion_directory *dir, const char *data, struct errmsg *e);

/* Completes a committed conversion, or removes the copy of an uncommitted one. */
int conversion_directory_recover(const struct conversion_directory *dir, struct errmsg *e);

/* Creates the copy. Returns E_EXISTS if the original of an earlier conversion is in the way. */
int conversion_directory_copy(const struct conversion_directory *dir, struct errmsg *e);

/* Makes the copy durable, gives it to the owner of the data directory, and puts it in place. */
int conversion_directory_commit(const struct conversion_directory *dir, struct errmsg *e);

#endif
