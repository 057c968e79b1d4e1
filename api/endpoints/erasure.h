/* Reports how far the servers have erased purged data from their files (raft/erasure.h).
 *
 * An erasure is identified by the registry index of its purge. No purge has the index 0, so that
 * erasure is never complete. */
#ifndef API_ENDPOINTS_ERASURE_H_
#define API_ENDPOINTS_ERASURE_H_

#include "api/http/endpoint.h"
#include "base/text/json.h"

/* Return whether every server has erased the purge at @index. */
bool erasure_is_complete(struct api_req *r, uint64_t index);
/* Write the progress of every server as a JSON object. */
void erasure_write(struct api_req *r, uint64_t index, struct json *json);
/* Handle GET /v1/x/erasure/INDEX. It needs no permission and no leader. */
void erasure_get(struct api_req *r);

#endif
