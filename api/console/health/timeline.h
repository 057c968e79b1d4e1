/* The lane of an instance: how it was over a time, from the trail.
 *
 * Only on the thread of a long read. */
#ifndef API_CONSOLE_HEALTH_TIMELINE_H_
#define API_CONSOLE_HEALTH_TIMELINE_H_

#include "api/http/endpoint.h"
#include "base/text/json.h"
#include "registry/catalog/condition.h"

enum { TIMELINE_STEPS_MAX = 40 }; /* of one instance: the newest */

/* What happened since @from_ms to instances of @service or on @node, one of which may be empty. It
 * lives as long as @r. NULL: it is not to be had. */
struct timelines;
const struct timelines *timelines_of(struct api_req *r,
                                     int64_t from_ms,
                                     struct slice service,
                                     struct slice node);

/* An array of [Unix ms, enum reg_state, why, by whom], oldest first: the first one is how @s was
 * when the time began, the last one how it is, @now. Without @l there is only that. */
void timeline_write(struct api_req *r,
                    const struct timelines *l,
                    const struct reg_service *s,
                    const struct reg_condition *now,
                    struct json *j);

#endif
