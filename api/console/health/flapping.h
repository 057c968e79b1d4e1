/* Flapping instances: their checks changed state at least five times in ten minutes. Pure. */
#ifndef API_CONSOLE_HEALTH_FLAPPING_H_
#define API_CONSOLE_HEALTH_FLAPPING_H_

#include "api/console/health/transitions.h"

enum { FLAPPING_CHANGES = 5, FLAPPING_WINDOW_MS = 10 * 60 * 1000 };

struct flapping {
    uint64_t service;  /* health_name_hash() */
    uint64_t instance; /* health_instance_hash() */
    uint32_t changes;
    int64_t until_ms; /* when the fifth newest change leaves the window */
};

/* Append a struct flapping to @out for each flapping instance. @window holds the transitions of
 * ten minutes. The result can include instances that are no longer registered. */
void flapping_find(const struct transitions *window, struct buf *out);

#endif
