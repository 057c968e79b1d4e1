/* The client agents that ignore splits for lookups, because their release is too old.
 *
 * The catalog has the feature version of each agent, so every server finds the same agents. An
 * agent that has failed or left is not counted until it returns. */
#ifndef API_GATEWAYS_SPLIT_AGENTS_H_
#define API_GATEWAYS_SPLIT_AGENTS_H_

#include "api/http/endpoint.h"
#include "registry/query/members.h"

/* Calls @visit for the first @max of these agents, and returns the number of all. It ignores the
 * reader's permissions. Call it inside a read transaction. */
unsigned split_agents_each_outdated(struct reg_reader *reader,
                                    unsigned max,
                                    void (*visit)(void *arg, const struct reg_member *agent),
                                    void *arg);

/* If there are such agents, appends a warning without a final period, and returns true. It names
 * only agents that @caller may read. Call it inside a read transaction. */
bool split_agents_describe(struct buf *out, struct reg_reader *reader, const struct acl *caller);

/* Returns why a split must not start to apply to lookups, or NULL. The text names only agents that
 * the caller may read, and the request owns it. Call it outside a read transaction. */
const char *split_agents_refusal(struct api_req *r);

#endif
