/* A batch of commands, which is one entry of the Raft log. The functions are pure.
 *
 *     u8 format (1) | u8 feature version | u16 elapsed | u32 count | i64 wall_ns | commands |
 * padding
 *
 * A batch has two times. wall_ns is the leader's wall clock, which can jump and is used only for
 * dates. Durations use `elapsed`, the time since the previous entry, in steps of REG_STEP_NS. It is
 * at most 17 minutes, and 0 if a new leader does not know it. A duration can therefore become
 * longer, but never shorter. */
#ifndef REGISTRY_BATCH_H_
#define REGISTRY_BATCH_H_

#include "registry/command.h"

#define REG_STEP_NS ((int64_t)16000000)

enum {
    REG_BATCH_HEADER = 16, /* bytes before the first command */
    REG_BATCH_COMMANDS_MAX = 512,
    REG_BATCH_SIZE_MAX = 256 * 1024 /* bytes; a larger command gets an entry of its own */
};

/* Call these before and after appending the commands to the empty buffer @b. The second pads the
 * batch with zeros to a multiple of 8 bytes, as libraft requires. */
void reg_batch_begin(struct buf *b, int64_t wall_ns);
void reg_batch_end(struct buf *b, uint32_t count);
/* These change a field of an encoded batch. The defaults are FEATURE_VERSION and 0. */
void reg_batch_set_feature_version(char *batch, uint8_t version);
void reg_batch_set_elapsed(char *batch, uint16_t steps);

/* A cursor over a batch. */
struct reg_batch {
    uint8_t feature_version;
    uint16_t elapsed;
    uint32_t count; /* the commands that are left */
    int64_t wall_ns;
    struct rd rest;
};
/* Returns 0 or E_CORRUPT. */
int reg_batch_open(struct slice entry, struct reg_batch *batch);
/* Reads the next command. Returns 0, E_EOF after the last command, or E_CORRUPT. */
int reg_batch_next(struct reg_batch *batch, struct reg_command *out);

#endif
