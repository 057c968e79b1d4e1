/* What clients registered with this server outlives a time in which the catalog did not have its
 * node: after `rollcall leave`, or a force-leave of a server that was down.
 *
 * In Consul the agent has them on its disk. Here they are in the state that this server had when it
 * ended: they are noted before replication brings it up to date, and put back once the node had to
 * be made anew. Then a check is critical until its next result, as in Consul. Instances that the
 * cluster owns lived on meanwhile; definitions of files are definitions_sync.h's.
 *
 * Replication may remove them from the state at any time after that. They are therefore saved in
 * <data>/registrations until they are registered again, or the node is known to be unchanged. */
#ifndef AGENT_REGISTRATIONS_H_
#define AGENT_REGISTRATIONS_H_

#include "registry/core/reader.h"
#include "registry/port.h"

struct registrations;

/* Notes the registrations that @store has for the node with this ID, and any that an earlier start
 * saved in @dir and did not finish. *@out is NULL if there are none. If the file cannot be read or
 * written, it logs a warning and continues without it. E_NOMEM, E_FULL. */
int registrations_note(struct registrations **out,
                       struct reg *store,
                       const char *node_id,
                       const char *dir);
/* Frees @r, which may be NULL. The file remains for the next start. */
void registrations_free(struct registrations *r);
/* Removes the file and frees @r. Call it when no registration is left to restore. */
void registrations_finish(struct registrations *r);

/* Is the node that was created at @index another one than the one that had them? */
bool registrations_lost(const struct registrations *r, uint64_t index);

/* Write some of them to @node, but what has come back by itself, and wait. *@done: that was all. On
 * an error, which @e explains, the same ones are next. A registration that the catalog rejects is
 * logged and skipped. */
int registrations_put_back(struct registrations *r,
                           const char *node,
                           struct reg_reader *reader,
                           struct reg_proposer *proposer,
                           bool *done,
                           struct errmsg *e);

#endif
