/* For the APISIX driver only: distinguishes the changes that APISIX itself makes from drift.
 *
 * APISIX encrypts or normalizes some fields. The *echo* of an object is APISIX's response to our
 * write, and a stored field that equals the echo has not drifted. Without an echo, as after a
 * restart, only the encrypted `tls.client_key` is recognized. Other objects are written once. */
#ifndef CLI_SYNC_APISIX_ECHO_H_
#define CLI_SYNC_APISIX_ECHO_H_

#include "cli/sync/admin_api.h"

#define APISIX_HASH_LABEL "rollcall_hash"

/* Record the borrowed @echo of @wanted. */
void apisix_echo_record(const struct admin_api *api, const json_t *wanted, json_t *echo);
/* Forget all echoes except those of the map of wanted @objects. */
void apisix_echo_prune(const struct admin_api *api, json_t *objects);
/* Return a new copy of @stored without the changes of APISIX, or NULL without memory. */
json_t *apisix_echo_revert(const struct admin_api *api, json_t *wanted, const json_t *stored);

#endif
