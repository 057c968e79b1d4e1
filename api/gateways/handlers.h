/* The handlers of /v1/routes. Which path and method each one answers stands in
 * api/endpoint_table.c. */
#ifndef API_GATEWAYS_HANDLERS_H_
#define API_GATEWAYS_HANDLERS_H_

#include "api/http/endpoint.h"

/* GET routes */
void routes_find(struct api_req *r, struct api_resource *res);
void routes_render(struct api_req *r, struct buf *out);
/* GET, PUT, DELETE routes/service/ */
unsigned routes_service_methods(const struct api_req *r);
void routes_service_find(struct api_req *r, struct api_resource *res);
void routes_service_render(struct api_req *r, struct buf *out);
void routes_service_put(struct api_req *r);
void routes_service_delete(struct api_req *r);
/* GET routes/match */
void routes_match_find(struct api_req *r, struct api_resource *res);
void routes_match_render(struct api_req *r, struct buf *out);
/* GET routes/conflicts */
void routes_conflicts_find(struct api_req *r, struct api_resource *res);
void routes_conflicts_render(struct api_req *r, struct buf *out);
/* GET routes/render/ */
void routes_render_find(struct api_req *r, struct api_resource *res);
void routes_render_render(struct api_req *r, struct buf *out);
/* POST routes/render/: with other routes of some services (route_swap.h) */
void routes_render_post(struct api_req *r);
/* POST to where Envoy asks for its resources */
void routes_envoy(struct api_req *r);
/* GET routes/gateways, PUT routes/gateways/ */
void routes_gateways_find(struct api_req *r, struct api_resource *res);
void routes_gateways_render(struct api_req *r, struct buf *out);
void routes_gateway_put(struct api_req *r);
/* GET, PUT, DELETE routes/policy */
void routes_policy_find(struct api_req *r, struct api_resource *res);
void routes_policy_render(struct api_req *r, struct buf *out);
void routes_policy_put(struct api_req *r);
void routes_policy_delete(struct api_req *r);
/* GET routes/errors */
void routes_errors_find(struct api_req *r, struct api_resource *res);
void routes_errors_render(struct api_req *r, struct buf *out);

#endif
