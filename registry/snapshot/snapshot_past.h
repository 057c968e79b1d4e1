/* The past as two more tables of an archive. Header for registry/ only.
 *
 *     "past"     BE u64 1, 2, ... -> u8 table, u64 number, u8 existed, key as buf_put_bytes()
 *                writes it, value: what a row was before the change @number (mvcc_archive.h)
 *     "journal"  BE u64 0 -> u64 floor, i64 ms: where history begins; then the journal's rows
 *
 * Tables go by their numbers there, as in history itself. */
#ifndef REGISTRY_SNAPSHOT_PAST_H_
#define REGISTRY_SNAPSHOT_PAST_H_

#include "registry/core/state.h"
#include "registry/snapshot/snapshot_parts.h"
#include "registry/snapshot/statefile.h"
#include "registry/storage/mvcc_archive.h"

/* Is it one of the two? */
bool table_is_past(enum table t);

/* As snapshot_each_row(): call @each for their rows; @pos is that of the first. */
void snapshot_each_past(struct tx *tx,
                        const struct state *s,
                        unsigned pos,
                        bool (*each)(void *arg, unsigned pos, struct slice key, struct slice value),
                        void *arg);
/* Encode and decode the value of a row of "past". The decoder returns false if it is malformed. */
void snapshot_version_encode(struct buf *out, const struct mvcc_version *v);
bool snapshot_version_decode(struct slice value, struct mvcc_version *v);
/* Can readers do with the row? Pure. */
bool snapshot_past_good(enum table t, struct slice key, struct slice value);

/* Put a good row of an archive with the header @h into the tables aside. What it could not know of
 * is left out. @g: for all rows of a piece, which live until mvcc_group_end(). */
void restore_put_past(struct reg *r,
                      struct mvcc_group *g,
                      const struct state_header *h,
                      enum table t,
                      struct slice k,
                      struct slice v);
/* All of @h is in its place, and r->state.index is the first of the new state: history begins where
 * the archive's does, and goes on from here. */
void restore_go_on(struct reg *r, const struct state_header *h);

#endif
