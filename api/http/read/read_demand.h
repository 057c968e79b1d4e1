/* For api/ only: reads count for who asks for what (registry/lookups/demand.h). Loop only. */
#ifndef API_HTTP_READ_DEMAND_H_
#define API_HTTP_READ_DEMAND_H_

#include "api/http/request/request.h"

/* What @r reads, for answers that are kept; 0: nothing that is counted. */
uint64_t read_subject(const struct request *r);
void read_count(struct request *r);
/* The kept @answer goes to @client, which has the token @accessor (may be ""). */
void read_count_kept(struct api_loop *a,
                     const struct answer *answer,
                     const unsigned char *client,
                     const char *accessor);

#endif
