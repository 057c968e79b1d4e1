/* The server block for nginx, which uses the variables of nginx.c. */
#ifndef API_GATEWAYS_FORMATS_NGINX_SERVER_H_
#define API_GATEWAYS_FORMATS_NGINX_SERVER_H_

#include "api/gateways/gateway_plan.h"

/* Appends the block if there is ?listen=. Without it, the user maintains the block. Reports the
 * restrictions that the block may not check. */
void nginx_server_render(struct gateway_plan *plan, struct buf *out);

#endif
