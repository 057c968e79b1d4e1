/* The limits on the size of a snapshot that is restored. Any thread may call the functions. */
#ifndef REGISTRY_DISK_RESTORE_ROOM_H_
#define REGISTRY_DISK_RESTORE_ROOM_H_

#include "registry/core/store.h"

/* These return the largest state.bin for the size limit @state_max, or for no limit if that is 0.
 * It is slightly larger, because a state can exceed its limit. The second includes the history. */
uint64_t reg_restore_max(uint64_t state_max);
uint64_t reg_restore_max_past(const struct reg *r, uint64_t state_max);
/* Returns 0 if the disk has space for a second state of @bytes, and otherwise E_NOSPACE. @fd is the
 * snapshot file, on the same disk. */
int reg_restore_room(struct reg *r, int fd, uint64_t bytes, struct errmsg *e);
/* Does the same when @fd has only the beginning of a file of @announced bytes (0: unknown). It can
 * also return E_TOOBIG, and returns 0 if it cannot decide yet. */
int reg_restore_look(struct reg *r,
                     int fd,
                     uint64_t announced,
                     uint64_t state_max,
                     struct errmsg *e);

#endif
