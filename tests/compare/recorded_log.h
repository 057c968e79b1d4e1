/* A recorded log is a sequence of these headers, each followed by its log entry. */
#ifndef TESTS_COMPARE_RECORDED_LOG_H_
#define TESTS_COMPARE_RECORDED_LOG_H_

#include "registry/gc/gc_private.h"
#include "registry/history/history_writer.h"
#if __has_include("registry/machine/machine.h")
#include "registry/machine/machine.h"
#endif

struct recorded_entry {
    uint64_t raft_index;
    uint64_t raft_term;
    uint64_t size;
    uint64_t history_bytes;
    /* Tests lower the budgets of garbage collection, so that small commands defer their work. */
    uint32_t inline_max_us;
    uint32_t inline_rows_min;
    uint32_t step_us;
};

#endif
