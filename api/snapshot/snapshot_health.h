/* Examines the catalog before and after a restore. Call the functions outside a read transaction.
 */
#ifndef API_SNAPSHOT_SNAPSHOT_HEALTH_H_
#define API_SNAPSHOT_SNAPSHOT_HEALTH_H_

#include "registry/core/reader.h"

/* Returns true if the cluster has no live instance, except those that configuration files define.
 */
bool restore_health_is_recovery(struct reg_reader *reader);

/* Returns the number of instances that a restore keeps critical until their next result. */
uint64_t restore_health_count_critical(struct reg_reader *reader);

#endif
