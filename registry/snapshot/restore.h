/* Restoring an archive, in two ways. Header for registry/ only.
 *
 * From feature version 3 on (restore_aside.c) the rows go into tables aside as they come, and the
 * end lets these take the place of what there is. So it takes as long with 10 GB of keys as with
 * one. Before that (apply_restore.c), while an older server is in the cluster, the pieces wait in
 * T_STAGE, and the end puts every row in its place. Both come to the same state.
 *
 * From FEATURE_RESTORE_MERGE on, the end merges the live state into the restored one
 * (restore_merge.h). Below that it registers the entries of servers again (owner_restore.c). */
#ifndef REGISTRY_RESTORE_H_
#define REGISTRY_RESTORE_H_

#include "registry/core/state.h"
#include "registry/snapshot/statefile.h"

/* Applies one of the three commands of a restore. */
void apply_restore(struct reg *r, const struct reg_restore *c, struct reg_result *out);

/* Put the row (@k, @v) of @t, which are not in the map, in its place in the tables that @r->tx
 * shows, with the rows that lead to it. */
void restore_put_row(struct reg *r, enum table t, struct slice k, struct slice v);
/* What was left for later of the state before (registry/gc/) is gone with it. */
void restore_drop_lag(struct reg *r);
/* The tables hold the rows of an archive with the header @h: all that is left to do. @gathered: by
 * owner_gather(), before. */
void restore_finish(struct reg *r,
                    const struct reg_restore *c,
                    const struct state_header *h,
                    struct slice gathered,
                    struct reg_result *out);

/* The counterpart of restore_finish() from FEATURE_RESTORE_MERGE on. It first replaces the tables
 * with the shadow tables, as planned by restore_before_entry(). */
void restore_switch(struct reg *r,
                    const struct reg_restore *c,
                    const struct state_header *h,
                    uint8_t options,
                    struct reg_result *out);
/* Returns true if a restore with these REG_RESTORE_* @options replaces @t. @past: it also replaces
 * the history. */
bool restore_replaces(enum table t, uint8_t options, bool past);
/* Returns true if @t stays although restore_replaces() names it. Restored user events would run
 * their handlers again. */
bool restore_keeps(const struct reg *r, enum table t);

/* restore_history.c: lists in the empty @plan the rows that differ between the tables and the
 * shadow tables. @plan stays empty if the comparison or the exchange would take too long. */
void restore_plan_exchange(struct reg *r, uint8_t options, struct buf *plan);
/* Exchanges those rows between the tables and the shadow tables. History records the changes. */
void restore_exchange(struct reg *r, struct slice plan);
/* Lets history record the rows of @t before this command calls tx_clear(), which it cannot see. */
void restore_record_table(struct reg *r, enum table t);

/* restore_capture.c: serves reg_restore_capture() for the restore @id. Between two transactions. */
void restore_capture(struct reg *r, uint64_t id);

void aside_begin(struct reg *r,
                 const struct reg_restore *c,
                 uint8_t options,
                 struct reg_result *out);
/* False: no such restore is under way here. */
bool aside_add(struct reg *r, const struct reg_restore *c);
bool aside_end(struct reg *r, const struct reg_restore *c, struct reg_result *out);

/* Before an entry is applied, with what came before it in the transaction. One that begins or ends
 * a restore gets a transaction of its own: only there may tables change places, and be others. */
void restore_before_entry(struct reg *r, struct slice entry);
/* After an entry: forget a restore that nobody goes on with. */
void restore_reap(struct reg *r);

#endif
