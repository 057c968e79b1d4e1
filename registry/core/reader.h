/* Readers of the store. Each thread opens its own.
 *
 * Between reg_read_begin() and reg_read_end(), a reader sees one commit. The results of queries
 * point into the store, and are valid until reg_read_end(). Do not wait or write to a socket
 * between the two calls. */
#ifndef REGISTRY_CORE_READER_H_
#define REGISTRY_CORE_READER_H_

#include "registry/acl.h"
#include "registry/core/store.h"
#include "registry/watch.h"

struct reg_reader;

/* Opens a reader. @wake may be NULL. Another thread calls it when reg_reader_sync() has work.
 * Returns 0, E_NOMEM, or E_FULL if there are too many readers. */
int reg_reader_open(struct reg *r, void (*wake)(void *), void *wake_arg, struct reg_reader **out);
void reg_reader_close(struct reg_reader *rd);
/* Returns reg_feature_version() of the reader's store. */
uint8_t reg_reader_feature_version(const struct reg_reader *rd);

/* Returns the reader's subscriptions. */
struct reg_watch *reg_reader_watch(struct reg_reader *rd);
/* Fires the subscriptions for all published commits. Call it after a wake-up, before serving from a
 * cache, and after subscribing to a result that was read earlier. */
void reg_reader_sync(struct reg_reader *rd);
/* Returns the index up to which the subscriptions have fired. */
uint64_t reg_reader_seen(const struct reg_reader *rd);

void reg_read_begin(struct reg_reader *rd);
void reg_read_end(struct reg_reader *rd);

/* The remaining functions need a read transaction, and their effect ends with it. */

/* Makes iterators and the lookups of nodes, instances, checks and sessions return only the records
 * that @as can read (query/visibility.h). The caller checks other records that it looks up, such as
 * keys. NULL removes the filter. Returns the previous filter. */
const struct acl *reg_read_as(struct reg_reader *rd, const struct acl *as);
/* Returns true if the filter has omitted a record, or the caller has called reg_read_hide(). */
bool reg_read_hid(const struct reg_reader *rd);
void reg_read_hide(struct reg_reader *rd);

/* Limits all further ranges together to @rows rows. A range then ends as if no row followed. */
void reg_read_bound(struct reg_reader *rd, uint64_t rows);
/* Returns true if that limit has truncated a range. */
bool reg_read_cut(const struct reg_reader *rd);

/* Returns the registry index of the last restore, or 0. A client's lower index can refer to a state
 * that no longer exists. */
uint64_t reg_restored_index(struct reg_reader *rd);

#endif
