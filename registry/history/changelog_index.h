/* Maintenance of the change log's index. Header for registry/ only. */
#ifndef REGISTRY_HISTORY_CHANGELOG_INDEX_H_
#define REGISTRY_HISTORY_CHANGELOG_INDEX_H_

#include "registry/state.h"

/* Index the journal's new rows if enough have accumulated, until about @until_ns on the monotonic
 * clock. Returns true if more remain. Call it on the writer thread, between two log entries. */
bool changelog_index_update(struct reg *r, uint64_t until_ns);

#endif
