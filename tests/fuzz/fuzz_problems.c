/* The problems that agents send to each other (base/log/problems.h).
 *
 * The first byte of an input selects a server or a client agent as the sender. Imported problems
 * stay within their limits, and can be encoded again. */
#include <assert.h>
#include <fcntl.h>
#include <string.h>

#include "base/log/log.h"
#include "base/log/problems.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { ENCODED_MAX = 8192 };

static void check_problem(void *arg, const struct problem *problem)
{
    unsigned *counts = arg;
    counts[problem->condition]++;
    assert(counts[problem->condition] <= PROBLEMS_PER_CONDITION);
    assert(strnlen(problem->cause, sizeof problem->cause) < sizeof problem->cause);
    assert(problem->source == FROM_SERVER || strcmp(problem->node, "sender") == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static int discarded = -1; /* a critical problem is logged as an error */
    if (discarded < 0) {
        discarded = open("/dev/null", O_WRONLY | O_CLOEXEC);
        log_setup(discarded, LOG_LEVEL_ERROR, true);
    }
    if (size == 0) {
        return 0;
    }
    const enum problem_source source = data[0] % 2 == 0 ? FROM_AGENT : FROM_SERVER;
    problems_import(slice_of((const char *)data + 1, size - 1), source, SLICE_LIT("sender"), NULL);

    unsigned counts[CONDITION_COUNT] = {0};
    bool is_cut[CONDITION_COUNT];
    problems_each(check_problem, counts, is_cut);
    struct buf encoded = BUF_INIT;
    problems_encode(&encoded, PROBLEMS_PER_CONDITION, ENCODED_MAX);
    assert(buf_ok(&encoded) && encoded.len <= ENCODED_MAX);
    buf_fini(&encoded);

    /* The second round ends the problems, so each input starts without any. */
    problems_end_round(source);
    problems_end_round(source);
    return 0;
}
