/* For api/ only: reads count for who asks for what (registry/lookups/demand.h). Loop only. */
#ifndef API_HTTP_READ_DEMAND_H_
#define API_HTTP_READ_DEMAND_H_

#include "api/http/request/request.h"

/* The client of a lookup. */
struct demand_client {
    struct caller caller;
    bool is_from_wan;
    bool has_own_token; /* an agent's default token does not identify its callers */
};

struct demand_client read_demand_client(const struct request *r);
/* Counts @read, whose subject, service and protocol are set, as a lookup by @client with the token
 * @accessor, which may be NULL. */
void read_count_client(struct api_loop *a,
                       const struct demand_client *client,
                       const char *accessor,
                       struct demand_read *read);

/* What @r reads, for answers that are kept; 0: nothing that is counted. */
uint64_t read_subject(const struct request *r);
void read_count(struct request *r);
/* The kept @answer goes to the sender of @head at @peer. @accessor is that of the token in @head,
 * or "". */
void read_count_kept(struct api_loop *a,
                     const struct answer *answer,
                     const struct http_head *head,
                     const unsigned char *peer,
                     const char *accessor);

#endif
