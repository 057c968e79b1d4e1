/* The instances of a service that changed since an earlier read, for results that are updated
 * instead of rebuilt.
 *
 * A list can include instances that did not change, and instances that do not exist. Call these
 * functions inside a read transaction. */
#ifndef REGISTRY_INSTANCE_CHANGES_H_
#define REGISTRY_INSTANCE_CHANGES_H_

#include "base/buf.h"
#include "registry/query/query.h"

/* Returns the position of the current read, for reg_changed_instances() in a later one. A
 * historical read has the position 0. */
uint64_t reg_change_position(const struct reg_reader *rd);

/* Appends to @keys the key of each instance of @service whose record, checks, warm-up step or node
 * may have changed since @position, with buf_put_bytes(). A key can repeat. Returns false if the
 * changes are no longer known, or if there are more than @max. */
bool reg_changed_instances(struct reg_reader *rd,
                           struct slice service,
                           uint64_t position,
                           size_t max,
                           struct buf *keys);

/* Returns the key of @instance, which is stored in @room. */
struct slice reg_instance_key(const struct reg_service *instance, char room[REG_KEY_MAX]);
/* Like reg_instances(), from the first instance whose key is not below @key, which is borrowed. */
void reg_instances_from(struct reg_reader *rd,
                        struct reg_iter *it,
                        struct slice service,
                        struct slice key);
/* Starts an iteration over the instance with this key, if it exists, for reg_instances_next(). */
void reg_instance_with_key(struct reg_reader *rd, struct reg_iter *it, struct slice key);

#endif
