/* The handlers of the /v1/x endpoints. api/endpoint_table.c maps the paths to them, and
 * docs/reference/api/console.md describes their responses. */
#ifndef API_CONSOLE_HANDLERS_H_
#define API_CONSOLE_HANDLERS_H_

#include "api/http/endpoint.h"

/* In api/console/: */
void console_overview_find(struct api_req *r, struct api_resource *res);
void console_overview_render(struct api_req *r, struct buf *out);
void console_service_find(struct api_req *r, struct api_resource *res);
void console_service_render(struct api_req *r, struct buf *out);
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
void maintenance_put(struct api_req *r);
void deregister_put(struct api_req *r);

/* In api/explain/: */
void explain_find(struct api_req *r, struct api_resource *res);
void explain_render(struct api_req *r, struct buf *out);
void access_find(struct api_req *r, struct api_resource *res);
void access_render(struct api_req *r, struct buf *out);
void permissions_find(struct api_req *r, struct api_resource *res);
void permissions_render(struct api_req *r, struct buf *out);
void permissions_put(struct api_req *r);
void console_dns_get(struct api_req *r);

/* In api/history/: */
void events_find(struct api_req *r, struct api_resource *res);
void events_render(struct api_req *r, struct buf *out);
void console_change_find(struct api_req *r, struct api_resource *res);
void console_change_render(struct api_req *r, struct buf *out);
void kv_history_find(struct api_req *r, struct api_resource *res);
void kv_history_render(struct api_req *r, struct buf *out);
void kv_history_delete(struct api_req *r);
void token_name_purge_delete(struct api_req *r);
void kv_undo_put(struct api_req *r);
void feed_get(struct api_req *r);

#endif
