/* Local instances and checks whose registration the servers have rejected.
 *
 * The agent keeps such an instance, lists it on its node and runs its checks. Lookups by service or
 * address must agree with the servers, so they return the servers' version of it, or nothing. */
#ifndef REGISTRY_CACHE_REJECTED_H_
#define REGISTRY_CACHE_REJECTED_H_

#include "registry/core/reader.h"

/* Sets the encoded record that the servers have for the local entry @id. It is empty if they
 * have none. NULL ends the rejection. Readers see the change after reg_commit(). */
void reg_cache_set_rejected(struct reg *r,
                            bool is_service,
                            struct slice id,
                            const struct slice *accepted);
/* Ends all rejections. Call it at the start, before any lookup. */
void reg_cache_clear_rejected(struct reg *r);

/* For the queries of a cache. They return false if a lookup omits the record. The first one can
 * replace @service by the servers' version. */
bool cache_lookup_instance(struct reg_reader *rd, struct reg_service *service);
bool cache_lookup_check(struct reg_reader *rd, const struct reg_check *check);

#endif
