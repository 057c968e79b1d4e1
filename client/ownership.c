#include "client/ownership.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/rand.h"

enum { TIME_DIGITS = 19 };

void ownership_new_stamp(char stamp[OWNERSHIP_STAMP_SIZE], bool confirms)
{
    uint32_t random = 0;
    rand_bytes(&random, sizeof random);
    (void)snprintf(stamp, OWNERSHIP_STAMP_SIZE, "%019" PRId64 "-%08" PRIx32 "%s", clock_wall_ns(),
                   random, confirms ? "-c" : ""); /* it fits */
}

bool ownership_confirms(const char *stamp)
{
    return strchr(stamp, '-') != strrchr(stamp, '-');
}

static const char *ownership_stamp_of(const json_t *instance)
{
    const json_t *meta = json_object_get(instance, "Meta");
    return json_string_value(json_object_get(meta, OWNER_STAMP_KEY));
}

void ownership_succeed(const json_t *instance, char stamp[OWNERSHIP_STAMP_SIZE])
{
    const char *listed = ownership_stamp_of(instance);
    if (listed == NULL || strspn(listed, "0123456789") != TIME_DIGITS ||
        strcmp(listed, stamp) <= 0) {
        return;
    }
    const long long listed_ns = strtoll(listed, NULL, 10);
    if (listed_ns > clock_wall_ns() && listed_ns < LLONG_MAX) {
        char digits[OWNERSHIP_STAMP_SIZE];
        (void)snprintf(digits, sizeof digits, "%019lld", listed_ns + 1); /* it fits */
        memcpy(stamp, digits, TIME_DIGITS);
    }
}

enum ownership ownership_of(const json_t *instance, const char *stamp)
{
    const char *listed = ownership_stamp_of(instance);
    if (listed == NULL) {
        return json_object_get(instance, "ID") != NULL ? OWNERSHIP_UNSTAMPED : OWNERSHIP_UNKNOWN;
    }
    if (strcmp(listed, OWNER_OLDEST_STAMP) == 0 || strcmp(listed, OWNER_RELEASED_STAMP) == 0) {
        return OWNERSHIP_HANDED_BACK;
    }
    const int order = strcmp(listed, stamp);
    return order == 0 ? OWNERSHIP_OWN : order < 0 ? OWNERSHIP_EARLIER : OWNERSHIP_LATER;
}
