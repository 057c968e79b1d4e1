/* Records and expires history while log entries are applied. For registry/ only. The functions run
 * on the writer thread, unless their comment says otherwise. */
#ifndef REGISTRY_HISTORY_HISTORY_WRITER_H_
#define REGISTRY_HISTORY_HISTORY_WRITER_H_

#include "registry/core/state.h"
#include "registry/history/history.h"

/* Return the initial state, or NULL if memory is exhausted. free() releases it. */
struct history_state *history_state_new(const struct reg_options *options);
/* Return the size limit of the history in bytes, or 0 if history is disabled. Any thread. */
uint64_t history_size_max(const struct reg *reg);
/* Return whether expired rows may await deletion. */
bool history_has_garbage(const struct reg *reg);
/* Note that the tables were opened or replaced. They may hold history that is now disabled. */
void history_on_new_tables(struct reg *reg);
/* Start to shrink the history in @tx if it exceeds the size limit. Call it when the store opens. */
void history_load(struct reg *reg, struct tx *tx);

/* Start an entry at reg->wall_ns, @elapsed_ns after the previous one by the log clock. */
void history_entry_begin(struct reg *reg, int64_t elapsed_ns);
/* Start the command with the index reg->state.index. @author is encoded as in author.h. */
void history_command(struct reg *reg, struct slice author);
/* Finish the entry, and check the age and size limits. */
void history_entry_end(struct reg *reg);
void apply_history(struct reg *reg, const struct reg_history_op *op, struct reg_result *out);
void history_apply_purge(struct reg *reg, const struct reg_history_op *op);

/* Delete expired rows between two entries, until the monotonic time @until_ns. The progress differs
 * between servers, and no reader can observe it. Returns true if rows remain. */
bool history_expire(struct reg *reg, uint64_t until_ns);
/* Delete some expired rows, on any thread that holds the writer's turn. @restart starts a pass over
 * all rows. Returns true until that pass is complete. */
bool history_expire_for_erasure(struct reg *reg, bool restart);
/* Add the journal's new rows to the change log's index if enough have accumulated, between two
 * entries and until the monotonic time @until_ns. Returns true if rows remain. */
bool changelog_index_update(struct reg *r, uint64_t until_ns);
/* Write the history that is only in memory, on any thread that holds the writer's turn. */
void history_flush(struct reg *reg);

/* If a release without history may have written @tables, restart history with the next entry. */
void history_validate(struct tables *tables);
/* Set the floor to the current index, or to @index at the time @ms. */
void history_restart(struct reg *reg);
void history_restart_at(struct reg *reg, uint64_t index, int64_t ms);

#endif
