/* The lane of an instance: how it was over a time, from the trail.
 *
 * Only on the thread of a long read. */
#ifndef API_CONSOLE_LANE_H_
#define API_CONSOLE_LANE_H_

#include "api/http/endpoint.h"
#include "base/text/json.h"
#include "registry/catalog/condition.h"

enum { LANE_STEPS_MAX = 40 }; /* of one instance: the newest */

/* What happened since @from_ms to instances of @service or on @node, one of which may be empty. It
 * lives as long as @r. NULL: it is not to be had. */
struct lanes;
const struct lanes *lanes_of(struct api_req *r,
                             int64_t from_ms,
                             struct slice service,
                             struct slice node);

/* An array of [Unix ms, enum reg_state, why, by whom], oldest first: the first one is how @s was
 * when the time began, the last one how it is, @now. Without @l there is only that. */
void lane_write(struct api_req *r,
                const struct lanes *l,
                const struct reg_service *s,
                const struct reg_condition *now,
                struct json *j);

#endif
