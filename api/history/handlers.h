/* The handlers of the history endpoints. api/endpoint_table.c maps the paths to them. */
#ifndef API_HISTORY_HANDLERS_H_
#define API_HISTORY_HANDLERS_H_

#include "api/http/endpoint.h"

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
