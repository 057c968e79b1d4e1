/* Authorizes the writes of the keys "routes/SERVICE/...", which hold pinned routes, splits and
 * previews. Besides the permission for the key, they need service:write for SERVICE, and for each
 * service whose claim a pinned route overrides (api/gateways/claims/route_owner.h). */
#ifndef API_ENDPOINTS_ROUTE_KEYS_H_
#define API_ENDPOINTS_ROUTE_KEYS_H_

#include "api/http/endpoint.h"
#include "registry/command.h"

/* Returns true if @acl lacks such a permission for @op, and appends that service to @service. It
 * also returns true if memory is exhausted. @imports is the setting `route_imports`. Call it
 * inside a read transaction. */
bool route_keys_find_denied(struct reg_reader *reader,
                            const struct acl *acl,
                            bool imports,
                            const struct reg_kv_op *op,
                            struct buf *service);
/* Returns the denial of @op, which the request owns, or NULL. Call it outside a read transaction.
 */
const char *route_keys_denial(struct api_req *r, const struct reg_kv_op *op);

#endif
