/* How far long work is: a line in the log now and then, and what is left in words. */
#ifndef BASE_PROGRESS_H_
#define BASE_PROGRESS_H_

#include <stdint.h>

struct progress {
    uint64_t next_ns; /* when the next line is due; 0: it has just begun */
};

/* Log "@what: done_mb=... of_mb=... percent=..." every 10 s, the first time after 10 s. @size 0: it
 * is not known. Begin with
 * zeros. To be called often; any thread, one at a time. */
void progress_log(struct progress *p,
                  const char *area,
                  const char *what,
                  uint64_t done,
                  uint64_t size);

/* 0 to 100; 0 for a @size that is not known. */
unsigned progress_percent(uint64_t done, uint64_t size);

#endif
