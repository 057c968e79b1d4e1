/* The requests to PUT /v1/x/maintenance that name no service. This header is only for
 * api/console/maintenance.c. */
#ifndef API_CONSOLE_MAINTENANCE_SCOPE_H_
#define API_CONSOLE_MAINTENANCE_SCOPE_H_

#include "api/console/bulk.h"

#define MAINTENANCE_DEFAULT_REASON(noun)         \
    "Maintenance mode is enabled for this " noun \
    ", but no reason was provided. This is a default message."

/* Changes the maintenance of the request's Node or Host, and responds. */
void maintenance_scope_change(struct api_req *r);
/* Plans the end of the saved period @check. */
void maintenance_scope_end_saved(struct api_req *r, bool is_host, const struct reg_check *check);

#endif
