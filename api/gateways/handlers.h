/* The handlers of /v1/routes. Which path and method each one answers stands in
 * api/endpoint_table.c. */
#ifndef API_GATEWAYS_HANDLERS_H_
#define API_GATEWAYS_HANDLERS_H_

#include "api/http/endpoint.h"
#include "base/text/json.h"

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
/* DELETE routes/claims/ */
void routes_claims_delete(struct api_req *r);
/* GET routes/gateways, PUT routes/gateways/ */
void routes_gateways_find(struct api_req *r, struct api_resource *res);
void routes_gateways_render(struct api_req *r, struct buf *out);
void routes_gateway_put(struct api_req *r);
/* GET, PUT, DELETE routes/policy */
void routes_policy_find(struct api_req *r, struct api_resource *res);
void routes_policy_render(struct api_req *r, struct buf *out);
void routes_policy_put(struct api_req *r);
void routes_policy_delete(struct api_req *r);
/* PUT, DELETE routes/preview/, GET routes/previews */
void routes_preview_put(struct api_req *r);
void routes_preview_delete(struct api_req *r);
void routes_previews_find(struct api_req *r, struct api_resource *res);
void routes_previews_render(struct api_req *r, struct buf *out);
/* GET, PUT, DELETE routes/split/, GET routes/splits */
void routes_split_find(struct api_req *r, struct api_resource *res);
void routes_split_render(struct api_req *r, struct buf *out);
void routes_split_put(struct api_req *r);
void routes_split_delete(struct api_req *r);
void routes_splits_find(struct api_req *r, struct api_resource *res);
void routes_splits_render(struct api_req *r, struct buf *out);
/* GET routes/errors */
void routes_errors_find(struct api_req *r, struct api_resource *res);
/* Writes the errors of the stored routes to the open array. formats/ renders the response. */
void routes_put_stored_errors(struct api_req *r, struct json *j);
/* Appends sentences about the rejected, empty and closed routes of @service to @note. */
void routes_describe_problems(struct api_req *r, struct slice service, struct buf *note);
void routes_put_split_errors(struct api_req *r, struct json *j);

#endif
