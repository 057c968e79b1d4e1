/* Commands that the agent itself sends through the log, one after the other. */
#ifndef AGENT_PROPOSE_H_
#define AGENT_PROPOSE_H_

#include "base/err.h"
#include "registry/port.h"

/* Send @cmd, which stays the caller's, and wait until it is applied and visible to readers. Any
 * thread but one that serves the log itself. *@out, if not NULL, is the result; a command that was
 * refused is an error, @e says why. */
int propose_and_wait(struct reg_proposer *proposer,
                     struct buf *cmd,
                     struct reg_result *out,
                     struct errmsg *e);
/* Like propose_and_wait(), with the secret that authorizes the command of a client agent. */
int propose_with_token(struct reg_proposer *proposer,
                       struct buf *cmd,
                       struct slice token,
                       struct reg_result *out,
                       struct errmsg *e);

/* Returns true if the error @rc of a proposal means that any other command would fail too. */
static inline bool propose_is_unavailable(int rc)
{
    return rc == E_NOTLEADER || rc == E_TIMEOUT || rc == E_UNKNOWN || rc == E_CANCELED;
}

/* A proposer for the decisions of a leader. It binds each command to the term in which the leader
 * looked at the cluster, and refuses commands with E_NOTLEADER once that look is out of date. */
struct leader_proposer {
    struct reg_proposer proposer; /* pass this to the code that decides */
    struct reg_proposer *next;
    uint64_t term;
    uint64_t until_ms;
};

/* Prepares @leader for decisions that are based on the state of the cluster now, in @term. */
void leader_proposer_init(struct leader_proposer *leader, struct reg_proposer *next, uint64_t term);

#endif
