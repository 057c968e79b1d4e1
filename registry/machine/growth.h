/* Estimates how a command would change the size of the state, for admission at a size limit.
 *
 * The estimate compares the records of the command with those in this server's store, and assumes
 * that the command succeeds. It counts encoded records, not pages or indexes. It decides only
 * whether a command is proposed, so servers need not agree on it. */
#ifndef REGISTRY_MACHINE_GROWTH_H_
#define REGISTRY_MACHINE_GROWTH_H_

#include "registry/core/reader.h"

/* Bytes that one session or lock may add and still use the reserve. Maintenance checks and check
 * outputs of up to this size are not counted at all: the existing records limit their number. */
enum { GROWTH_SMALL = 4096 };

struct growth {
    uint64_t added; /* bytes of new and larger records, except those in @locks */
    uint64_t freed; /* bytes of deleted and smaller records; may be too low */
    uint64_t locks; /* bytes of small sessions and locks */
    int live;       /* change in the number of checks and sessions, except maintenance */
    bool sets_keys; /* it writes a value other than by a lock operation */
};

/* Estimates the growth by @command, which is encoded with its length and may be signed. Call it
 * outside of a read bracket. Returns 0, E_NOMEM or E_CORRUPT. */
int growth_estimate(struct reg_reader *rd, struct slice command, struct growth *out);

#endif
