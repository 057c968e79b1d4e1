/* Decides whether a service is unavailable: it has no usable instance, and that is an incident.
 *
 * `rollcall status`, `rollcall explain`, the console and the service metrics all use this decision.
 * The functions use the snapshot of the request (health_request.h) and the caller's ACLs. */
#ifndef API_CONSOLE_SERVICE_OUTAGE_H_
#define API_CONSOLE_SERVICE_OUTAGE_H_

#include "api/console/health/departures.h"
#include "api/http/endpoint.h"

struct service_outage {
    bool is_unavailable;
    bool uses_last_resort;
    struct slice reason; /* empty unless it replaces view_reason(); it lives as long as @r */
};

/* Evaluates a service that has instances, or a view from service_outage_of_departure(). */
struct service_outage service_outage_of(struct api_req *r, const struct view *v);
/* Returns true and fills @v if the service of @departure is unavailable. */
bool service_outage_of_departure(struct api_req *r,
                                 const struct departure *departure,
                                 struct view *v);

#endif
