/* For api/http/audit/audit.c only: the file of the audit trail, whatever happens to it.
 *
 * Somebody may move it away or remove it, the disk may be full, who reads a pipe may be slow: each
 * attempt to write begins by putting right what can be, and a file ends with a whole line. Old
 * files get the time of their end behind their name. One thread. */
#ifndef API_HTTP_AUDIT_FILE_H_
#define API_HTTP_AUDIT_FILE_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "base/slice.h"

struct audit_options {
    const char *path;      /* NULL: the log */
    unsigned mode;         /* of files that it makes */
    uint64_t rotate_bytes; /* 0: whatever its size */
    int64_t rotate_ns;     /* 0: whatever its age */
    uint64_t files_max;    /* old ones that are kept; 0: all */
    unsigned retry_ms;     /* after what could not be written */
};

struct audit_file {
    const struct audit_options *o;
    int fd; /* -1: none is open */
    int64_t opened_ns;
    bool stays; /* it cannot be renamed, which the log knows */
};

/* Have the file open; its folders are made if need be. @now_ns: clock_wall_ns(). */
int audit_file_open(struct audit_file *f, int64_t now_ns, struct errmsg *e);
void audit_file_close(struct audit_file *f);
/* Write @lines, and leave in it what was not written. E_AGAIN: whoever reads the pipe is slow;
 * other errors: @e says why. */
int audit_file_write(struct audit_file *f, struct slice *lines, int64_t now_ns, struct errmsg *e);
/* After an error @rc of the above: wait until it is worth another try. */
void audit_file_wait(const struct audit_file *f, int rc);

#endif
