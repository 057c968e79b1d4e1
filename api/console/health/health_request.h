/* For api/console/ only: the moment that a read is about. */
#ifndef API_CONSOLE_HEALTH_HEALTH_REQUEST_H_
#define API_CONSOLE_HEALTH_HEALTH_REQUEST_H_

#include "api/console/health/health_snapshot.h"
#include "api/http/endpoint.h"

/* For find: the picture that this read shows. NULL: on a loop there is none yet, so @res says that
 * it is a long read; or there is no memory, and @res says so. What changes the picture wakes who
 * waits for @res. */
const struct health_snapshot *health_request_find(struct api_req *r, struct api_resource *res);
/* The same, and it may be a rough one: a moment of the past comes quicker. */
const struct health_snapshot *health_request_find_rough(struct api_req *r,
                                                        struct api_resource *res);
/* The same, for who looks at one service: in the past there is nothing else. */
const struct health_snapshot *health_request_find_service(struct api_req *r,
                                                          struct api_resource *res,
                                                          struct slice name);
/* For render: what find has found. */
const struct health_snapshot *health_request_snapshot(const struct api_req *r);

/* Unix ms: now, or the time that ?at= names. */
int64_t request_time_ms(struct api_req *r);
/* The time, or the age, that the parameter @name is; without it *@ms stays. False: it is neither.
 */
bool request_time_param(const struct api_req *r, const char *name, int64_t *ms);

#endif
