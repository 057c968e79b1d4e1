/* Imports routes from metadata keys that applications also use for other purposes: `base_path`,
 * `api_path`, `auth_required`, `rate_limit` and `routes`.
 *
 * Imported routes are always stored, and the setting `route_imports` decides whether a server shows
 * them. Pure. */
#ifndef REGISTRY_ROUTE_METADATA_H_
#define REGISTRY_ROUTE_METADATA_H_

#include "registry/routes/route_text.h"

/* The location of errors in the imported keys. */
#define ROUTE_WHERE_METADATA "imported metadata"
/* The label in which an imported route has its limit, in requests per minute. */
#define ROUTE_LABEL_RATE_LIMIT "rate_limit"

/* Return @hash, extended by the imported keys of @meta. Returns 0 if @hash is 0 and @meta has no
 * base path. */
uint64_t route_metadata_hash(struct reg_list meta, uint64_t hash);

/* Pass the routes in @value, the value of the key `routes` of @meta, to @to. A value that is not
 * clearly in Rollcall's syntax is an import, or is ignored if @meta has a base path. Returns true
 * if the value is in Rollcall's syntax. */
bool route_metadata_list(struct reg_list meta,
                         struct slice value,
                         const struct route_about *about,
                         const struct route_sink *to);

/* Pass the routes for the base path of @meta, if it has one, to @to. */
void route_metadata_base_path(struct reg_list meta,
                              const struct route_about *about,
                              const struct route_sink *to);

#endif
