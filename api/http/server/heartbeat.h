/* Admits heartbeats (API_HEARTBEAT) only while this server is in contact with a leader.
 *
 * With contact, a heartbeat costs nothing extra. During an election it waits in the read barrier.
 * Once contact is lost it fails, so that its client can use another server within its TTL.
 *
 * A request with the header X-Require-Leader never waits: it fails with 503 without contact. A
 * proxy without health checks uses this to find a server that has a leader. */
#ifndef API_HTTP_SERVER_HEARTBEAT_H_
#define API_HTTP_SERVER_HEARTBEAT_H_

#include "api/http/request/request.h"

/* Calls @next, now or later, unless it fails @r. Other requests than those above pass at once. */
void heartbeat_admit(struct request *r, void (*next)(struct request *r));

/* Ends the wait of @r in the read barrier if it is a heartbeat and contact is lost. The serving
 * thread calls this every second, so it also works while the Raft core is stalled. */
void heartbeat_tick(struct request *r);

#endif
