/* Conflicts between the identities of instances: unique service IDs, services that share an
 * endpoint, and hosts that deregister each other's instances. Serving threads only. */
#ifndef API_AGENT_IDENTITY_H_
#define API_AGENT_IDENTITY_H_

#include "api/endpoints/common.h"

/* Returns true if registering @s replaces the entries that have its ID at other addresses. */
bool identity_is_unique(const struct api_req *r, const struct reg_service *s);

/* Calls authorize_ids(), and also authorizes the replacement of a unique ID at other addresses.
 * Returns NULL or the denial. Sets *@replaced to the address of one replaced entry, in the
 * request's memory, or to an empty slice. Call it outside a read transaction. */
const char *identity_authorize_ids(struct api_req *r,
                                   struct reg_register *c,
                                   struct slice *replaced);
/* Logs that @s has replaced the entry at @old_address. */
void identity_log_replacement(const struct reg_service *s, struct slice old_address);

/* Adds a warning to @a if a service that the token can read has the address and port of @s, and the
 * target of one of @checks. Call it in a read transaction. */
void identity_advise_endpoint(struct api_req *r,
                              const struct reg_service *s,
                              const struct reg_check *checks,
                              unsigned n_checks,
                              struct advice *a);

struct identity_removal;

/* Returns a description, in the request's memory, if the caller is a client host and @id on @node
 * is a passing instance of another host. Otherwise returns NULL. Call it outside a read
 * transaction. */
struct identity_removal *identity_foreign_removal(struct api_req *r,
                                                  struct slice node,
                                                  struct slice id);
/* Logs a warning about @removal, at most once a minute. */
void identity_warn_of_removal(const struct identity_removal *removal);

#endif
