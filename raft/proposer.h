/* Which proposals share a log entry, and their bytes. Pure; core thread only.
 *
 * Owns the proposals that wait for the entry in flight. Proposals leave in the order they came. An
 * entry takes at most REG_BATCH_COMMANDS_MAX commands and REG_BATCH_SIZE_MAX bytes; a command that
 * is larger goes alone. The caller bounds how many wait (the core's queue does). */
#ifndef RAFT_PROPOSER_H_
#define RAFT_PROPOSER_H_

#include <stddef.h>
#include <stdint.h>

#include "base/list.h"
#include "registry/port.h"

struct proposer {
    struct list waiting; /* struct reg_proposal by reply.link */
    size_t count;
};

/* One entry: its bytes and whose they are. */
struct proposer_batch {
    struct list proposals;
    unsigned count;
    char *entry; /* malloc()ed, exactly @len bytes, a multiple of 8 */
    size_t len;
};

/* A perishable proposal never waits longer than this. Commands that another server forwarded are
 * perishable, and that server reports an unknown outcome after CORE_CALL_MS. */
enum { PROPOSER_PERISHABLE_MAX_MS = 7000 };

/* The state of the server that decides whether a waiting proposal is still valid. */
struct proposer_state {
    uint64_t now_ms;
    uint64_t term;        /* term of the current leader; 0: no leader is known */
    uint64_t hold_ms;     /* rpc_hold_timeout */
    uint64_t progress_ms; /* on the leader, when it started its last entry; otherwise 0 */
    bool can_forward;     /* another server leads, and has just sent a heartbeat */
};

void proposer_init(struct proposer *proposer);
void proposer_add(struct proposer *proposer, struct reg_proposal *proposal);
/* The oldest proposal, out of the queue; NULL when none waits. */
struct reg_proposal *proposer_take(struct proposer *proposer);

/* Proposals that were taken and could not be used: they are the oldest again, in their order. */
void proposer_put_back(struct proposer *proposer, struct list *proposals, size_t n);

/* Moves the proposals that are no longer valid to @stale; struct reg_proposal has the rules. Stops
 * after @n valid proposals. Call it before proposals are joined into an entry or forwarded. */
void proposer_drop_stale(struct proposer *proposer,
                         const struct proposer_state *state,
                         size_t n,
                         struct list *stale);

/* Join the oldest proposals into an entry stamped @wall_ns, with the feature version @rules. At
 * least one must wait. Returns 0: the batch owns them and the entry. E_NOMEM: nothing changed. */
int proposer_join(struct proposer *proposer,
                  int64_t wall_ns,
                  uint8_t rules,
                  struct proposer_batch *batch);

#endif
