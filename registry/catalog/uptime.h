/* Measures how long the cluster has been running since a registry index.
 *
 * A check stores the index and the wall-clock time of its last status change. The wall clock can
 * jump, and it advances while the cluster is stopped, so it must not decide a deregistration.
 * Instead, servers that run a deregistration timer propose REG_CMD_UPTIME periodically. Each of
 * these commands records a mark: its registry index and the uptime by the log clock (log_clock.c).
 *
 * A measured duration can be shorter than the real one, but never longer. */
#ifndef REGISTRY_UPTIME_H_
#define REGISTRY_UPTIME_H_

#include "registry/query/query.h"

struct reg;

/* Encodes the command. The uptime advances by at most @step_max_ms: a longer gap since the previous
 * mark means that the cluster had no leader, or that no timer was running. */
void reg_command_uptime(struct buf *b, uint32_t step_max_ms);
/* Returns 0 or E_CORRUPT. */
int reg_uptime_decode(struct slice body, uint32_t *step_max_ms);
/* Applies the command. For registry/ only. */
void apply_uptime(struct reg *r, const uint32_t *step_max_ms, struct reg_result *out);

/* Returns the milliseconds of uptime since the command @index. Call it in a read transaction. */
uint64_t reg_uptime_since_ms(struct reg_reader *rd, uint64_t index);

#endif
