/* The handlers of /v1/operator/migration. */
#ifndef API_MIGRATION_HANDLERS_H_
#define API_MIGRATION_HANDLERS_H_

#include "api/http/endpoint.h"

void migration_status_get(struct api_req *r);
/* Serves /v1/operator/migration/ACTION. */
void migration_action_put(struct api_req *r);

#endif
