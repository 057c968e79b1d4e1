/* Superseded instances: cluster-owned entries whose ID has been registered again at another
 * address.
 *
 * Entries share an ID if they are equal without the address suffix (shared_id_plain()). An older
 * entry is removed in one of two ways:
 *
 * - REG_CMD_SUPERSEDE removes it after the leader has found that it no longer responds
 *   (agent/reconciler/stale_entries.h).
 * - A registration with REG_REG_UNIQUE_ID replaces it in the same command.
 *
 * Entries are ordered by their latest registration (registry/core/registered.h). */
#ifndef REGISTRY_SUPERSEDED_H_
#define REGISTRY_SUPERSEDED_H_

#include "registry/core/registered.h"
#include "registry/query/query.h"

enum { REG_REPLACED_MAX = 128 }; /* entries that one registration command replaces */

/* The beginning of the note with which the leader signs a removal. */
#define REG_SUPERSEDED_NOTE "Superseded:"

/* REG_CMD_SUPERSEDE. The result's `ok` is true if the entry was removed. It is false if the entry
 * or one of its checks was written after @decided_index, or if the successor no longer exists. */
struct reg_supersede {
    struct slice node;
    struct slice id;
    struct slice successor_node;
    struct slice successor_id;
    uint64_t decided_index; /* registry index of the state on which the decision is based */
};

void reg_command_supersede(struct buf *out, const struct reg_supersede *message);
/* Returns 0 or E_CORRUPT. */
int reg_supersede_decode(struct slice in, struct reg_supersede *message);

/* Returns true if registering @s with REG_REG_UNIQUE_ID replaces @other. */
bool reg_is_replaced_by(const struct reg_service *other, const struct reg_service *s);
/* Visits each entry that @s replaces with REG_REG_UNIQUE_ID. Call it in a read transaction. */
void reg_each_replaced(struct reg_reader *rd,
                       const struct reg_service *s,
                       void (*visit)(void *arg, const struct reg_service *old),
                       void *arg);

/* ---- for the state machine only ---- */

void apply_supersede(struct reg *r, const struct reg_supersede *c, struct reg_result *out);
/* Returns true if applying @c replaces @other. */
bool superseded_by(const struct reg_register *c, const struct reg_service *other);
/* Removes the entries that @c replaces. Returns false if the registration must not continue: then
 * @out has an error, or its `ok` is false because the command has to be sent again. */
bool superseded_replace(struct reg *r, const struct reg_register *c, struct reg_result *out);
/* Records that a client has registered the instance @id on @node in this command. */
void superseded_note_registration(struct reg *r, struct slice node, struct slice id);

#endif
