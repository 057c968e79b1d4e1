/* Reads a whole file into memory, as bytes. For a file that people write, use text_file_read().
 *
 * The functions block on the file system, and run on any thread. The C library links them. */
#ifndef BASE_FILE_READ_H_
#define BASE_FILE_READ_H_

#include "base/buf.h"
#include "base/err.h"

enum file_read_option {
    FILE_NO_WAIT = 1,           /* do not wait for the writer of a named pipe */
    FILE_KEEP_INVALID_UTF8 = 2, /* for text_file.h: the caller handles invalid UTF-8 */
};

/* Reads the file @path into the empty buffer @out, which the caller frees also after an error.
 *
 * Returns E_TOOBIG if the file has more than @max bytes; @out then has the first @max of them. Any
 * other error is that of err_from_errno(). After an error errno is set, and @e has the cause
 * without the path. */
int file_read(const char *path, size_t max, unsigned options, struct buf *out, struct errmsg *e);

/* Like file_read(), for the rest of an open file. It does not close @fd. */
int file_read_fd(int fd, size_t max, struct buf *out, struct errmsg *e);

#endif
