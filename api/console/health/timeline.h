/* The timeline of one instance: the field History of x/list/instances. */
#ifndef API_CONSOLE_HEALTH_TIMELINE_H_
#define API_CONSOLE_HEALTH_TIMELINE_H_

#include "api/console/health/transitions.h"
#include "api/http/endpoint.h"
#include "base/text/json.h"

enum { TIMELINE_STEPS_MAX = 40 }; /* the newest steps are kept */

/* Write an array of [Unix ms, enum reg_state, reason, author], oldest first. It starts with the
 * registration of @s or the start of @all, and ends with the condition @now. If @all is NULL, it
 * has only that last element. */
void timeline_write(struct api_req *r,
                    const struct transitions *all,
                    const struct reg_service *s,
                    const struct reg_condition *now,
                    struct json *j);

#endif
