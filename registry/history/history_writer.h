/* Keeping history: the writer's part. Header for registry/ only. */
#ifndef REGISTRY_HISTORY_HISTORY_WRITER_H_
#define REGISTRY_HISTORY_HISTORY_WRITER_H_

#include "registry/history/history.h"
#include "registry/state.h"

/* An entry begins, with r->wall_ns, @passed_ns after the previous one by the log clock. */
void history_entry_begin(struct reg *r, int64_t passed_ns);
/* A command of it is about to be applied, with the index r->state.index; @by: its author
 * (author.h).
 */
void history_command(struct reg *r, struct slice by);
void apply_history(struct reg *r, const struct reg_history_op *c, struct reg_result *out);
/* It ends: is there too much of the past? */
void history_entry_end(struct reg *r);
/* Between two transactions, by whoever has the turn: the data file gets what is in memory only. */
void history_flush(struct reg *r);
/* Between two entries: forget some of what is too old, until @until_ns (monotonic). How far that is
 * differs from server to server, and shows nowhere. True: there is more. */
bool history_expire(struct reg *r, uint64_t until_ns);
/* Others have written. If that may have been a version that keeps none: begin anew with the next
 * entry. */
void history_validate(struct tables *t);
/* What is remembered begins now; or with @index, at @ms. */
void history_restart(struct reg *r);
void history_restart_at(struct reg *r, uint64_t index, int64_t ms);
/* Where that is; false: nothing is remembered. */
bool history_floor(struct tx *tx, uint64_t *index, int64_t *ms);

#endif
