/* The statuses are those that gRPC clients accept in a retry policy from xDS (gRFC A44). */
#include "registry/catalog/call_policy.h"

#include <sys/param.h>

#include "base/duration.h"

enum { NS_PER_MS = 1000000, TIMEOUT_MAX_MS = 24 * 3600 * 1000, N_STATUSES = 5 };

static const char *const statuses[N_STATUSES] = {"unavailable", "cancelled", "deadline-exceeded",
                                                 "internal", "resource-exhausted"};

/* Returns the bits of the statuses in @list, or 0 if one is unknown. */
static uint32_t call_policy_parse_statuses(struct slice list)
{
    uint32_t bits = 0;
    while (list.len > 0) {
        const char *comma = memchr(list.p, ',', list.len);
        const size_t length = comma != NULL ? (size_t)(comma - list.p) : list.len;
        const struct slice name = slice_trim(slice_of(list.p, length), " ");
        unsigned i = 0;
        while (i < N_STATUSES && !slice_is(name, statuses[i])) {
            i++;
        }
        if (i == N_STATUSES) {
            return 0;
        }
        bits |= 1U << i;
        list = slice_from(list, MIN(length + 1, list.len));
    }
    return bits;
}

struct call_policy_faults call_policy_read(struct reg_list meta, struct call_policy *out)
{
    const struct slice timeout = reg_map_value(meta, CALL_TIMEOUT_KEY);
    const struct slice retries = reg_map_value(meta, CALL_RETRIES_KEY);
    const struct slice retry_on = reg_map_value(meta, CALL_RETRY_ON_KEY);
    int64_t ns = 0;
    const bool has_timeout = timeout.len > 0 && duration_parse(timeout, &ns) == 0 &&
                             ns >= NS_PER_MS && ns / NS_PER_MS <= TIMEOUT_MAX_MS;
    *out = (struct call_policy){
        .timeout_ms = has_timeout ? (uint32_t)(ns / NS_PER_MS) : 0,
        .retries = (uint32_t)slice_to_u64_or(retries, CALL_RETRIES_MAX, 0),
        .retry_on = retry_on.len > 0 ? call_policy_parse_statuses(retry_on) : 1};
    return (struct call_policy_faults){
        .timeout = timeout.len > 0 && !has_timeout,
        .retries = retries.len > 0 && out->retries == 0 && !slice_is(retries, "0"),
        .retry_on = out->retry_on == 0};
}

struct call_policy call_policy_combine(struct call_policy a, struct call_policy b)
{
    const bool has_timeout = a.timeout_ms > 0 && b.timeout_ms > 0;
    return (struct call_policy){.timeout_ms = has_timeout ? MAX(a.timeout_ms, b.timeout_ms) : 0,
                                .retries = MIN(a.retries, b.retries),
                                .retry_on = a.retry_on & b.retry_on};
}

void call_policy_add_statuses(struct buf *out, uint32_t retry_on)
{
    const char *separator = "";
    for (unsigned i = 0; i < N_STATUSES; i++) {
        if ((retry_on & 1U << i) != 0) {
            buf_printf(out, "%s%s", separator, statuses[i]);
            separator = ",";
        }
    }
}
