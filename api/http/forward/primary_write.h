/* In a secondary datacenter, forwards the writes of policies, roles and global tokens to the
 * primary datacenter. The response waits until the change applies here too, so that the caller can
 * rely on it in its next request. */
#ifndef API_HTTP_FORWARD_PRIMARY_WRITE_H_
#define API_HTTP_FORWARD_PRIMARY_WRITE_H_

#include "api/http/request/request.h"

/* Forwards or rejects @r, which may then be freed. Returns false if this datacenter serves it. If
 * the store must first catch up with the leader's, it returns true and calls @retry later. */
bool primary_write_take(struct request *r, void (*retry)(struct request *r));
/* Returns true if @r is a deletion or a logout, and @datacenter is the primary of this one. */
bool primary_write_is_deletion_in(const struct request *r, struct slice datacenter);
/* Rejects a request that was sent to the primary datacenter, if this one is not a primary or if it
 * is no ACL write. Returns false otherwise. */
bool primary_write_reject_loop(struct request *r);

#endif
