/* The halves are combined by exclusive or: of a random UUID, 120 bits are random. */
#include "agent/reconciler/raft_id.h"

#include "base/rand.h"

uint64_t raft_id_of(struct slice uuid)
{
    if (!uuid_valid(uuid)) {
        return 0;
    }
    const uint64_t id = uuid_fold(uuid);
    return id == 0 ? 1 : id;
}
