/* The remaining time of TTL checks that have had no heartbeat since a restart or a move.
 *
 * The owning server saves it with REG_CMD_SAVE_TTLS, so that the next restart or move does not
 * grant a whole TTL again (healthcheck/ttl_saver.h). A result or a registration of the check
 * deletes the saved time. Snapshots omit it, and no command's result depends on it. */
#ifndef REGISTRY_CATALOG_CONTINUITY_SAVED_TTL_H_
#define REGISTRY_CATALOG_CONTINUITY_SAVED_TTL_H_

#include "registry/query/query.h"

struct reg;

enum { REG_SAVED_TTLS_MAX = 512 }; /* checks in one command */

/* REG_CMD_SAVE_TTLS. It skips a check that has left @node or is critical. */
struct reg_save_ttls {
    struct slice node;
    struct slice entries; /* of reg_save_ttls_add() */
};

/* Appends a check to @entries. @remaining_ms is not 0. */
void reg_save_ttls_add(struct buf *entries,
                       struct slice check_id,
                       uint64_t create_index,
                       uint64_t remaining_ms);
void reg_command_save_ttls(struct buf *out, const struct reg_save_ttls *message);
/* Returns 0 or E_CORRUPT. */
int reg_save_ttls_decode(struct slice in, struct reg_save_ttls *message);

/* Returns the saved milliseconds of a check, or 0. Call it in a read transaction. */
uint64_t reg_saved_ttl_ms(struct reg_reader *rd, struct slice check_id, uint64_t create_index);

/* ---- for registry/ only ---- */

void apply_save_ttls(struct reg *r, const struct reg_save_ttls *c, struct reg_result *out);
/* Deletes the saved time of @check, if it has one. */
void saved_ttl_delete(struct reg *r, const struct reg_check *check);

#endif
