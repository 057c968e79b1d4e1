/* The handlers of the diagnostic endpoints. api/endpoint_table.c maps the paths to them. */
#ifndef API_EXPLAIN_HANDLERS_H_
#define API_EXPLAIN_HANDLERS_H_

#include "api/http/endpoint.h"

void explain_find(struct api_req *r, struct api_resource *res);
void explain_render(struct api_req *r, struct buf *out);
void access_find(struct api_req *r, struct api_resource *res);
void access_render(struct api_req *r, struct buf *out);
void permissions_find(struct api_req *r, struct api_resource *res);
void permissions_render(struct api_req *r, struct buf *out);
void permissions_put(struct api_req *r);
void console_dns_get(struct api_req *r);

#endif
