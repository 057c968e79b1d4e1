/* The Raft id of a server follows from its node id, so a server that knows one knows the other. */
#ifndef AGENT_RAFT_ID_H_
#define AGENT_RAFT_ID_H_

#include <stdint.h>

#include "base/slice.h"

/* Both halves of the UUID @uuid, in any case, folded into one; never 0 for a UUID. 0: @uuid is
 * none. It is stored in the log, so this may not change. Pure; any thread. */
uint64_t raft_id_of(struct slice uuid);

#endif
