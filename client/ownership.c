#include "client/ownership.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/rand.h"

void ownership_new_stamp(char stamp[OWNERSHIP_STAMP_SIZE])
{
    uint32_t random = 0;
    rand_bytes(&random, sizeof random);
    (void)snprintf(stamp, OWNERSHIP_STAMP_SIZE, "%019" PRId64 "-%08" PRIx32, clock_wall_ns(),
                   random); /* it fits */
}

enum ownership ownership_of(const json_t *instance, const char *stamp)
{
    const json_t *meta = json_object_get(instance, "Meta");
    const char *listed = json_string_value(json_object_get(meta, OWNERSHIP_META_KEY));
    if (listed == NULL) {
        return json_object_get(instance, "ID") != NULL ? OWNERSHIP_UNSTAMPED : OWNERSHIP_UNKNOWN;
    }
    if (strcmp(listed, OWNERSHIP_OLDEST_STAMP) == 0) {
        return OWNERSHIP_HANDED_BACK;
    }
    const int order = strcmp(listed, stamp);
    return order == 0 ? OWNERSHIP_OWN : order < 0 ? OWNERSHIP_EARLIER : OWNERSHIP_LATER;
}
