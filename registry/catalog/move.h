/* REG_CMD_MOVE moves one cluster-owned instance to a server that can reach it.
 *
 * The move is optional, so it must do no harm. It is refused with E_BUSY if the new server has
 * failed, if that server uses one of the instance's IDs, or if a session could not follow. It is
 * refused with E_NOTFOUND if the instance is no longer on @from. */
#ifndef REGISTRY_MOVE_H_
#define REGISTRY_MOVE_H_

#include "registry/command.h"

struct reg;

struct reg_move {
    struct slice from; /* node names */
    struct slice to;
    struct slice service_id;
};

void reg_command_move(struct buf *out, const struct reg_move *move);
/* Returns 0 or E_CORRUPT. */
int reg_move_decode(struct slice in, struct reg_move *move);
/* Applies the command. For registry/ only. */
void apply_move(struct reg *r, const struct reg_move *move, struct reg_result *out);

#endif
