/* For api/console/ only: a service as x/overview, x/service and x/list/services show it. */
#ifndef API_CONSOLE_HEALTH_SERVICE_ROW_H_
#define API_CONSOLE_HEALTH_SERVICE_ROW_H_

#include "api/console/health/view.h"
#include "api/http/endpoint.h"
#include "base/text/json.h"

/* Since when it is in its state, in Unix ms; 0: that is not remembered. */
int64_t service_since(struct api_req *r, const struct view *v);
/* How often the instance changed that comes and goes most (flapping.h); 0: none does. */
uint32_t service_flaps(const struct api_req *r,
                       const struct health_snapshot *p,
                       const struct view *v,
                       int64_t now_ms);
/* Does somebody have to look after it at @now_ms? It may be so later though nothing changes but the
 * time. */
bool service_is_unhealthy(struct api_req *r,
                          const struct health_snapshot *p,
                          const struct view *v,
                          int64_t now_ms);

/* Of the services that it reads, the one that failed first, and before it did; NULL: none. Only for
 * what fails, as far as this server knows who reads whom, and never in the past. */
const struct health_service *service_cause(struct api_req *r,
                                           const struct health_snapshot *p,
                                           const struct view *v);

/* The Meta values "owner" and "notes" of the first visible instance. Either may be empty. */
struct service_contact {
    struct slice owner, notes;
};
struct service_contact service_contact_of(struct api_req *r, const struct view *v);

/* All members of the object, of which there is an open one; Marks has at most @marks digits. */
void service_members(struct api_req *r,
                     struct json *j,
                     const struct health_snapshot *p,
                     const struct view *v,
                     uint32_t marks);
/* How many clients read it, and when one did last, in Unix ms; 0: it is not known. */
unsigned service_consumers(struct api_req *r, const struct view *v, int64_t *last_ms);
unsigned service_routes(struct api_req *r, const struct view *v);

#endif
