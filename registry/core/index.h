/* The indexes of blocking queries, and the notification of watchers. Only registry/ may use this
 * header. Readers get an index from gc/live_index.h.
 *
 * The state hash includes each notification, so their number and order are part of the format. */
#ifndef REGISTRY_CORE_INDEX_H_
#define REGISTRY_CORE_INDEX_H_

#include "registry/core/state.h"

/* Sets the index of a resource to the current index, and notifies its watchers. */
void index_bump(struct reg *r, enum reg_watch_kind kind, struct slice name);
/* Removes the index of a deleted resource, and notifies its watchers. */
void index_drop(struct reg *r, enum reg_watch_kind kind, struct slice name);
/* These only notify the watchers: of a resource that has no index, and of a KV key. */
void index_touch(struct reg *r, enum reg_watch_kind kind, struct slice name);
void index_touch_key(struct reg *r, struct slice kv_key);
/* Notifies the watchers on this server only. It changes neither the state nor its hash, so it needs
 * no feature version. */
void index_notify(struct reg *r, enum reg_watch_kind kind, struct slice name);

/* Returns the index in the row of a resource, or 0 if it has no row. */
uint64_t index_stored(struct tx *tx, enum reg_watch_kind kind, struct slice name);
/* Writes that row without a notification. An @index of 0 deletes it. */
void index_store(struct reg *r, enum reg_watch_kind kind, struct slice name, uint64_t index);

/* Returns true if @kind has one index for a whole table, which is stored in the state row. */
bool index_is_table_wide(enum reg_watch_kind kind);
/* These return the table, the key and the value of the row of any other resource. */
enum table index_table_of(enum reg_watch_kind kind);
void index_row_key(struct key *k, enum reg_watch_kind kind, struct slice name);
struct slice index_value(uint64_t v, char p[8]);

#endif
