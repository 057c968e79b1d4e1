/* Removes the start of the Raft log on request, before a regular snapshot would. For raft/ only.
 * The functions run on the core thread, or before it starts. */
#ifndef RAFT_TRIM_H_
#define RAFT_TRIM_H_

#include "registry/cluster.h"

struct repl;

struct trim {
    uint64_t first;        /* the entry with which the log must start; 0: nothing is requested */
    uint64_t requested_ms; /* the time of that request */
    struct reg_proposal noop;
    bool is_noop_busy;
    uint64_t noop_ms; /* the earliest time of the next empty entry */
};

/* Requests a checkpoint, and the removal of all entries before @first. A failed checkpoint is
 * logged, and not repeated. */
void trim_request(struct repl *repl, uint64_t first);
/* Returns true until the snapshot for the last request has ended. */
bool trim_is_pending(const struct repl *repl);
void trim_step(struct repl *repl);

#endif
