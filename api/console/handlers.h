/* The handlers of the console's endpoints. api/endpoint_table.c maps the paths to them, and
 * docs/reference/api/console.md describes their responses. */
#ifndef API_CONSOLE_HANDLERS_H_
#define API_CONSOLE_HANDLERS_H_

#include "api/http/endpoint.h"

void console_overview_find(struct api_req *r, struct api_resource *res);
void console_overview_render(struct api_req *r, struct buf *out);
void console_service_find(struct api_req *r, struct api_resource *res);
void console_service_render(struct api_req *r, struct buf *out);
void service_metrics_find(struct api_req *r, struct api_resource *res);
void service_metrics_render(struct api_req *r, struct buf *out);
void console_histogram_find(struct api_req *r, struct api_resource *res);
void console_histogram_render(struct api_req *r, struct buf *out);
void console_search_find(struct api_req *r, struct api_resource *res);
void console_search_render(struct api_req *r, struct buf *out);
void listing_find(struct api_req *r, struct api_resource *res);
void listing_render(struct api_req *r, struct buf *out);
void gateways_find(struct api_req *r, struct api_resource *res);
void gateways_render(struct api_req *r, struct buf *out);
void complete_find(struct api_req *r, struct api_resource *res);
void complete_render(struct api_req *r, struct buf *out);
void kv_search_find(struct api_req *r, struct api_resource *res);
void kv_search_render(struct api_req *r, struct buf *out);
void maintenance_get(struct api_req *r);
void maintenance_put(struct api_req *r);
void deregister_put(struct api_req *r);
void impact_put(struct api_req *r);

#endif
