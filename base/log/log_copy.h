/* Further places for the log: a file, and the system's syslog.
 *
 * They get each line that the output of base/log/log.h gets, from any thread. Both take what they can
 * at once; what they cannot take is lost there, and nobody waits. */
#ifndef BASE_LOG_COPY_H_
#define BASE_LOG_COPY_H_

#include <stdint.h>

#include "base/err.h"

struct log_file {
    const char *path;      /* borrowed */
    uint64_t rotate_bytes; /* begin a new file at this size; 0: never */
    uint64_t rotate_ms;    /* ... and at this age, counted from the start; 0: never */
    int files_max;         /* old files that are kept; 0: all; below: none */
};

/* Append to the file from now on. An old one gets the time in nanoseconds behind its name. Once,
 * before other threads start. I/O errors: @e says why. */
int log_copy_to_file(const struct log_file *file, struct errmsg *e);

/* Send to @path, "/dev/log", with a @facility such as "LOCAL0", under the name @tag, which is
 * borrowed. Nothing need listen there yet. Once, before other threads start. E_INVAL: there is no
 * such facility; E_IO. */
int log_copy_to_syslog(const char *path, const char *facility, const char *tag, struct errmsg *e);

/* The number of a facility in any case, or -1. */
int log_facility(const char *name);

#endif
