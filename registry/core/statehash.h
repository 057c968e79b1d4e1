/* The state hash: what tells a server that its state is not that of the others.
 * Header for registry/ only; what a proposer needs is in store.h.
 *
 * While entries are applied a chain is kept over them and over what they did: type, result, the
 * registry index and every announcement of each command. It begins anew behind each multiple of
 * REG_HASH_EVERY in the Raft index, and its value there is remembered as a mark. The servers
 * compare their marks (raft/membership/divergence.c).
 *
 * It depends on the entries alone: not on how they are grouped into commits, nor on restarts; it is
 * stored with the state. What commands touch, and reg_watch_key(), is part of it: a change there
 * needs another REG_HASH_VERSION. Marks of other versions are not compared, and a server that was
 * updated in the middle of a window makes its next mark at the end of the next one. */
#ifndef REGISTRY_STATEHASH_H_
#define REGISTRY_STATEHASH_H_

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "registry/command.h"
#include "registry/core/store.h"

enum { REG_HASH_VERSION = 7 };

struct state_hash {
    uint64_t chain;
    bool whole;                              /* it began with the window */
    uint64_t checked;                        /* the highest mark that came through the log */
    struct state_mark marks[REG_HASH_MARKS]; /* the newest is last */
};

struct reg;

/* What an empty store has. */
void state_hash_init(struct state_hash *h);
/* The part of the state row. Of another version all that is left is taken, and the chain is not
 * whole, without marks. 0 or E_CORRUPT. */
void state_hash_encode(struct buf *b, const struct state_hash *h);
int state_hash_decode(struct rd *r, struct state_hash *h);

/* An entry comes; the one before was @before. Makes a mark when a window has ended. */
void state_hash_entry(struct state_hash *h,
                      uint64_t before,
                      uint64_t raft_index,
                      uint64_t raft_term,
                      struct slice entry);
/* A command of it has been applied. */
void state_hash_command(struct state_hash *h, uint8_t type, const struct reg_result *result);
/* It announced this watch key. */
void state_hash_touch(struct state_hash *h, uint64_t key);

/* REG_CMD_STATE_HASH: a mark that a leader of the previous release wrote, or an empty command. */
struct state_claim {
    uint8_t version;
    struct state_mark mark;
};
int state_claim_decode(struct slice body, struct state_claim *c); /* 0 or E_CORRUPT */
/* Stores the index of the mark, as the previous release does. */
void apply_state_hash(struct reg *r, const struct state_claim *c, struct reg_result *out);
/* Let reg_state_marks() see what was committed. */
void state_hash_publish(struct reg *r);

#endif
