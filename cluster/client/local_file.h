/* Reads and writes local-state.bin. The functions block, and one thread at a time may use a file.
 */
#ifndef CLUSTER_CLIENT_LOCAL_FILE_H_
#define CLUSTER_CLIENT_LOCAL_FILE_H_

#include <limits.h>
#include <sys/types.h>

#include "base/buf.h"
#include "base/err.h"

enum { LOCAL_BOOT_ID_MAX = 64 };

struct local_file {
    char path[PATH_MAX];
    int fd;          /* open for appending, or -1 */
    off_t size;      /* while it is open */
    off_t allocated; /* the bytes that have disk space, likewise */
};

/* Returns 0, or E_TOOBIG if the path is too long. */
int local_file_init(struct local_file *file, const char *data_dir, struct errmsg *e);
void local_file_close(struct local_file *file);

/* Reads into the empty @out. Returns 0, E_NOTFOUND if there is no file, or another error. */
int local_file_read(const struct local_file *file, struct buf *out, struct errmsg *e);
/* Creates or replaces the file durably, with mode 0600. Both kinds of write first allocate disk
 * space for @reserve more bytes. They return E_FULL and change nothing if the disk lacks space. */
int local_file_replace(struct local_file *file,
                       struct slice content,
                       size_t reserve,
                       struct errmsg *e);
/* Appends to the file. After another error than E_FULL, it must be replaced. */
int local_file_append(struct local_file *file,
                      struct slice bytes,
                      size_t reserve,
                      struct errmsg *e);
/* Makes the appended bytes durable. */
int local_file_sync(struct local_file *file, struct errmsg *e);

/* Sets the modification time to now, which shows the next process how long the agent was down. */
void local_file_touch(const struct local_file *file);
/* Returns the time since the last write or touch, or UINT64_MAX if it is unknown. */
uint64_t local_file_age_ms(const struct local_file *file);

/* Returns the Unix time in milliseconds, or that of the last write or touch if it is later. */
int64_t local_file_wall_ms(const struct local_file *file);

/* Returns the kernel's boot ID in @room, or an empty slice if it cannot be read. */
struct slice local_file_boot_id(char room[LOCAL_BOOT_ID_MAX]);

#endif
