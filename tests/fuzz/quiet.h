/* For targets that run more than a decoder. A log line for each input would cost more than the
 * input, so only errors are written; and an error is what must not come of any input: log_fatal()
 * writes one before it leaves by _exit(), which libFuzzer does not notice. */
#ifndef TESTS_FUZZ_QUIET_H_
#define TESTS_FUZZ_QUIET_H_

#include <stdlib.h>

#include "base/log/log.h"

static void on_error_line(enum log_level level, const char *area, struct slice text)
{
    (void)level;
    (void)area;
    (void)text; /* it is written already */
    abort();
}

static inline void quiet(void)
{
    log_setup(2, LOG_LEVEL_ERROR, false);
    log_set_tap(on_error_line, LOG_LEVEL_ERROR);
}

#endif
