/* Linked into a program with --wrap=reg_apply, this file records the log of each store in the
 * directory $RECORDED_LOGS. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/hash.h"
#include "recorded_log.h"

typedef void apply_fn(struct reg *r,
                      uint64_t raft_index,
                      uint64_t raft_term,
                      struct slice entry,
                      struct reg_result *results,
                      unsigned results_max,
                      unsigned *n);
apply_fn real_apply __asm__("__real_reg_apply");
apply_fn record_and_apply __asm__("__wrap_reg_apply");

void record_and_apply(struct reg *r,
                      uint64_t raft_index,
                      uint64_t raft_term,
                      struct slice entry,
                      struct reg_result *results,
                      unsigned results_max,
                      unsigned *n)
{
    const struct recorded_entry header = {
        .raft_index = raft_index,
        .raft_term = raft_term,
        .size = entry.len,
        .history_bytes = history_size_max(r),
        .inline_max_us = r->gc->inline_max_us,
        .inline_rows_min = r->gc->inline_rows_min,
        .step_us = r->gc->step_us,
    };
    char path[4096];
    (void)snprintf(path, sizeof path, "%s/%s-%x", getenv("RECORDED_LOGS"),
                   program_invocation_short_name, crc32c(0, r->dir, strlen(r->dir)));
    FILE *log = fopen(path, "a");
    if (log == NULL || fwrite(&header, sizeof header, 1, log) != 1 ||
        fwrite(entry.p, 1, entry.len, log) != entry.len || fclose(log) != 0) {
        abort();
    }
    real_apply(r, raft_index, raft_term, entry, results, results_max, n);
}
