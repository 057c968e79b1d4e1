/* Marks tell a client agent what others did with its services and checks.
 *
 * A missing record is no evidence of a deregistration, because a recovery can lose a write. An
 * unexpected record is no evidence of an undo either. Both actions therefore leave a mark. Each
 * entry has at most one, and an agent's own commands leave none.
 *
 * The catalog API leaves no mark, so the agent registers such an entry again, as in Consul.
 *
 * Marks belong to a node ID, and outlive the node. They identify an entry by a hash, because other
 * agents that subscribe to the node receive them too. */
#ifndef REGISTRY_CATALOG_AGENT_MARKS_H_
#define REGISTRY_CATALOG_AGENT_MARKS_H_

#include "registry/core/reader.h"

/* For how long an agent keeps the definition of a deregistered entry for an undo. */
enum { REG_AGENT_UNDO_MS = 24 * 3600 * 1000 };

enum reg_mark_action { REG_MARK_DEREGISTERED, REG_MARK_RESTORED, REG_MARK_ACTIONS };

struct reg_mark {
    uint64_t entry; /* reg_mark_entry() */
    uint64_t index; /* of the command */
    uint8_t action; /* enum reg_mark_action */
};

uint64_t reg_mark_entry(bool is_service, struct slice id);
/* Appends the encoded marks of a node to @out. Call it in a read transaction. */
void reg_marks_read(struct reg_reader *rd, struct slice node_id, struct buf *out);
/* Decodes the next mark. Returns false at the end, or if the input is invalid. */
bool reg_marks_next(struct rd *in, struct reg_mark *out);

/* ---- for the state machine only ---- */

/* Marks @entry if it exists and a client agent owns it. */
void agent_marks_add(struct reg *r,
                     const struct reg_deregister *entry,
                     enum reg_mark_action action);
/* Marks the check @id as deregistered, although the catalog lacks it and perhaps its node. */
void agent_marks_add_check(struct reg *r, struct slice node_id, struct slice id);
/* Before FEATURE_AGENT_RESYNC, a deletion through the catalog API leaves a mark with another hash,
 * which only the previous release reads. */
void agent_marks_add_conditional(struct reg *r, const struct reg_deregister *entry);
/* Deletes some expired marks. Call it once for each log entry. */
void agent_marks_expire(struct reg *r);

#endif
