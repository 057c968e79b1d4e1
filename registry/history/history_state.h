/* Access to the in-memory state of the retention of history, for the rest of registry/. The
 * functions run on the writer thread, unless their comment says otherwise. */
#ifndef REGISTRY_HISTORY_HISTORY_STATE_H_
#define REGISTRY_HISTORY_HISTORY_STATE_H_

#include "registry/state.h"

/* Return the initial state, or NULL if memory is exhausted. */
struct history_state *history_state_new(const struct reg_options *options);
/* Free @history, which may be NULL. */
void history_state_free(struct history_state *history);

/* Return the size limit of the history in bytes, or 0 if history is disabled. Any thread. */
uint64_t history_size_max(const struct reg *reg);
/* Return whether expired rows may await deletion. */
bool history_has_garbage(const struct reg *reg);
/* Note that the tables were opened or replaced. They may hold history that is now disabled. */
void history_on_new_tables(struct reg *reg);

#endif
