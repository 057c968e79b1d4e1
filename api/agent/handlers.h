/* The handlers of the agent's reads. api/endpoint_table.c maps the paths to them. An endpoint that
 * changes an instance or a check is a struct target_operation (target.h) instead. */
#ifndef API_AGENT_HANDLERS_H_
#define API_AGENT_HANDLERS_H_

#include "api/http/endpoint.h"

/* reads.c */
void agent_services_find(struct api_req *r, struct api_resource *res);
void agent_services_render(struct api_req *r, struct buf *out);
void agent_service_find(struct api_req *r, struct api_resource *res);
void agent_service_render(struct api_req *r, struct buf *out);
void agent_checks_get(struct api_req *r);

/* service_health.c */
void agent_health_by_id(struct api_req *r);
void agent_health_by_name(struct api_req *r);

/* Passes the confirmation in ?owner= to the instance's checks. It neither waits nor responds. */
void agent_confirm_owner(struct api_req *r);

#endif
