/* The handlers of /v1/x that api/endpoint_table.c names: what people ask, and the console shows.
 * Their answers are in docs/reference/api/console.md. */
#ifndef API_CONSOLE_HANDLERS_H_
#define API_CONSOLE_HANDLERS_H_

#include "api/http/endpoint.h"

/* GET x/explain */
void explain_find(struct api_req *r, struct api_resource *res);
void explain_render(struct api_req *r, struct buf *out);
/* GET x/gateways */
void gateways_find(struct api_req *r, struct api_resource *res);
void gateways_render(struct api_req *r, struct buf *out);
/* GET x/access */
void access_find(struct api_req *r, struct api_resource *res);
void access_render(struct api_req *r, struct buf *out);
/* GET and PUT x/permissions */
void permissions_find(struct api_req *r, struct api_resource *res);
void permissions_render(struct api_req *r, struct buf *out);
void permissions_put(struct api_req *r);
/* GET x/complete */
void complete_find(struct api_req *r, struct api_resource *res);
void complete_render(struct api_req *r, struct buf *out);
/* GET x/events */
void events_find(struct api_req *r, struct api_resource *res);
void events_render(struct api_req *r, struct buf *out);
/* GET x/kv-history/ */
void kv_history_find(struct api_req *r, struct api_resource *res);
void kv_history_render(struct api_req *r, struct buf *out);
void kv_history_delete(struct api_req *r);
/* PUT x/kv-undo/ */
void kv_undo_put(struct api_req *r);
/* GET x/dns */
void console_dns_get(struct api_req *r);
/* DELETE x/who/ */
void token_name_purge_delete(struct api_req *r);
/* GET x/kv-search */
void kv_search_find(struct api_req *r, struct api_resource *res);
void kv_search_render(struct api_req *r, struct buf *out);
/* GET x/feed */
void feed_get(struct api_req *r);
/* PUT x/maintenance, x/deregister */
void maintenance_put(struct api_req *r);
void deregister_put(struct api_req *r);
/* GET x/overview */
void console_overview_find(struct api_req *r, struct api_resource *res);
void console_overview_render(struct api_req *r, struct buf *out);
/* GET x/service/ */
void console_service_find(struct api_req *r, struct api_resource *res);
void console_service_render(struct api_req *r, struct buf *out);
/* GET x/list/ */
void listing_find(struct api_req *r, struct api_resource *res);
void listing_render(struct api_req *r, struct buf *out);
/* GET x/tape */
void console_histogram_find(struct api_req *r, struct api_resource *res);
void console_histogram_render(struct api_req *r, struct buf *out);
/* GET x/change */
void console_change_find(struct api_req *r, struct api_resource *res);
void console_change_render(struct api_req *r, struct buf *out);
/* GET x/search */
void console_search_find(struct api_req *r, struct api_resource *res);
void console_search_render(struct api_req *r, struct buf *out);

#endif
