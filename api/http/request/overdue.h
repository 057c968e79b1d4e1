/* Recognizes requests that waited through a long stall of this server. */
#ifndef API_HTTP_OVERDUE_H_
#define API_HTTP_OVERDUE_H_

#include <stdbool.h>

struct request;

/* Returns true if @r spent at least the hold timeout in the latest stall of this server, including
 * the time for which it was unread in its socket. Call it on the thread that serves @r. */
bool request_is_overdue(const struct request *r);

#endif
