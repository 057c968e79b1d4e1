/* Delays requests that show consumers until the lookup statistics of all servers are merged. The
 * serving loop continues meanwhile. For api/http/ only; loop thread only. */
#ifndef API_HTTP_READ_READ_LOOKUPS_H_
#define API_HTTP_READ_READ_LOOKUPS_H_

#include "api/http/request/request.h"

/* Returns false if the read @r needs no merge. Otherwise takes over @r and later calls @then,
 * unless the client disconnects, loses its permission, or receives 503 because too many wait. */
bool read_lookups_wait(struct request *r, void (*then)(struct request *r));

#endif
