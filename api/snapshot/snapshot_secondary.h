/* The parts of a restore that concern only a secondary datacenter. */
#ifndef API_SNAPSHOT_SNAPSHOT_SECONDARY_H_
#define API_SNAPSHOT_SNAPSHOT_SECONDARY_H_

#include "api/http/endpoint.h"

/* Returns true if the primary datacenter is reachable, but the first replication has not completed.
 * It first waits a few seconds for that replication, so call it on the restore's thread. */
bool snapshot_secondary_is_behind(const struct api_server *server);

#endif
