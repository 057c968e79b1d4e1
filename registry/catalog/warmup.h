/* Warm-up: a new instance gets its share of the requests little by little.
 *
 * An instance that registers with metadata "warmup" (a duration, such as 60s) has one of
 * WARMUP_STEPS parts of its weight from when its own checks pass, then two, and so on; after that
 * time all of it. It begins anew when a check has failed and passes again, and when a new process
 * takes the instance over. Steps are made by log entries and count by the clock of the log, so all
 * servers tell the same, and each is a change of the service. An instance that moves to another
 * server goes on there. */
#ifndef REGISTRY_WARMUP_H_
#define REGISTRY_WARMUP_H_

#include "registry/query/query.h"

enum { WARMUP_STEPS = 5 };
#define WARMUP_MAX_NS ((int64_t)3600 * 1000000000) /* what is longer, or below 1 s, is none */

/* How long @s takes by its metadata; 0: it has all of its weight always. */
int64_t reg_warmup_ns(const struct reg_service *s);

/* Which part of its weight @s has now, from 1 to WARMUP_STEPS. Inside a bracket of the reader. */
unsigned reg_warmup_step(struct reg_reader *rd, const struct reg_service *s);
/* False: all have WARMUP_STEPS. */
bool reg_warmup_any(struct reg_reader *rd);

/* Any thread. For the leader, when there was no other entry for @idle_ns: true with a command in
 * @cmd that changes nothing but lets time pass, if an instance is warming up. */
bool reg_warmup_due(struct reg *r, uint64_t idle_ns, struct buf *cmd);

/* ---- for registry/ only ---- */

/* While a state is opened. */
struct tx;
void warmup_load(struct reg *r, struct tx *tx);
/* The instance @id on @node may begin to pass, or cease to: its checks have changed, or it is new.
 */
void warmup_note(struct reg *r, struct slice node, struct slice id);
/* Starts the warm-up again if a registration hands the instance @before to a new process. */
void warmup_note_process(struct reg *r,
                         const struct reg_service *before,
                         const struct reg_service *after);
/* The instance @id has moved from one node to another. */
void warmup_follow(struct reg *r, struct slice from, struct slice to, struct slice id);
/* Stores the step that a server reported, in the cache of a client agent. WARMUP_STEPS removes the
 * row. */
void warmup_store_step(struct reg *r, struct slice node, struct slice id, unsigned step);
/* At the end of an entry: see to those, and make the steps that are due. */
void warmup_settle(struct reg *r);

#endif
