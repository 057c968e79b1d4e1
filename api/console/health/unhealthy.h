/* For api/console/ only: the services that need somebody, causes before what they caused. */
#ifndef API_CONSOLE_HEALTH_UNHEALTHY_H_
#define API_CONSOLE_HEALTH_UNHEALTHY_H_

#include "api/console/health/view.h"
#include "api/http/endpoint.h"
#include "base/text/json.h"

enum { UNHEALTHY_MAX = 100 }; /* that are shown: the worst */

/* The member "Needs" of the open object. @all: what the caller sees of @p, worst first. Returns how
 * many need somebody. */
uint32_t unhealthy_write(struct api_req *r,
                         struct json *j,
                         const struct health_snapshot *p,
                         const struct view *all,
                         uint32_t n);

#endif
