/* Instances that come and go: whose health changed more than four times in ten minutes. */
#ifndef API_CONSOLE_HEALTH_FLAPPING_H_
#define API_CONSOLE_HEALTH_FLAPPING_H_

#include <stdint.h>

#include "registry/store.h"

enum { FLAPS_MIN = 5 /* changes */, FLAPS_MS = 10 * 60 * 1000 };

struct flap {
    uint64_t service;  /* health_name_hash() of its name */
    uint64_t instance; /* health_instance_hash() */
    uint32_t changes;
    int64_t until_ms; /* then the fifth last change is ten minutes ago */
};

/* Those of the ten minutes before @ms, the last change of which is that of the moment of @rd. From
 * malloc(), in *@n; NULL: none, or it is not known. Where very much changes, only the newest
 * changes count. Only where a trail may be locked. */
struct trail;
struct flap *flaps_of(struct trail *t,
                      struct reg *store,
                      struct reg_reader *rd,
                      int64_t ms,
                      uint32_t *n);

#endif
