/* The time that passes between log entries, which the leader writes into them (registry/command.h).
 *
 * Goes on where another leader stopped, if this server heard all of its entries. Pure: the caller
 * brings the time, of a clock that only goes forward. Core thread only.
 *
 * Invariant: never more time is told than has passed. */
#ifndef RAFT_PASSING_H_
#define RAFT_PASSING_H_

#include <stdint.h>

struct passing {
    uint64_t told_ns; /* up to here entries have told the time */
    uint64_t index;   /* the last entry, while another server leads */
    uint64_t term;    /* in which this server tells */
};

/* Another server leads, and the last entry here is @index. */
void passing_listen(struct passing *passing, uint64_t index, uint64_t now_ns);
/* Starts to count the time of @term, which this server's entry @first began. Further calls in the
 * same term have no effect. */
void passing_lead(struct passing *passing, uint64_t term, uint64_t first, uint64_t now_ns);
/* This server leads in @term, which its own entry @first began: what the next entry tells, in steps
 * of REG_STEP_NS. What is left over goes into the one after it. */
uint16_t passing_tell(struct passing *passing, uint64_t term, uint64_t first, uint64_t now_ns);

#endif
