/* The part of a readiness response that clients behind a load balancer need.
 *
 * Through a load balancer, a probe can succeed although the client's blocking query waits at a
 * server that is frozen or partitioned. A ready server therefore reports the age from which a
 * request might have reached a silent server, and the client repeats such requests. */
#ifndef BASE_NET_READINESS_H_
#define BASE_NET_READINESS_H_

#include <stdint.h>
#include <string.h>

#include "base/slice.h"

#define READINESS_REPEAT_FIELD "RepeatAfterMs"
#define READINESS_NEVER UINT64_MAX

/* Returns the age in the response @body, or READINESS_NEVER. */
static inline uint64_t readiness_repeat_ms(struct slice body)
{
    static const char key[] = "\"" READINESS_REPEAT_FIELD "\":";
    const char *found = body.len == 0 ? NULL : memmem(body.p, body.len, key, sizeof key - 1);
    if (found == NULL) {
        return READINESS_NEVER;
    }
    uint64_t age_ms = 0;
    for (size_t i = (size_t)(found - body.p) + sizeof key - 1;
         i < body.len && body.p[i] >= '0' && body.p[i] <= '9' && age_ms < UINT32_MAX; i++) {
        age_ms = age_ms * 10 + (uint64_t)(body.p[i] - '0');
    }
    return age_ms;
}

#endif
