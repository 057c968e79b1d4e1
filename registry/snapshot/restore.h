/* Restoring an archive. Header for registry/ only.
 *
 * The rows go into shadow tables as they arrive (restore_aside.c). The last command exchanges those
 * with the live tables, so it takes as long with 10 GB of keys as with one key. It then merges the
 * live state into the restored one (restore_merge.h). */
#ifndef REGISTRY_RESTORE_H_
#define REGISTRY_RESTORE_H_

#include "registry/core/state.h"
#include "registry/snapshot/statefile.h"

/* Applies one of the three commands of a restore. */
void apply_restore(struct reg *r, const struct reg_restore *c, struct reg_result *out);

/* Put the row (@k, @v) of @t, which are not in the map, in its place in the tables that @r->tx
 * shows, with the rows that lead to it. */
void restore_put_row(struct reg *r, enum table t, struct slice k, struct slice v);

/* Completes a restore. It replaces the tables with the shadow tables, as planned by
 * restore_before_entry(), and merges the live state. */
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
bool restore_keeps(enum table t);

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
/* Deletes the staged rows of a restore that has no shadow tables. Only the converter meets them. */
void restore_drop_staged(struct reg *r);
/* After an entry: forget a restore that nobody goes on with. */
void restore_reap(struct reg *r);

#endif
