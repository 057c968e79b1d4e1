/* Settings as text, by the table of keys: which ones wait for a restart, and which ones the servers
 * of a cluster compare. Secrets never become text. Pure. */
#ifndef AGENT_CONFIG_CONFIG_VALUES_H_
#define AGENT_CONFIG_CONFIG_VALUES_H_

#include <stddef.h>

#include "agent/config/config.h"
#include "base/buf.h"

struct config_key;

/* Appends the value at @at, which has the type of @k. Lists and maps are encoded for comparison
 * only, and a secret appends nothing. */
void config_value_format(struct buf *b, const struct config_key *k, const void *at);
/* Compares two values that have the type of @k. */
bool config_value_equal(const struct config_key *k, const void *a, const void *b);

/* Append the names of keys whose values in @fresh differ from those in @now and count only after a
 * restart, with ", " between them. Both are finished. Returns how many. */
unsigned config_waiting(struct buf *out, const struct config *now, const struct config *fresh);

/* What the other servers are told, as raft/net/shared.h has it: a line "key=value" for each setting
 * that all need alike and that is given, or has a default that counts. */
void config_shared(struct buf *out, const struct config *c);

#endif
