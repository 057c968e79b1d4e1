/* The index of GET /v1/routes/splits also rises with each change of an instance, so the indexes of
 * the splits themselves are compared. */
#include "cli/gateway/split_watch.h"

#include <inttypes.h>
#include <poll.h>

#include "base/clock.h"
#include "base/hash.h"
#include "base/vector.h"

/* Precedes each blocking query. It limits the rate of requests, and of reloads for splits. */
enum { QUERY_GAP_MS = 200 };

static bool split_watch_query(struct split_watch *w, uint64_t wait_ms)
{
    const size_t mark = cli_mark(w->call);
    struct cli_request *q = cli_get(w->call, "/v1/routes/splits");
    if (wait_ms > 0) {
        cli_param_wait(q, w->index, cli_sprintf(w->call, "%" PRIu64 "ms", wait_ms));
    }
    const bool is_listed = cli_try(q);
    uint64_t fingerprint = is_listed ? 0 : w->fingerprint;
    for (size_t i = 0; is_listed && i < json_array_size(q->json); i++) {
        const json_t *split = json_array_get(q->json, i);
        const struct slice service = slice_str(object_str(split, "Service"));
        if (w->service == NULL || slice_ieq(service, slice_str(w->service))) {
            fingerprint += hash64((uint64_t)object_int(split, "ModifyIndex"), service);
        }
    }
    const bool changed = fingerprint != w->fingerprint;
    w->fingerprint = fingerprint;
    w->index = is_listed ? q->response.index : 0;
    cli_release(w->call, mark);
    return changed;
}

bool split_watch_check(struct split_watch *w)
{
    return split_watch_query(w, 0);
}

bool split_watch_wait(struct split_watch *w, unsigned pause_ms)
{
    const uint64_t end_ms = clock_mono_ms() + pause_ms;
    for (uint64_t now_ms = clock_mono_ms(); now_ms < end_ms; now_ms = clock_mono_ms()) {
        /* Waking early is harmless. */
        (void)poll(NULL, 0, (int)MIN(end_ms - now_ms, (uint64_t)QUERY_GAP_MS));
        now_ms = clock_mono_ms();
        if (now_ms < end_ms && w->index != 0 && split_watch_query(w, end_ms - now_ms)) {
            return true;
        }
    }
    return false;
}
